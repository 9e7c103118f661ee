//! Iceberg tables: the catalogue on the site's state, reads through DataFusion, writes and commits (L1 to L5).
//!
//! Down: `names` (a table by name) -> `catalog` -> `cache` -> `provider` -> `prune` -> `decoded` -> `reader` -> objects.
//! Writes: `provider` -> `write` (partitions, Parquet) -> `produce` (manifests, snapshot) -> `work` (until COMMIT) ->
//! `commit` (one command).
//!
//! `iceberg` does metadata only; no Arrow type of its leaves that crate (`types`).

pub(crate) mod avro; // manifests, before the library reads them
mod by_id; // columns by their ids
mod by_range; // groups that no two files share
pub(crate) mod cache; // what was read of files that never change
mod catalog; // tables as one statement sees them
mod clean; // files that nothing names
mod cluster; // rows partition by partition
mod commit; // new metadata, one command
mod decoded; // column chunks that are asked for again
mod deletes; // rows that other engines have deleted
mod dropped; // files of a table that can be registered again
mod evolved; // partitions whose columns have changed
mod expire; // old states
mod fit; // rows and columns that were changed
mod gather; // few manifests rather than many
mod held; // clones
mod history; // who changed a table
mod hot; // rows that stand in no file yet
mod implied; // conditions that all rows meet
mod jobs; // files that nothing names yet
mod left; // files that no table names
mod listed; // names, page by page
mod named_files; // what a table's metadata names
mod names; // names in a statement
mod partition; // rows to partitions
mod past; // tables as they were
mod paths; // names of nested fields, before the library joins them
mod produce; // new snapshots
mod provider; // a table for DataFusion
mod prune; // files that a query need not open
mod ranges; // what groups lie between
mod reader; // data files by the id of their bytes
mod rebase; // appends of other engines, from an older state
mod register; // tables whose files are there already
mod room; // memory for what a table lists
mod sorted; // the order of rows within files
mod spaces; // namespaces
mod stage; // tables that other engines create, and where
mod stamp; // the times in metadata
mod transact; // several tables at once
mod turns; // who commits to a table now
mod types; // Iceberg's types and Arrow's
mod views; // queries with names
mod work; // what a transaction has done
mod write; // rows to files

pub(crate) use by_range::ByRange;
pub use catalog::{Catalog, Table, Tables};
pub(crate) use catalog::{PUBLIC, called, is_data};
pub use commit::{NewTable, TableChange, namespace_location};
pub(crate) use decoded::Reuse;
pub(crate) use deletes::{Files, Places};
pub(crate) use expire::Kept;
pub(crate) use fit::widens;
pub(crate) use hot::Absorbed;
pub use hot::Arrived;
pub(crate) use implied::Implied;
pub(crate) use names::{IN_FILES, Moment, check_name, namespace};
pub(crate) use past::{Past, split as split_past};
pub use past::{TIMESTAMP_AS_OF, VERSION_AS_OF};
pub(crate) use paths::schema_of;
pub use paths::weigh_paths;
pub(crate) use provider::{IcebergTable, PLACE, write_rows};
pub(crate) use sorted::Sorted;
pub use types::{SHOWN_AS, uuid_of};
pub(crate) use types::{scalar, seen, to_iceberg};
pub(crate) use views::DIALECT;
pub use views::{NewView, View};
pub(crate) use work::Done;
pub(crate) use write::Writer;
