//! The lake (floor 5): SQL over files in buckets and over the site's own tables.
//!
//! Down: [`LakeSession::execute`] -> `files` (which objects, which columns) ->
//! DataFusion -> `store` -> `benteng_identity::authorize` -> `benteng_objects`.
//! Back: objects' bytes -> DataFusion, on a runtime of its own and within its memory
//! ([`QueryRuntime`], `memory`, `spill`) -> [`Rows`], one batch at a time (I7).
//!
//! Beside it, `tables`: the Iceberg tables of the site, how they are read, written and committed.
//!
//! Not here: the wire protocol and the catalogues shown to clients (`benteng-sql`), the Iceberg REST protocol
//! (`benteng-http`).

mod absorb; // rows that have arrived, to files
mod bin_pack; // few files of many
mod change; // DELETE, UPDATE, MERGE, TRUNCATE: files are written anew
mod compact; // sorted rows without the buffers of their neighbours
mod compared; // columns that conditions compare with constants
mod copies; // long values that are copied into many rows
mod define; // CREATE, ALTER, DROP
mod entries; // what there is to query, with numbers that stay
mod error; // what can go wrong, and what to do about it
mod files; // read_parquet, read_csv, read_json: calls in a statement become tables
mod footer; // of Parquet files: checked, then decoded
mod format; // how the bytes of a file become columns, and what its first bytes say
mod functions; // angka, tanggal, ST_… for every door
#[cfg(debug_assertions)]
pub mod fuzz; // what tests/fuzz calls
mod glob; // which keys a pattern names
mod grammar; // from tokens to statements: what binds how tightly
mod guard; // plans that end when they are told to
mod in_turn; // partitions one after another
mod insert; // INSERT with fewer values than columns
mod joined; // UPDATE … FROM, DELETE … USING
mod lake; // what all sessions of a node share
mod last_write; // tables in which the last write wins
mod memory; // how much a query and the node may hold
mod merge; // MERGE
mod multiset; // EXCEPT ALL, INTERSECT ALL
mod nan; // what the bounds of Parquet leave out
mod queries; // what runs, and what it may take
mod retain; // rows that a table keeps no longer
mod rollup; // what rows add up to, per minute, hour or day
mod runs; // rows of a group that follow each other
mod runtime; // threads of their own for queries
mod session; // one connection's view of the lake
mod spill; // what does not fit, sealed, on disk
mod store; // buckets as object stores
mod structure; // how deep a text may become
mod system; // system.nodes, system.buckets, system.objects
mod tables; // Iceberg tables
mod top_groups; // a large LIMIT above groups
mod upkeep; // what the site does for its tables by itself
mod upload; // objects that are written while their rows are made
mod viewed; // texts that rows are grouped by or chosen by
mod walk; // through the tree of a statement

pub use entries::{Entries, FIRST_USER_OID, RelationEntry, RelationKind, SchemaEntry};
pub use error::{Error, Result, find_cause};
pub use functions::bounded::arrays::BoundedArrays;
pub use grammar::parse_tokens;
pub use lake::{CATALOG, Lake, LakeOptions};
pub use queries::{QueryLimits, RoleLimits};
pub use runtime::{QueryRuntime, Running};
pub use session::{Coming, Encoded, LakeSession, Rows, Savepoint, Shape, literal, parse, quoted};
pub use store::{ObjectLayer, ObjectLayerStore, StoreSource, Viewer};
pub use structure::{STRUCTURE_MAX, structure};
pub use system::{GroupSource, SystemSnapshot, SystemSource};
pub use tables::{Arrived, Catalog, NewTable, NewView, Table, TableChange, Tables, View};
pub use tables::{SHOWN_AS, TIMESTAMP_AS_OF, VERSION_AS_OF, namespace_location, uuid_of, weigh_paths};
pub use upload::{BatchFormat, Upload};
pub use walk::Walk;
