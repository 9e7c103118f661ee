//! What failed, as the specification has it: `{"error": {"message", "type", "code"}}`. Clients go by the status: after
//! 409 they write their files again, after most 5xx they keep them and look what became of the commit.

use axum::Json;
use axum::response::{IntoResponse, Response};
use benteng_lake::Error;
use benteng_meta::{LakeRejection, Rejection};
use http::{HeaderValue, StatusCode, header};
use serde_json::json;

use crate::ApiError;

/// What is wrong with a table's files: the caller's fault where it names them, the site's where it only reads.
const BROKEN: &str = "ValidationException";

/// A request failed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) status: StatusCode,
    /// As the Java classes are called, by which some clients tell cases of one status apart.
    pub(super) kind: &'static str,
    pub(super) message: String,
}

impl Fault {
    #[expect(clippy::needless_pass_by_value, reason = "texts and errors are given away, whatever they are")]
    pub(super) fn new(status: StatusCode, kind: &'static str, message: impl ToString) -> Fault {
        Fault { status, kind, message: message.to_string() }
    }

    pub(super) fn bad_request(message: impl ToString) -> Fault {
        Fault::new(StatusCode::BAD_REQUEST, "BadRequestException", message)
    }

    pub(super) fn unauthenticated(message: impl ToString) -> Fault {
        Fault::new(StatusCode::UNAUTHORIZED, "NotAuthorizedException", message)
    }

    pub(super) fn forbidden(message: impl ToString) -> Fault {
        Fault::new(StatusCode::FORBIDDEN, "ForbiddenException", message)
    }

    pub(super) fn internal(message: impl ToString) -> Fault {
        Fault::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalServerError", message)
    }

    /// As it is where the caller named no files: they were good once.
    pub(super) fn while_reading(self) -> Fault {
        if self.kind == BROKEN { Fault::internal(self.message) } else { self }
    }

    /// As it is where a view was asked for.
    pub(super) fn of_view(self) -> Fault {
        let kind = if self.kind == "NoSuchTableException" { "NoSuchViewException" } else { self.kind };
        Fault { kind, ..self }
    }
}

