//! Where a batch ends on the device: so that neither it nor the next one has to read before it writes.

use std::ops::Range;

use bytes::Bytes;

use crate::options::Options;
use crate::record::HEADER;
use crate::spares::SMALL_BYTES_MAX;

/// What a file system writes at least.
const BLOCK_BYTES: u64 = 4096;
/// What a thin virtual disk allocates at once: the default of qcow2 and of LVM's thin pools.
const CLUSTER_BYTES: u64 = 64 << 10;
/// From this length on a batch is large.
const LARGE_BYTES_MIN: u64 = 1 << 20;

static ZEROS: [u8; CLUSTER_BYTES as usize] = [0; _];

/// The body of a claim that takes a large batch to the end of a block. Such a batch goes past the page cache, so the next
/// one would have to read a block that they share from the device (decision 0075). `limit`: where the segment ends.
pub(super) fn filler(batch: Range<u64>, limit: u64) -> Option<Bytes> {
    let body = batch.end + HEADER as u64;
    let end = body.next_multiple_of(BLOCK_BYTES);
    let is_wanted = batch.end - batch.start >= LARGE_BYTES_MIN
        && !batch.end.is_multiple_of(BLOCK_BYTES)
        && end + Options::CONTROL_BYTES <= limit;
    let n = usize::try_from(end - body).ok().filter(|_| is_wanted)?;
    Some(Bytes::from_static(&ZEROS[..n]))
}

/// Zeros behind a batch that begins a block. To write only a part of it, the system would first have to read the rest from
/// the device, unless the page cache has it; and a virtual disk may do so with a cluster (decision 0074). Batches between
/// small and large gain nothing. `limit`: where the segment ends.
pub(super) fn rest_of_block(batch: Range<u64>, limit: u64) -> Option<Bytes> {
    let block = match batch.end - batch.start {
        ..=SMALL_BYTES_MAX => BLOCK_BYTES,
        LARGE_BYTES_MIN.. => CLUSTER_BYTES,
        _ => return None,
    };
    let end = batch.end.next_multiple_of(block);
    let is_wanted = end - batch.start >= block && end <= limit;
    let n = usize::try_from(end - batch.end).ok().filter(|n| *n > 0 && is_wanted)?;
    Some(Bytes::from_static(&ZEROS[..n]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_batch_fills_the_block_that_it_begins_within_its_segment() {
        let zeros = |batch, limit| rest_of_block(batch, limit).map(|zeros| zeros.len());
        assert_eq!(zeros(4096..4112, 8192), Some(4080));
        assert_eq!(zeros(8000..8208, 1 << 20), Some(4080));
        assert_eq!(zeros(4112..4128, 8192), None, "the batch before has filled it");
        assert_eq!(zeros(4096..8192, 8192), None);
        assert_eq!(zeros(4096..4112, 8000), None, "the file must not grow");
        assert_eq!(zeros(4096..4112 + SMALL_BYTES_MAX, 1 << 20), None);
    }

    #[test]
    fn a_large_batch_fills_the_cluster_that_it_begins_within_its_segment() {
        let zeros = |batch, limit| rest_of_block(batch, limit).map(|zeros| zeros.len());
        assert_eq!(zeros(16..(1 << 20) + 16, 8 << 20), Some(65_520));
        assert_eq!(zeros(4096..(4 << 20) + 65_520, 8 << 20), Some(16));
        assert_eq!(zeros(4096..4 << 20, 8 << 20), None);
        assert_eq!(zeros(32..(1 << 20) + 16, 8 << 20), None, "it is not large");
        assert_eq!(zeros(16..(1 << 20) + 16, (1 << 20) + 8192), None, "the file must not grow");
    }

    #[test]
    fn a_large_batch_ends_with_a_block_and_leaves_room_for_a_claim() {
        const MIB: u64 = 1 << 20;
        let zeros = |batch, limit| filler(batch, limit).map(|zeros| zeros.len());
        assert_eq!(zeros(0..MIB + 16, 8 * MIB), Some(4016));
        assert_eq!(zeros(0..2 * MIB - 64, 8 * MIB), Some(0));
        assert_eq!(zeros(0..2 * MIB - 48, 8 * MIB), Some(4080), "its header does not fit this block");
        assert_eq!(zeros(16..2 * MIB, 8 * MIB), None);
        assert_eq!(zeros(32..MIB + 16, 8 * MIB), None, "it is not large");
        assert_eq!(zeros(0..MIB + 16, MIB + 8192), Some(4016));
        assert_eq!(zeros(0..MIB + 16, MIB + 8191), None);
    }
}
