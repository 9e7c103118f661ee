//! The answer to a long copy, as AWS gives it: 200 and spaces while it runs, then its result or an error. A client
//! that hears nothing for a minute hangs up, which ends the copy, and so with each retry.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use benteng_host::{Clock, Fut, sleep, timeout};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response};
use s3s::Body;

use crate::answer::Record;
use crate::call::Call;
use crate::front::{error_code, finish_xml};

/// A copy is silent for so long at a time.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// As s3s writes it. It goes first: parsers bear no space before it.
const DECLARATION: &[u8] = br#"<?xml version="1.0" encoding="UTF-8"?>"#;

/// A copy that goes on while its answer is sent; dropped, it ends.
pub(crate) struct Late {
    copy: Fut<Response<Body>>,
    /// When the next space is due; `None`: nothing is sent yet.
    alarm: Option<Fut<()>>,
}

/// What is sent next.
pub(crate) enum Piece {
    More(Bytes),
    /// The copy has ended, and must not be polled again.
    Last(Bytes),
}

/// The answer to a copy; or only its head and what is to come, once it is authorized and has run for long.
pub(crate) async fn answer(
    mut copy: Fut<Response<Body>>,
    call: &Call,
    clock: &dyn Clock,
) -> (Response<Body>, Option<Late>) {
    while !call.is_copying() {
        if let Ok(response) = timeout(clock, SILENCE_MAX, &mut copy).await {
            return (response, None);
        }
    }
    let mut head = Response::new(Body::empty());
    head.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    head.headers_mut().insert("x-amz-server-side-encryption", HeaderValue::from_static("AES256"));
    (head, Some(Late { copy, alarm: None }))
}

impl Late {
    /// Drives the copy; what comes of it goes into `record`.
    pub(crate) fn poll_piece(&mut self, cx: &mut Context<'_>, record: &mut Record) -> Poll<Piece> {
        let bytes = if let Some(alarm) = &mut self.alarm {
            if let Poll::Ready(response) = self.copy.as_mut().poll(cx) {
                return Poll::Ready(Piece::Last(conclude(&response, record)));
            }
            ready!(alarm.as_mut().poll(cx));
            Bytes::from_static(b" ")
        } else {
            Bytes::from_static(DECLARATION)
        };
        self.alarm = Some(sleep(record.clock.as_ref(), SILENCE_MAX));
        Poll::Ready(Piece::More(bytes))
    }
}

/// Records the outcome, and returns the rest of the document.
fn conclude(response: &Response<Body>, record: &mut Record) -> Bytes {
    let document = response.body().bytes().unwrap_or_default();
    record.status = response.status().as_u16();
    record.code = error_code(&document).unwrap_or_default();
    let rest = if response.status().is_success() {
        document.slice(if document.starts_with(DECLARATION) { DECLARATION.len().. } else { 0.. })
    } else {
        // Behind a 200 `object_store` takes any code but this and SlowDown for success; its rename then deletes
        // the source.
        let message =
            format!("The copy ended with {} after its answer had begun. Please retry.", record.code);
        Bytes::from(format!("<Error><Code>InternalError</Code><Message>{message}</Message></Error>"))
    };
    let rest = finish_xml(rest, &record.note.id);
    record.length = record.bytes_out + rest.len() as u64;
    rest
}
