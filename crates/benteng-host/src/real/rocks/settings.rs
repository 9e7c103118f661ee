//! How RocksDB is set for a node, and why.

use rocksdb::{BlockBasedIndexType, BlockBasedOptions, Cache, ChecksumType, DBCompressionType, Env, Options};

use super::pace::MergePace;

/// Flushed tables that are merged at once, by the store's turn: each merge writes the next level anew, and filters keep
/// reads off the rest.
pub(super) const TABLES_MERGED: [u8; 3] = [8, 7, 9];
/// Flushed tables from which on RocksDB slows writers down.
pub(super) const TABLES_SLOWING: u8 = 20;
/// Bytes of a table that a merge writes, and so of what is freed at once: syncs wait while a device discards it. Twice as
/// many in each deeper level, which is merged more seldom, so that a large store has no more files than can be open.
const TABLE_BYTES: u64 = 8 << 20;
/// Bytes that are read and cached as one: of rows, of an index, of a filter.
const BLOCK_BYTES: usize = 16 << 10;
/// A command asks every table for keys that are in none of them: with 10 bits a key, one in five was looked for in vain.
const FILTER_BITS: f64 = 16.0;
/// Bytes of the list of tables from which on it is written anew, if it has grown sixfold. By itself RocksDB lets it reach a
/// GiB, and a start replays all of it.
const MANIFEST_BYTES: usize = 4 << 20;

/// Threads that flush, and as many that merge. RocksDB has them once for the process: with fewer than there are stores,
/// one store waits through the pauses of another.
const BACKGROUND_THREADS: i32 = 4;

/// Memory of a successor while it is filled: that comes on top of the node's own, and nobody reads it.
pub(super) const SUCCESSOR: RocksOptions =
    RocksOptions { block_cache_bytes: 1 << 20, write_buffer_bytes: 32 << 20, turn: 0 };

/// Memory of a store; the rest of RocksDB's settings follows from what a node needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RocksOptions {
    /// Cache of blocks, indexes and filters, in bytes.
    pub block_cache_bytes: usize,
    /// All memtables together, in bytes. Larger ones flush less often, and flushes are what
    /// p99 is made of (research: 64 → 256 MiB took it from 72 to 22 ms).
    pub write_buffer_bytes: usize,
    /// Any number, another one for each replica: they flush alike, and would merge their tables at one moment, when a
    /// quorum waits for the merge. By this they take turns.
    pub turn: u64,
}

impl Default for RocksOptions {
    fn default() -> RocksOptions {
        RocksOptions { block_cache_bytes: 96 << 20, write_buffer_bytes: 64 << 20, turn: 0 }
    }
}

impl RocksOptions {
    pub(super) fn tables_merged(&self) -> u8 {
        TABLES_MERGED[usize::try_from(self.turn % 3).unwrap_or(0)]
    }
}

pub(super) fn database_options(
    memory: &RocksOptions,
    cache: &Cache,
    pace: MergePace,
) -> Result<Options, rocksdb::Error> {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_block_size(BLOCK_BYTES);
    // A seek walks from the last whole key on, in every table: half the default way, for a hundredth more bytes.
    table.set_block_restart_interval(8);
    // RocksDB's own choices so far; `table` reads no others.
    table.set_format_version(super::table::FORMAT);
    table.set_checksum_type(ChecksumType::XXH3);
    table.set_index_block_restart_interval(1);
    table.set_bloom_filter(FILTER_BITS, false);
    // Those of a large store are many times the cache. In one piece, a lookup would read up to a MiB of them.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(BLOCK_BYTES);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);

    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&table);
    options.set_paranoid_checks(true);
    options.set_atomic_flush(true);
    // Values are sealed: they do not compress. Sealing compresses before.
    options.set_compression_type(DBCompressionType::None);
    options.set_bottommost_compression_type(DBCompressionType::None);
    // Two memtables bound the memory (I7): one filling, one being flushed; then writers stop.
    options.set_write_buffer_size((memory.write_buffer_bytes / 2).max(1 << 20));
    options.set_max_write_buffer_number(2);
    // Most keys that `apply` asks for are not there (a new command's answer, a new object): a filter says
    // so without a walk through the memtable.
    options.set_memtable_prefix_bloom_ratio(0.02);
    options.set_memtable_whole_key_filtering(true);
    // Spreads write-back, so that a flush does not meet the journal's fsyncs as one burst.
    options.set_bytes_per_sync(512 << 10);
    options.set_max_background_jobs(2);
    let mut env = Env::new()?;
    env.set_high_priority_background_threads(BACKGROUND_THREADS);
    env.set_low_priority_background_threads(BACKGROUND_THREADS);
    options.set_env(&env);
    options.set_compaction_filter_factory(pace);
    // With a filter RocksDB would write all tables anew each month, for it to see them.
    options.set_periodic_compaction_seconds(0);
    options.set_level_zero_file_num_compaction_trigger(memory.tables_merged().into());
    options.set_level_zero_slowdown_writes_trigger(TABLES_SLOWING.into());
    options.set_target_file_size_base(TABLE_BYTES);
    options.set_target_file_size_multiplier(2);
    // Else whoever is the last to read merged tables removes them: a thread that serves requests.
    options.set_avoid_unnecessary_blocking_io(true);
    options.set_max_open_files(1000);
    options.set_max_manifest_file_size(MANIFEST_BYTES);
    // RocksDB's own text log.
    options.set_max_log_file_size(4 << 20);
    options.set_keep_log_file_num(4);
    Ok(options)
}

#[cfg(test)]
mod tests {
    use rocksdb::perf::{PerfStatsLevel, set_perf_stats};
    use rocksdb::{DB, PerfContext, PerfMetric, SstFileWriter};

    use super::*;

    fn options(block_cache_bytes: usize) -> Options {
        let cache = Cache::new_lru_cache(block_cache_bytes);
        database_options(&RocksOptions::default(), &cache, MergePace::default()).expect("has threads")
    }

    #[test]
    fn i7_a_lookup_reads_a_few_blocks_though_no_filter_fits_the_cache() {
        const ROWS: u32 = 200_000;
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let (options, path) = (options(64 << 10), dir.path().join("table"));
        let mut table = SstFileWriter::create(&options);
        table.open(&path).expect("opens");
        (0..ROWS).for_each(|n| table.put(n.to_be_bytes(), [7]).expect("writes"));
        table.finish().expect("writes");
        let db = DB::open(&options, dir.path().join("store")).expect("opens");
        // To the last level, where most of a large store lies.
        db.ingest_external_file(vec![path]).expect("takes it");
        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut counted = PerfContext::default();
        for n in (0..ROWS).step_by(19_997) {
            counted.reset();
            assert_eq!(db.get(n.to_be_bytes()).expect("reads"), Some(vec![7]));
            let read = counted.metric(PerfMetric::BlockReadByte);
            assert!((1..4 * BLOCK_BYTES as u64).contains(&read), "{read} bytes were read for one row");
        }
    }

    #[test]
    fn i7_the_list_of_tables_does_not_grow_with_time() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let db = DB::open(&options(1 << 20), dir.path()).expect("opens");
        // It has each table's first and last key.
        for _ in 0..2 * MANIFEST_BYTES / (64 << 10) {
            db.put(vec![1; 32 << 10], []).expect("writes");
            db.flush().expect("flushes");
        }
        drop(db);
        let name = std::fs::read_to_string(dir.path().join("CURRENT")).expect("names it");
        let bytes = dir.path().join(name.trim()).metadata().expect("is there").len();
        assert!(bytes < 2 * MANIFEST_BYTES as u64, "{bytes}");
    }
}
