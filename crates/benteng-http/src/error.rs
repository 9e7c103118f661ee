//! What failed: of the door itself, and of a request, as a status and a body.

use axum::Json;
use axum::response::{IntoResponse, Response};
use benteng_identity::Denied;
use benteng_meta::{LakeRejection, Rejection};
use benteng_objects::BodyError;
use http::{HeaderValue, StatusCode, header};

use crate::api::{ErrorBody, ErrorDetail};

/// The door could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address cannot be listened on.
    #[error("nothing can listen on {addr}: {}; free the address or set `listen.{key}`", .source.source)]
    Listen {
        /// Where it was configured.
        key: &'static str,
        /// The address.
        addr: String,
        /// The machine's answer.
        source: benteng_host::Error,
    },
}

/// A request failed: an HTTP status, a code for programs, a message for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// HTTP status.
    pub status: StatusCode,
    /// For programs; constant text.
    pub code: &'static str,
    /// For people: what failed, on what, what to do.
    pub message: String,
}

impl ApiError {
    /// An error of this status, code and message.
    #[expect(clippy::needless_pass_by_value, reason = "texts and errors are given away, whatever they are")]
    pub fn new(status: StatusCode, code: &'static str, message: impl ToString) -> ApiError {
        ApiError { status, code, message: message.to_string() }
    }

    /// The request contradicts itself or cannot be read (400).
    pub fn bad_request(message: impl ToString) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, "bad_request", message)
    }

    /// Nothing is there (404).
    pub fn not_found(message: impl ToString) -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, "not_found", message)
    }

    /// The node cannot serve it now; the same request may succeed later (503).
    pub fn unavailable(message: impl ToString) -> ApiError {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message)
    }

    /// A defect of ours or damage (500).
    pub fn internal(message: impl ToString) -> ApiError {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message)
    }

    /// Logs what is not the caller's affair; called once, by whoever answers.
    pub(crate) fn log(&self) {
        if self.status.is_server_error() {
            tracing::warn!(status = self.status.as_u16(), code = self.code, error = %self.message, "request failed");
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        self.log();
        let body = ErrorBody { error: ErrorDetail { code: self.code.to_owned(), message: self.message } };
        let mut response = (self.status, Json(body)).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            let how = HeaderValue::from_static("Basic realm=\"benteng\", charset=\"UTF-8\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, how);
        }
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

impl From<Denied> for ApiError {
    fn from(denied: Denied) -> ApiError {
        ApiError::new(StatusCode::FORBIDDEN, "denied", denied)
    }
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> ApiError {
        use Rejection as R;
        let (status, code) = match &rejection {
            R::NoSuchBucket => (StatusCode::NOT_FOUND, "no_such_bucket"),
            R::NoSuchKey => (StatusCode::NOT_FOUND, "no_such_object"),
            R::NoSuchUpload => (StatusCode::NOT_FOUND, "no_such_upload"),
            R::NoSuchNode(_) => (StatusCode::NOT_FOUND, "no_such_node"),
            R::NoSuchUser(_) => (StatusCode::NOT_FOUND, "no_such_user"),
            R::NoSuchAccessKey(_) => (StatusCode::NOT_FOUND, "no_such_key"),
            R::BucketTaken { .. } => (StatusCode::CONFLICT, "bucket_taken"),
            R::BucketNotEmpty => (StatusCode::CONFLICT, "bucket_not_empty"),
            R::NodeNameTaken(_) => (StatusCode::CONFLICT, "node_name_taken"),
            R::UserExists(_) => (StatusCode::CONFLICT, "user_exists"),
            R::AccessKeyExists(_) => (StatusCode::CONFLICT, "key_exists"),
            R::LastAdmin(_) => (StatusCode::CONFLICT, "last_admin"),
            R::KeyDestroyed(_) => (StatusCode::CONFLICT, "key_destroyed"),
            R::PreconditionFailed => (StatusCode::PRECONDITION_FAILED, "precondition_failed"),
            R::InvalidToken => (StatusCode::FORBIDDEN, "invalid_token"),
            R::InvalidBucketName(_) => (StatusCode::BAD_REQUEST, "invalid_bucket_name"),
            R::InvalidKey => (StatusCode::BAD_REQUEST, "invalid_key"),
            R::InvalidPart(_) | R::InvalidPartOrder | R::PartTooSmall { .. } => {
                (StatusCode::BAD_REQUEST, "invalid_part")
            }
            R::Lake(rejection) => lake(rejection),
            R::Invalid(_) => (StatusCode::BAD_REQUEST, "invalid"),
            R::Full => (StatusCode::INSUFFICIENT_STORAGE, "full"),
            R::Site { .. } => (StatusCode::SERVICE_UNAVAILABLE, "site"),
            R::DeadlinePassed | R::Refused | R::GatewaySuperseded(_) => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable")
            }
        };
        ApiError::new(status, code, rejection)
    }
}

fn lake(rejection: &LakeRejection) -> (StatusCode, &'static str) {
    use LakeRejection as R;
    match rejection {
        R::NoSuchNamespace(_) => (StatusCode::NOT_FOUND, "no_such_schema"),
        R::NoSuchRelation(_) => (StatusCode::NOT_FOUND, "no_such_relation"),
        R::NamespaceExists(_) => (StatusCode::CONFLICT, "schema_exists"),
        R::RelationExists(_) => (StatusCode::CONFLICT, "relation_exists"),
        R::NamespaceNotEmpty(_) => (StatusCode::CONFLICT, "schema_not_empty"),
        R::CommitConflict(_) | R::FilesCondemned(_) | R::JobEnded | R::HotMoved | R::Repeated => {
            (StatusCode::CONFLICT, "conflict")
        }
        R::HotFull => (StatusCode::TOO_MANY_REQUESTS, "busy"),
        R::FileExists | R::FileOfTable => (StatusCode::FORBIDDEN, "file_of_table"),
        R::InvalidName(_)
        | R::InvalidLocation(_)
        | R::LocationTaken(_)
        | R::NoSuchMetadata(_)
        | R::TooManyProperties
        | R::TooManyChanges { .. }
        | R::OutOfNumbers => (StatusCode::BAD_REQUEST, "invalid"),
    }
}

impl From<benteng_ingest::Error> for ApiError {
    fn from(error: benteng_ingest::Error) -> ApiError {
        use benteng_ingest::Error;
        match error {
            Error::Busy => ApiError::new(StatusCode::TOO_MANY_REQUESTS, "busy", error),
            Error::Name { .. } => ApiError::bad_request(error),
            Error::Reader(_) => ApiError::unavailable(error),
            Error::Lake(error) => error.into(),
            Error::Objects(error) => error.into(),
            Error::Shared(error) => match error.as_ref() {
                benteng_lake::Error::Catalog(why) => Rejection::Lake(why.clone()).into(),
                why => ApiError::unavailable(why),
            },
        }
    }
}

impl From<benteng_command::Error> for ApiError {
    fn from(error: benteng_command::Error) -> ApiError {
        use benteng_command::Error as E;
        match error {
            E::NoSuchIncident(_) => ApiError::new(StatusCode::NOT_FOUND, "no_such_incident", error),
            E::NotNow { .. } => ApiError::new(StatusCode::CONFLICT, "not_now", error),
            E::Changed { .. } => ApiError::new(StatusCode::CONFLICT, "changed", error),
            E::Invalid(_) => ApiError::bad_request(error),
            E::Full(_) => ApiError::new(StatusCode::TOO_MANY_REQUESTS, "busy", error),
            E::Denied(denied) => denied.into(),
            E::Ingest(error) => error.into(),
        }
    }
}

impl From<benteng_lake::Error> for ApiError {
    fn from(error: benteng_lake::Error) -> ApiError {
        use benteng_lake::Error as E;
        match error {
            E::Denied(denied) => denied.into(),
            E::Objects(error) => error.into(),
            E::Site(error) => error.into(),
            E::Catalog(rejection) => {
                let (status, code) = lake(&rejection);
                ApiError::new(status, code, rejection)
            }
            E::Conflict { .. } => ApiError::new(StatusCode::CONFLICT, "conflict", error),
            E::BadArgument(_) | E::TooLarge { .. } => ApiError::bad_request(error),
            E::Memory(_) | E::Limit { .. } | E::Timeout { .. } | E::SpillFull { .. } => {
                ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "limit", error)
            }
            error => ApiError::internal(error),
        }
    }
}

