//! Data that come by themselves (floor 6): from the hands of agencies into tables of the lake.
//!
//! A file: [`Files::import`] -> the original, kept as it came -> [`reader`] (`benteng_sheets::read`) -> `tables` (one for each table of
//! the file) and `ledger` (what was delivered, what was set aside) -> one commit -> [`Receipt`].
//!
//! Rows: a door decodes a request -> [`Feeds::store`] -> `fit` (the table's columns, and what they hold) -> one durable
//! batch of many requests, which every query sees at once (rules H).
//!
//! Not here: what a file says (`benteng-sheets`), how tables are stored (`benteng-lake`).

mod areas; // names and codes of areas that the city keeps
mod error; // why a file could not be taken
pub mod events; // what the command centre is told
mod feeds; // senders that never stop
mod files; // the way of a file
mod fit; // rows as their table has them
mod inbox; // files that are dropped by S3
mod ledger; // what was delivered, and what was set aside
mod owners; // whose an address is, and whose a link
pub mod reader; // the process that reads a file
mod room; // memory of all requests that bring rows
pub mod sql; // statements that are made here, and values in them
mod tables; // tidy tables into the lake
mod tags; // tags that carry values

pub use error::{Error, Result};
pub use feeds::{Feeds, Unfit, known_by};
pub use files::{Files, Handed, Receipt, Status, Stored, Turn};
pub use owners::Owners;
pub use room::{Decoding, Room, Transit};
