//! What the tables hold. Each row type is versioned ([`crate::codec`]); its key is in [`crate::key`].

mod folder; // the index of folders
mod hot; // rows of tables that stand in no file yet
mod identity; // users, access keys, roles
mod lake; // namespaces, tables, views, and the fence around their files
mod object; // buckets, objects, blobs, parts, uploads, the dead
mod site; // the site, its nodes, keys, gateways, floors, placement

pub use folder::*;
pub use hot::*;
pub use identity::*;
pub use lake::*;
pub use object::*;
pub use site::*;