impl IntoResponse for Fault {
    fn into_response(self) -> Response {
        let Fault { status, kind, message } = self;
        if status.is_server_error() {
            tracing::warn!(status = status.as_u16(), code = kind, error = %message, "request failed");
        }
        let body = json!({"error": {"message": message, "type": kind, "code": status.as_u16()}});
        let mut response = (status, Json(body)).into_response();
        if status == StatusCode::UNAUTHORIZED {
            let how = HeaderValue::from_static("Bearer realm=\"benteng\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, how);
        }
        if status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Fault {
        match error {
            Error::Catalog(rejection) => rejection.into(),
            Error::Site(e) => e.into(),
            Error::Objects(e) => e.into(),
            Error::Denied(denied) => Fault::forbidden(denied),
            Error::Conflict { .. } => Fault::new(StatusCode::CONFLICT, "CommitFailedException", error),
            Error::Iceberg(ref e) if e.kind() == iceberg::ErrorKind::CatalogCommitConflicts => {
                Fault::new(StatusCode::CONFLICT, "CommitFailedException", error)
            }
            Error::BadMetadata(_) | Error::Iceberg(_) => Fault::new(StatusCode::BAD_REQUEST, BROKEN, error),
            Error::NotSupported { .. }
            | Error::Refused { .. }
            | Error::NoSuchBucket(_)
            | Error::NoSuchFile(_)
            | Error::TooManyFiles { .. }
            | Error::BadArgument(_)
            | Error::BadValue(_)
            | Error::BadFile { .. }
            | Error::TooComplex { .. }
            | Error::TooLarge { .. }
            | Error::Twice { .. }
            | Error::NoSuchColumn { .. }
            | Error::ColumnExists { .. } => Fault::bad_request(error),
            Error::Memory(_)
            | Error::SpillFull { .. }
            | Error::Limit { .. }
            | Error::Timeout { .. }
            | Error::Cancelled => ApiError::unavailable(error).into(),
            Error::SpillIo { .. }
            | Error::SpillDamaged { .. }
            | Error::SpillDir { .. }
            | Error::Threads(_)
            | Error::Panicked
            | Error::State(_)
            | Error::WrongKind { .. }
            | Error::Engine(_) => Fault::internal(error),
        }
    }
}

impl From<LakeRejection> for Fault {
    fn from(rejection: LakeRejection) -> Fault {
        use LakeRejection as R;
        let (status, kind) = match &rejection {
            R::NoSuchNamespace(_) => (StatusCode::NOT_FOUND, "NoSuchNamespaceException"),
            R::NoSuchRelation(_) => (StatusCode::NOT_FOUND, "NoSuchTableException"),
            R::NamespaceExists(_) | R::RelationExists(_) => (StatusCode::CONFLICT, "AlreadyExistsException"),
            R::NamespaceNotEmpty(_) => (StatusCode::CONFLICT, "NamespaceNotEmptyException"),
            R::CommitConflict(_) | R::FilesCondemned(_) | R::JobEnded | R::HotMoved | R::Repeated => {
                (StatusCode::CONFLICT, "CommitFailedException")
            }
            R::HotFull => (StatusCode::SERVICE_UNAVAILABLE, "SlowDownException"),
            R::FileExists | R::FileOfTable => (StatusCode::FORBIDDEN, "ForbiddenException"),
            R::InvalidName(_)
            | R::InvalidLocation(_)
            | R::LocationTaken(_)
            | R::NoSuchMetadata(_)
            | R::TooManyProperties
            | R::TooManyChanges { .. }
            | R::OutOfNumbers => (StatusCode::BAD_REQUEST, "BadRequestException"),
        };
        Fault::new(status, kind, rejection)
    }
}

impl From<Rejection> for Fault {
    fn from(rejection: Rejection) -> Fault {
        match rejection {
            Rejection::Lake(rejection) => rejection.into(),
            // Of the files that a table names.
            Rejection::NoSuchBucket | Rejection::NoSuchKey => {
                Fault::new(StatusCode::BAD_REQUEST, BROKEN, rejection)
            }
            rejection => ApiError::from(rejection).into(),
        }
    }
}

impl From<benteng_consensus::Error> for Fault {
    fn from(error: benteng_consensus::Error) -> Fault {
        match error {
            benteng_consensus::Error::Rejected(rejection) => rejection.into(),
            // The one case in which the catalogue may have changed (C3).
            benteng_consensus::Error::Unknown { .. } => {
                Fault::new(StatusCode::GATEWAY_TIMEOUT, "CommitStateUnknownException", error)
            }
            error => ApiError::from(error).into(),
        }
    }
}

impl From<benteng_objects::Error> for Fault {
    /// Files come before the commit that names them: if one fails, nothing was committed.
    fn from(error: benteng_objects::Error) -> Fault {
        match error {
            benteng_objects::Error::Rejected(rejection) => rejection.into(),
            error => ApiError::from(error).into(),
        }
    }
}

impl From<benteng_identity::Error> for Fault {
    fn from(error: benteng_identity::Error) -> Fault {
        ApiError::from(error).into()
    }
}

impl From<ApiError> for Fault {
    fn from(error: ApiError) -> Fault {
        match error.status {
            StatusCode::UNAUTHORIZED => Fault::unauthenticated(error),
            StatusCode::FORBIDDEN => Fault::forbidden(error),
            StatusCode::REQUEST_TIMEOUT => Fault::new(StatusCode::REQUEST_TIMEOUT, "RESTException", error),
            // No room is a matter of time as well: deletes go on, and the site returns by itself (O6).
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::INSUFFICIENT_STORAGE => {
                Fault::new(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailableException", error)
            }
            status if status.is_server_error() => Fault::internal(error),
            _ => Fault::bad_request(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_learn_whether_a_commit_happened() {
        let check = |error: Error, expected: (u16, &str)| {
            let fault = Fault::from(error);
            assert_eq!((fault.status.as_u16(), fault.kind), expected, "{}", fault.message);
        };
        let text = || "x".to_owned();
        // Surely not.
        check(LakeRejection::CommitConflict(text()).into(), (409, "CommitFailedException"));
        check(Error::Conflict { table: text(), why: text() }, (409, "CommitFailedException"));
        check(LakeRejection::RelationExists(text()).into(), (409, "AlreadyExistsException"));
        check(LakeRejection::NoSuchRelation(text()).into(), (404, "NoSuchTableException"));
        check(Error::BadMetadata(text()), (400, "ValidationException"));
        check(benteng_objects::Error::Full.into(), (503, "ServiceUnavailableException"));
        check(
            benteng_objects::Error::Unavailable { why: text() }.into(),
            (503, "ServiceUnavailableException"),
        );
        check(
            Error::from(benteng_consensus::Error::Rejected(Rejection::DeadlinePassed)),
            (503, "ServiceUnavailableException"),
        );
        let waited = benteng_consensus::Error::Unavailable { waited_ms: 1, why: text() };
        check(waited.into(), (503, "ServiceUnavailableException"));
        // Perhaps.
        check(benteng_consensus::Error::Unknown { why: text() }.into(), (504, "CommitStateUnknownException"));
    }

    #[test]
    fn broken_tables_are_the_sites_fault_where_they_are_only_read() {
        let fault = || Fault::from(Error::BadMetadata("x".into()));
        assert_eq!(fault().while_reading().status, StatusCode::INTERNAL_SERVER_ERROR);
        assert_eq!(Fault::bad_request("x").while_reading(), Fault::bad_request("x"));
        let missing = Fault::from(LakeRejection::NoSuchRelation("a.b".into()));
        assert_eq!(missing.of_view().kind, "NoSuchViewException");
    }
}
