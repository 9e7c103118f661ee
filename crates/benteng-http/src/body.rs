//! Bodies that are read whole: so many bytes, in so much time (I7).

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::StatusCode;
use serde::de::DeserializeOwned;

use crate::ApiError;

/// Bytes of a JSON request body; none of ours comes near.
pub(crate) const JSON_MAX: usize = 64 << 10;
/// Every body has this long,
const WITHIN: Duration = Duration::from_secs(30);
/// and a second more for so many bytes that it may have.
const RATE: usize = 128 << 10;

/// Reads at most `bytes_max` bytes. Errors: 408; 413, also for a body that breaks off.
pub(crate) async fn whole(body: Body, bytes_max: usize) -> Result<Bytes, ApiError> {
    let more = Duration::from_secs(u64::try_from(bytes_max / RATE).unwrap_or_default());
    whole_within(body, bytes_max, WITHIN + more).await
}

/// Reads JSON. Errors: 400.
pub(crate) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(bytes)
        .map_err(|e| ApiError::bad_request(format!("the body is not the JSON expected here: {e}")))
}

async fn whole_within(body: Body, bytes_max: usize, within: Duration) -> Result<Bytes, ApiError> {
    match tokio::time::timeout(within, axum::body::to_bytes(body, bytes_max)).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(_)) => {
            let message = format!("the body broke off or exceeds {bytes_max} bytes");
            Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message))
        }
        Err(_) => {
            let message = format!("the body did not come within {} s; send it again", within.as_secs());
            Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, "too_slow", message))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn i7_a_body_that_never_comes_is_given_up() {
        let never = Body::from_stream(futures::stream::pending::<std::io::Result<Bytes>>());
        let refused = whole_within(never, JSON_MAX, Duration::ZERO).await.expect_err("nothing came");
        assert_eq!(refused.status, StatusCode::REQUEST_TIMEOUT);
    }
}
