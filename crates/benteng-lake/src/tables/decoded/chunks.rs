//! Decoded column chunks, by the id of their file's bytes (L5). One bound holds for those that are kept, those that are
//! being decoded and those that went while a query still reads them (I7).

use std::sync::Arc;
use std::time::Duration;

use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray, StringViewArray, UInt8Array,
};
use arrow::compute::take;
use arrow::datatypes::{DataType, Decimal128Type, Int64Type};
use arrow::error::ArrowError;
use benteng_meta::ids::BlobId;
use moka::policy::EvictionPolicy;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// What nobody has asked for so long goes.
const IDLE: Duration = Duration::from_secs(3600);
/// Bytes that are counted for a batch beside its values, its share of key and entry among them.
const OVERHEAD: usize = 512;
/// Different texts of a batch up to which each is kept once; they are searched one by one.
const WORDS_MAX: u8 = 64;

/// A column of a row group, and how it was decoded.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) blob: BlobId,
    pub(super) row_group: usize,
    pub(super) column: usize,
    pub(super) kind: DataType,
    pub(super) batch_size: usize,
}

/// Gives the values of one batch back.
type Values = Box<dyn Fn() -> Result<ArrayRef, ArrowError> + Send + Sync>;

/// The values of a column chunk, batch by batch.
pub(super) struct Chunk {
    batches: Vec<Values>,
    room: OwnedSemaphorePermit,
}

impl Chunk {
    /// The values of a batch; `None` behind the last.
    pub(super) fn batch(&self, number: usize) -> Option<Result<ArrayRef, ArrowError>> {
        self.batches.get(number).map(|values| values())
    }

    /// The same with one more batch; `None`: there is no room for it.
    pub(super) fn with(mut self, values: &ArrayRef) -> Option<Chunk> {
        let (values, bytes) = packed(values);
        let room = Arc::clone(self.room.semaphore());
        self.room.merge(room.try_acquire_many_owned(u32::try_from(bytes + OVERHEAD).ok()?).ok()?);
        self.batches.push(values);
        // The cache weighs in 32 bits.
        (self.room.num_permits() < 1 << 30).then_some(self)
    }
}

/// The chunks of one node; those that were asked for longest ago go first.
pub(crate) struct Chunks {
    kept: moka::sync::Cache<Key, Arc<Chunk>>,
    /// Bytes that no chunk holds.
    room: Arc<Semaphore>,
    kept_max: usize,
}

impl Chunks {
    /// Takes `bytes` at most; a quarter of them is for chunks that come and go.
    pub(crate) fn new(bytes: usize) -> Chunks {
        let kept_max = bytes / 4 * 3;
        let kept = moka::sync::Cache::builder()
            .max_capacity(u64::try_from(kept_max).unwrap_or(u64::MAX))
            .weigher(|_, chunk: &Arc<Chunk>| u32::try_from(chunk.room.num_permits()).unwrap_or(u32::MAX))
            .eviction_policy(EvictionPolicy::lru())
            .time_to_idle(IDLE)
            .build();
        Chunks { kept, room: Arc::new(Semaphore::new(bytes)), kept_max }
    }

    pub(super) fn could_hold(&self, bytes: usize) -> bool {
        bytes <= self.kept_max
    }

    pub(super) fn get(&self, key: &Key) -> Option<Arc<Chunk>> {
        self.kept.get(key)
    }

    /// A chunk without values yet; `None`: there is no room.
    pub(super) fn begin(&self) -> Option<Chunk> {
        // Lets go of what was pushed out.
        self.kept.run_pending_tasks();
        Some(Chunk { batches: Vec::new(), room: Arc::clone(&self.room).try_acquire_owned().ok()? })
    }

    /// Keeps a chunk that has all its values.
    pub(super) fn keep(&self, key: Key, chunk: Chunk) {
        self.kept.insert(key, Arc::new(chunk));
        self.kept.run_pending_tasks();
    }
}

/// Values as they are kept, and their bytes.
fn packed(values: &ArrayRef) -> (Values, usize) {
    let narrow = match values.data_type() {
        DataType::Int64 => narrowed::<Int64Type, i16>(values).or_else(|| narrowed::<Int64Type, i32>(values)),
        DataType::Decimal128(..) => narrowed::<Decimal128Type, i16>(values)
            .or_else(|| narrowed::<Decimal128Type, i32>(values))
            .or_else(|| narrowed::<Decimal128Type, i64>(values)),
        DataType::Utf8View => numbered(values.as_string_view()),
        _ => None,
    };
    narrow.unwrap_or_else(|| {
        // Views point into whole pages, which each batch would hold and count.
        let own: ArrayRef = match values.data_type() {
            DataType::Utf8View => Arc::new(values.as_string_view().gc()),
            _ => Arc::clone(values),
        };
        let bytes = own.get_buffer_memory_size();
        (Box::new(move || Ok(Arc::clone(&own))), bytes)
    })
}

