//! What a machine can do for large objects: a server that does only the work that each byte costs, as a peer in `benches/s3`.
//!
//! PUT: `door` -> MD5, `cipher` -> `hop` to two more "nodes" -> three times `disk`; answered when two have synced.
//! GET: `disk` -> `cipher` -> `door`.
//! Not here: signatures, consensus, checksums, processes of their own. Index and tags are in memory, and no room is freed.
//! It stores nothing for anybody: its key ends with it.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program of the benchmarks")]

mod cipher; // AES-256-GCM in place
mod disk; // one copy: writes and reads past the page cache
mod door; // as much HTTP as `benteng bench s3` speaks
mod hop; // the way to another node
mod pages; // buffers that are made once

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};

fn main() -> Result<()> {
    let dir = PathBuf::from(std::env::args_os().nth(1).context("usage: benteng-bare EMPTY_FOLDER")?);
    let site = Arc::new(door::Site::create(&dir)?);
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("http://{}", listener.local_addr()?);
    loop {
        let (site, (socket, _)) = (site.clone(), listener.accept()?);
        spawn(move || door::serve(&site, socket));
    }
}

/// A thread that says why it has failed. Whoever waits for it finds its channels closed.
fn spawn(work: impl FnOnce() -> Result<()> + Send + 'static) {
    std::thread::spawn(|| work().inspect_err(|e| eprintln!("{e:#}")));
}
