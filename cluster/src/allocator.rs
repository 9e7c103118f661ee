//! The allocator of the process, RocksDB's too.
//!
//! Bodies of some KiB come and go by the thousand a second: glibc's allocator joins and splits its free memory for each.
//! Test builds keep it all the same: under libfaketime, which sets the clocks of nodes in tests, jemalloc asks for the time
//! before the library can answer, and waits for ever. Unit tests have jemalloc, so that what only a release runs is compiled
//! before there is one.

#[cfg(any(test, not(debug_assertions)))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Hands all pages that are free back to the system. By itself each arena keeps them for ten seconds.
///
/// Source: jemalloc(3), `arena.<i>.dirty_decay_ms`; `arena.<i>.purge` takes unsafe code to call.
#[cfg(any(test, not(debug_assertions)))]
pub(crate) fn purge() {
    use tikv_jemalloc_ctl::{Access, AsName, arenas};

    for arena in 0..arenas::narenas::read().unwrap_or(0) {
        let name = format!("arena.{arena}.dirty_decay_ms\0");
        // An arena that no thread has used yet answers with an error, and has nothing to give.
        let _ = name.name().update(0_isize).and_then(|before| name.name().write(before));
    }
}

/// glibc's is not asked.
#[cfg(all(debug_assertions, not(test)))]
pub(crate) fn purge() {}