/// Numbers of type `T` as `N`, if all of them fit: sums of money take 16 bytes each, and need four.
fn narrowed<T, N>(values: &ArrayRef) -> Option<(Values, usize)>
where
    T: ArrowPrimitiveType,
    N: TryFrom<T::Native> + Into<T::Native> + Copy + Default + Send + Sync + 'static,
{
    let wide = values.as_primitive_opt::<T>()?.values();
    if wide.iter().any(|value| N::try_from(*value).is_err()) {
        return None;
    }
    let narrow: Box<[N]> = wide.iter().map(|value| N::try_from(*value).unwrap_or_default()).collect();
    let (nulls, kind) = (values.nulls().cloned(), values.data_type().clone());
    let bytes = size_of_val(&*narrow) + nulls.as_ref().map_or(0, |nulls| nulls.buffer().capacity());
    let widened = move || {
        let wide: Vec<T::Native> = narrow.iter().map(|value| (*value).into()).collect();
        let wide = PrimitiveArray::<T>::try_new(wide.into(), nulls.clone())?;
        Ok(Arc::new(wide.with_data_type(kind.clone())) as ArrayRef)
    };
    Some((Box::new(widened), bytes))
}

/// Texts by their numbers, if a few come again and again: those of a page's dictionary have equal views.
fn numbered(texts: &StringViewArray) -> Option<(Values, usize)> {
    let (mut views, mut words) = (Vec::new(), Vec::new());
    let mut numbers = vec![0; texts.len()];
    for (row, view) in texts.views().iter().enumerate().filter(|(row, _)| texts.is_valid(*row)) {
        let number = views.iter().position(|known| known == view).unwrap_or_else(|| {
            views.push(*view);
            words.push(texts.value(row));
            words.len() - 1
        });
        numbers[row] = u8::try_from(number).ok().filter(|number| *number < WORDS_MAX)?;
    }
    let words = StringViewArray::from_iter_values(words).gc();
    let numbers = UInt8Array::new(numbers.into(), texts.nulls().cloned());
    let bytes = words.get_buffer_memory_size() + numbers.get_buffer_memory_size();
    Some((Box::new(move || take(&words, &numbers, None)), bytes))
}

#[cfg(test)]
mod tests {
    use arrow::array::{Decimal128Array, Float64Array, Int64Array};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn i4_numbers_of_any_width_come_back_as_they_were(
            numbers in proptest::collection::vec(any::<Option<i128>>(), 0..20), shift in 2_u32..128,
        ) {
            let numbers = || numbers.iter().map(|number| number.map(|number| number >> shift));
            let decimals = numbers().collect::<Decimal128Array>().with_data_type(DataType::Decimal128(38, 2));
            let whole: Int64Array = numbers().map(|number| i64::try_from(number?).ok()).collect();
            for values in [Arc::new(decimals) as ArrayRef, Arc::new(whole)] {
                prop_assert_eq!(&packed(&values).0()?, &values);
            }
        }

        #[test]
        fn i4_texts_come_back_as_they_were(
            texts in proptest::collection::vec(proptest::option::of("[ab]{0,2}|[a-z]{11,20}"), 0..400),
        ) {
            for texts in [vec![None; texts.len()], texts] {
                let values: ArrayRef = Arc::new(StringViewArray::from(texts));
                prop_assert_eq!(&packed(&values).0()?, &values);
            }
        }
    }

    #[test]
    fn small_numbers_take_few_bytes() {
        for (number, bytes) in [(-32_768, 2), (32_768, 4), (1 << 31, 8), (1 << 63, 16)] {
            let values: ArrayRef = Arc::new(Decimal128Array::from(vec![number; 100]));
            assert_eq!(packed(&values).1, 100 * bytes, "{number}");
        }
    }

    #[test]
    fn i7_chunks_count_as_long_as_anybody_holds_them() {
        let key = |row_group| Key {
            blob: BlobId::default(),
            row_group,
            column: 0,
            kind: DataType::Float64,
            batch_size: 1000,
        };
        let values: ArrayRef = Arc::new(Float64Array::from(vec![0.5; 1000]));
        let chunks = Chunks::new(40 * (8001 + OVERHEAD));
        let decode = |row_group| {
            chunks.keep(key(row_group), chunks.begin()?.with(&values)?);
            chunks.get(&key(row_group))
        };
        let held: Vec<_> = (0..100).map_while(decode).collect();
        assert_eq!(held.len(), 40, "a quarter of them was pushed out, and is still there");
        assert!(chunks.get(&key(0)).is_none());
        drop(held);
        assert_eq!((100..300).filter_map(decode).count(), 200, "the old ones make room");
    }
}
