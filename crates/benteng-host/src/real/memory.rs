//! Keeps the process under its bound of memory (I7, decision 0062).
//!
//! Budgets bound what requests and queries hold. Connections, the program's own file and what the allocator keeps come on
//! top, and no budget sees them: so the system is asked what the process has, and what it can do without gives way.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use super::RocksKv;
use super::chore::Chore;
use crate::buffer::CHUNKS;

/// Kept free below the bound, for what comes between two looks.
const HEADROOM: usize = 96 << 20;
/// Between two looks; the longer one while twice the headroom is free.
const LOOK: Duration = Duration::from_millis(10);
const LOOK_IN_CALM: Duration = Duration::from_millis(50);
/// What the cache gets back with each look that finds room.
const REGAIN: usize = 1 << 20;

/// Whether the process has room below its bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memory {
    /// It has, or its cache can make some.
    Ample,
    /// Only requests can give any.
    Short,
}

/// Watches for as long as it lives.
pub struct MemoryWatch {
    _chore: Chore,
}

impl MemoryWatch {
    /// Near `bound` bytes of resident memory it calls `purge`, which is to hand what the allocator keeps back to the system.
    /// If that is not enough, the cache of `kv` shrinks, down to an eighth; while it is there, memory is short, and `tell`
    /// hears of each change. The cache grows again when there is room.
    ///
    /// Errors: no `/proc`, no thread.
    pub fn start(
        bound: usize,
        kv: &RocksKv,
        purge: impl Fn() + Send + 'static,
        tell: impl Fn(Memory) + Send + 'static,
    ) -> io::Result<MemoryWatch> {
        let (resident, (mut cache, full)) = (Resident::open()?, kv.block_cache());
        let mut allowance = Allowance { mark: bound.saturating_sub(HEADROOM), full, bytes: full };
        metrics::gauge!("benteng_memory_bound_bytes").set(bound as f64);
        let of_process = metrics::gauge!("benteng_memory_resident_bytes");
        let of_cache = metrics::gauge!("benteng_kv_cache_allowed_bytes");
        let mut look = move || {
            let mut now = resident.bytes()?;
            if now > allowance.mark {
                purge();
                if allowance.memory() == Memory::Short {
                    CHUNKS.shed();
                }
                now = resident.bytes()?;
            }
            let before = allowance.memory();
            if allowance.follow(now, || cache.get_usage()) {
                cache.set_capacity(allowance.bytes);
            }
            if allowance.memory() != before {
                tell(allowance.memory());
            }
            of_process.set(now as f64);
            of_cache.set(allowance.bytes as f64);
            io::Result::Ok(if now + HEADROOM > allowance.mark { LOOK } else { LOOK_IN_CALM })
        };
        let turn = move || {
            look().unwrap_or_else(|error| {
                tracing::warn!(%error, "the node's memory is not known, and may pass its bound");
                Duration::from_mins(1)
            })
        };
        Ok(MemoryWatch { _chore: Chore::start("benteng-memory", turn)? })
    }
}

/// What the cache may hold.
struct Allowance {
    /// Resident bytes beyond which it shrinks.
    mark: usize,
    full: usize,
    bytes: usize,
}

impl Allowance {
    /// Follows the process's `resident` bytes, of which the cache has `used` some; whether it has changed.
    fn follow(&mut self, resident: usize, used: impl FnOnce() -> usize) -> bool {
        let before = self.bytes;
        if resident > self.mark {
            self.bytes = used().min(before).saturating_sub(resident - self.mark).max(self.full / 8);
        } else if resident + HEADROOM / 4 < self.mark {
            self.bytes = (before + REGAIN).min(self.full);
        }
        self.bytes != before
    }

    fn memory(&self) -> Memory {
        if self.bytes == self.full / 8 { Memory::Short } else { Memory::Ample }
    }
}

/// Source: proc_pid_statm(5).
struct Resident {
    statm: File,
    page_bytes: usize,
}

impl Resident {
    fn open() -> io::Result<Resident> {
        let page_bytes = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE)?;
        let page_bytes =
            page_bytes.and_then(|bytes| bytes.try_into().ok()).ok_or(io::ErrorKind::Unsupported)?;
        Ok(Resident { statm: File::open("/proc/self/statm")?, page_bytes })
    }

    fn bytes(&self) -> io::Result<usize> {
        let mut line = [0; 128];
        let len = self.statm.read_at(&mut line, 0)?;
        let pages =
            str::from_utf8(&line[..len]).ok().and_then(|line| line.split(' ').nth(1)?.parse::<usize>().ok());
        Ok(pages.ok_or(io::ErrorKind::InvalidData)? * self.page_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// MiB that a cache of 96 may hold after a look, if the mark is 400.
    fn check(allowed: usize, used: usize, resident: usize, expected: usize) {
        let mut allowance = Allowance { mark: 400 * MIB, full: 96 * MIB, bytes: allowed * MIB };
        assert_eq!(allowance.follow(resident * MIB, || used * MIB), expected != allowed);
        assert_eq!(allowance.bytes, expected * MIB, "{used} of {allowed} used, {resident} in all");
        assert_eq!(allowance.memory() == Memory::Short, expected == 12);
    }

    #[test]
    fn i7_the_cache_gives_what_is_too_much_and_takes_it_back_slowly() {
        check(96, 96, 400, 96);
        check(96, 96, 410, 86);
        check(96, 50, 410, 40);
        check(40, 60, 410, 30);
        check(96, 96, 900, 12);
        check(12, 12, 900, 12);
        check(12, 12, 390, 12);
        check(12, 12, 300, 13);
        check(96, 12, 300, 96);
    }

    #[test]
    fn memory_counts_once_it_is_touched() {
        let resident = Resident::open().expect("there is /proc");
        let mut memory = memmap2::MmapMut::map_anon(256 * MIB).expect("maps");
        let before = resident.bytes().expect("reads");
        memory[..64 * MIB].fill(1);
        let grown = resident.bytes().expect("reads") - before;
        assert!((48 * MIB..128 * MIB).contains(&grown), "{grown}");
    }
}
