//! What a node asks of its machine: time, randomness, files, an ordered key-value
//! store, sockets, tasks, and a way to die. Floor 0; everything above reaches the
//! machine through here, so that the simulator can stand behind the same seams.
//!
//! The seams are traits, one handle each ([`Host`] bundles them): an `Arc<dyn …>`
//! costs nothing beside the I/O that it stands for. [`real`] holds the machine's own
//! implementations; `benteng-sim` holds the simulated ones; `conformance` (feature of that
//! name) holds both to the same behaviour.
//!
//! Not here: sealing of values (`benteng-keys`), records and group commit
//! (`benteng-journal`), TLS and framing (`benteng-rpc`).

mod address; // strangers take turns by where they come from
mod buffer; // bytes that their owner may change in place
#[cfg(debug_assertions)]
pub mod conformance; // behaviour that every Disk and Kv must show
mod disk; // files by name, positional I/O, explicit durability
mod entrance; // from a door's socket to its seats
mod error; // a failed request to the machine: what, on which object, errno
mod fate; // the end of the process, as a seam
#[cfg(debug_assertions)]
pub mod fuzz; // what parsers must bear; none in a release build
#[cfg(debug_assertions)]
pub mod golden; // golden files of every crate; none in a release build
mod kv; // ordered key-value store without a write-ahead log
mod net; // byte streams between nodes
mod patient; // a client that stops reading is let go
pub mod planted; // bugs that the simulator plants to test its checkers; none in a release build
mod probe; // marks of rare branches and facts to be judged, seen by the simulator
mod proxies; // a proxy says whose connection it brings
mod random; // entropy
pub mod real; // the machine itself
mod reputation; // what a node remembers of an address
mod rota; // a queue in which addresses take turns
mod seats; // bounded connections of a door
mod slices; // the connections of a door leave time for the node's other tasks
pub mod small_file; // written whole, replaced in one step
mod strangers; // who has proven nothing shares time and memory with his like
mod tasks; // owned tasks and blocking computation
mod time; // monotonic and wall clocks

use std::sync::Arc;

pub use address::Address;
pub use buffer::Buffer;
pub use disk::{Cache, Disk, File, Open, Source, Space, WriteSyncError};
pub use entrance::{Arrival, Entrance};
pub use error::{Error, Result};
pub use fate::Fate;
pub use kv::{Batch, Kv, KvView, Op, Step, Verified, Visit, prefix_end};
pub use net::{Listener, Net, Stream};
pub use patient::Patient;
pub use probe::{probe, witness, witnessed};
pub use random::{Neighbours, Random, random_array, random_u64};
pub use reputation::{Origin, Standing};
pub use seats::{AnswerBody, Busy, Seat, Seats};
pub use slices::{Slices, timeout_out_of_line};
pub use strangers::Strangers;
pub use tasks::{Task, TaskFailed, Tasks, compute};
pub use time::{Clock, Elapsed, Mono, Wall, rest, sleep, timeout};

/// A boxed future that owns what it needs; the shape of everything that may block.
pub type Fut<T> = futures::future::BoxFuture<'static, T>;

/// The machine of one node: one handle per seam, cheap to clone.
#[derive(Clone)]
pub struct Host {
    /// Monotonic and wall time, sleeping.
    pub clock: Arc<dyn Clock>,
    /// Entropy for ids, salts and jitter.
    pub random: Arc<dyn Random>,
    /// Files below the node's data directory.
    pub disk: Arc<dyn Disk>,
    /// Node-to-node sockets.
    pub net: Arc<dyn Net>,
    /// Tasks and blocking computation.
    pub tasks: Arc<dyn Tasks>,
    /// The end of the process.
    pub fate: Arc<dyn Fate>,
    /// No seam: the share of this machine that strangers have, at all doors together.
    pub strangers: Strangers,
}