impl From<benteng_consensus::Error> for ApiError {
    fn from(error: benteng_consensus::Error) -> ApiError {
        use benteng_consensus::Error as E;
        match error {
            E::Rejected(rejection) => rejection.into(),
            E::Unavailable { .. } | E::Stopped(_) => ApiError::unavailable(error),
            E::Unknown { .. } => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "outcome_unknown", error),
            E::State(_) => ApiError::internal(error),
        }
    }
}

impl From<benteng_meta::Error> for ApiError {
    fn from(error: benteng_meta::Error) -> ApiError {
        ApiError::internal(error)
    }
}

impl From<benteng_identity::Error> for ApiError {
    fn from(error: benteng_identity::Error) -> ApiError {
        use benteng_identity::Error as E;
        match error {
            E::Site(error) => error.into(),
            E::State(_) => ApiError::internal(error),
            E::ReservedName(_) | E::NoRole(_) | E::BadPassword | E::BadKey(_) => ApiError::bad_request(error),
            E::Derivation(_) => ApiError::unavailable(error),
        }
    }
}

impl From<benteng_objects::Error> for ApiError {
    fn from(error: benteng_objects::Error) -> ApiError {
        use benteng_objects::Error as E;
        let (status, code) = match error {
            E::Rejected(rejection) => return rejection.into(),
            E::NotModified { .. } => (StatusCode::NOT_MODIFIED, "not_modified"),
            E::RangeUnsatisfiable { .. } => (StatusCode::RANGE_NOT_SATISFIABLE, "range"),
            E::Body(BodyError::Slow(_)) => (StatusCode::REQUEST_TIMEOUT, "too_slow"),
            E::Body(_) => (StatusCode::BAD_REQUEST, "body"),
            E::Length { .. } => (StatusCode::BAD_REQUEST, "length"),
            E::Digest { .. } => (StatusCode::BAD_REQUEST, "digest"),
            E::Invalid(_) => (StatusCode::BAD_REQUEST, "invalid"),
            E::TooLarge { .. } => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
            E::Full => (StatusCode::INSUFFICIENT_STORAGE, "full"),
            E::Unavailable { .. } => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            E::Unknown { .. } => (StatusCode::SERVICE_UNAVAILABLE, "outcome_unknown"),
            E::Unreadable { .. } => (StatusCode::INTERNAL_SERVER_ERROR, "unreadable"),
            E::Key(_) => (StatusCode::INTERNAL_SERVER_ERROR, "key"),
            E::State(_) => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
        };
        ApiError::new(status, code, error)
    }
}
