//! The HTTP door (floor 8): health, metrics, the admin API and the Iceberg REST catalogue. Handlers only: they
//! read a request, ask [`benteng_identity::authorize`], call a lower floor and write JSON.
//!
//! Down: `door` (socket, TLS, connection) -> `caller` (who asks) -> `routes` ->
//! [`Admin`], `benteng_objects`, `benteng_identity`.
//! Back: `error` turns what failed into `{"error": {"code", "message"}}` and a status.
//! `api` holds every body that goes over the wire; the command line reads the same types.
//! `iceberg` speaks as its specification does, errors included.
//!
//! Not here: what the site's status is made of (the node implements [`Admin`]).

mod admin; // what this door asks of its node
pub mod api; // bodies of requests and answers
mod body; // bodies that are read whole
mod caller; // who asks: bearer tokens, passwords
mod door; // socket, TLS, connections, stopping
mod error; // what failed, as a status and a body
#[cfg(debug_assertions)]
pub mod fuzz; // what parsers must bear; none in a release build
mod iceberg; // the Iceberg REST catalogue
mod routes; // paths and their handlers

pub use self::iceberg::Iceberg;
pub use admin::{Admin, AdminAuth, Credential, Drain, ObjectNames, Proof, Readiness, Services};
pub use door::{HttpDoor, Options};
pub use error::{ApiError, Error};
