//! Cuts a request body into pieces of the size of a chunk, whatever sizes it comes in.

use benteng_keys::{CHUNK_PLAIN, Last, Unsealed};
use bytes::Bytes;
use futures::StreamExt;

use crate::{BodyIn, Error, Result};

/// One chunk of a body.
pub(crate) struct Cut {
    /// 1 B to 4 MiB.
    pub(crate) plain: Unsealed,
    /// Whether the body ends with them.
    pub(crate) last: Last,
}

/// Cuts one body.
pub(crate) struct Cutter {
    body: BodyIn,
    declared: Option<u64>,
    limit: u64,
    total: u64,
    /// What is in memory of the next cut.
    gathered: Unsealed,
    /// What came beyond that.
    beyond: Bytes,
    /// Bytes of the next cut that were set aside.
    aside: usize,
    ended: bool,
}

impl Cutter {
    /// Cuts `body`, which must have `declared` bytes if that is said, and may have `limit`.
    pub(crate) fn new(body: BodyIn, declared: Option<u64>, limit: u64) -> Cutter {
        let (gathered, beyond) = Default::default();
        Cutter { body, declared, limit, total: 0, gathered, beyond, aside: 0, ended: false }
    }

    /// Bytes that came so far.
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// Bytes of the next cut so far, those set aside included.
    pub(crate) fn gathered(&self) -> usize {
        self.aside + self.gathered.len()
    }

    /// How many bytes the next cut takes at most, as far as that is known.
    pub(crate) fn expected(&self) -> usize {
        let cut = u64::try_from(CHUNK_PLAIN).unwrap_or(u64::MAX);
        let carried = u64::try_from(self.gathered() + self.beyond.len()).unwrap_or(u64::MAX);
        let left = self.declared.map_or(cut, |n| n.saturating_sub(self.total).saturating_add(carried));
        usize::try_from(left.min(cut)).unwrap_or(CHUNK_PLAIN)
    }

    /// Takes from the body until the next cut is whole, which it then says, or more than `most` bytes are in memory.
    ///
    /// Errors: `Body`, `Length`, `TooLarge`. Cancellation: nothing is lost.
    pub(crate) async fn gather(&mut self, most: usize) -> Result<bool> {
        self.gather_in(most, most).await
    }

    /// As [`Cutter::gather`], until `more` bytes have come; they lie where all of the cut will.
    pub(crate) async fn gather_more(&mut self, more: usize) -> Result<bool> {
        self.gather_in(CHUNK_PLAIN, self.gathered.len() + more).await
    }

    async fn gather_in(&mut self, room: usize, most: usize) -> Result<bool> {
        loop {
            self.take_in(room);
            // One byte more than a chunk tells that this one is not the last.
            if self.ended || !self.beyond.is_empty() {
                return Ok(true);
            }
            if self.gathered.len() > most {
                return Ok(false);
            }
            match self.body.next().await {
                Some(Ok(piece)) => {
                    self.count(piece.len())?;
                    self.beyond = piece;
                }
                Some(Err(e)) => return Err(Error::Body(e)),
                None => self.end()?,
            }
        }
    }

    /// Copies what belongs to the next cut. Kept as it came, a piece would hold all of its connection's buffer.
    fn take_in(&mut self, room: usize) {
        if self.beyond.is_empty() {
            return;
        }
        if self.declared.is_some() || self.total > CHUNK_PLAIN as u64 {
            self.gathered.make_room((self.expected() - self.aside).min(room));
        }
        let lacking = CHUNK_PLAIN - self.gathered();
        self.gathered.push(&self.beyond.split_to(lacking.min(self.beyond.len())));
    }

    /// Hands out what is in memory of the next cut; [`Cutter::put_back`] wants it back.
    pub(crate) fn set_aside(&mut self) -> Unsealed {
        self.aside += self.gathered.len();
        std::mem::take(&mut self.gathered)
    }

    /// Takes back all that was set `aside`.
    pub(crate) fn put_back(&mut self, mut aside: Unsealed) {
        assert_eq!(
            aside.len(),
            std::mem::take(&mut self.aside),
            "I4: other bytes came back than were set aside"
        );
        self.gathered.frames().for_each(|frame| aside.push(frame));
        self.gathered = aside;
    }

    /// The cut that is whole; `None` behind the end. All but the last have exactly 4 MiB.
    pub(crate) fn cut(&mut self) -> Option<Cut> {
        assert_eq!(self.aside, 0, "I4: a chunk lacks what was set aside");
        let plain = std::mem::take(&mut self.gathered);
        let last = if self.beyond.is_empty() { Last::Yes } else { Last::No };
        (!plain.is_empty()).then_some(Cut { plain, last })
    }

    fn count(&mut self, n: usize) -> Result<()> {
        self.total = self.total.saturating_add(u64::try_from(n).unwrap_or(u64::MAX));
        if let Some(declared) = self.declared.filter(|declared| self.total > *declared) {
            return Err(Error::Length { declared, got: self.total });
        }
        if self.total > self.limit {
            return Err(Error::TooLarge { limit: self.limit });
        }
        Ok(())
    }

    fn end(&mut self) -> Result<()> {
        self.ended = true;
        match self.declared {
            Some(declared) if declared != self.total => Err(Error::Length { declared, got: self.total }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::BodyError;

    fn body(pieces: Vec<Bytes>) -> BodyIn {
        Box::pin(futures::stream::iter(pieces.into_iter().map(Ok)))
    }

    /// The next cut, with all set aside that is more than `most` bytes.
    async fn next(cutter: &mut Cutter, most: usize) -> Result<Option<Cut>> {
        let mut aside = Unsealed::default();
        while !cutter.gather(most).await? {
            cutter.set_aside().frames().for_each(|frame| aside.push(frame));
        }
        cutter.put_back(aside);
        Ok(cutter.cut())
    }

    async fn cut_all(mut cutter: Cutter, most: usize) -> Result<Vec<(Vec<u8>, Last)>> {
        let mut out = Vec::new();
        while let Some(cut) = next(&mut cutter, most).await? {
            let bytes = cut.plain.frames().collect::<Vec<_>>().concat();
            assert_eq!(cut.plain.len(), bytes.len());
            out.push((bytes, cut.last));
        }
        Ok(out)
    }

    fn check(pieces: Vec<Bytes>) {
        let declared = Some(pieces.iter().map(|piece| piece.len() as u64).sum());
        for most in [CHUNK_PLAIN, 64 << 10, 0] {
            check_with(pieces.clone(), declared, most);
        }
        check_with(pieces, None, CHUNK_PLAIN);
    }

    fn check_with(pieces: Vec<Bytes>, declared: Option<u64>, most: usize) {
        let whole = pieces.concat();
        let cutter = Cutter::new(body(pieces), declared, u64::MAX);
        let cuts = futures::executor::block_on(cut_all(cutter, most)).expect("a whole body");
        assert_eq!(cuts.iter().flat_map(|(bytes, _)| bytes.clone()).collect::<Vec<u8>>(), whole);
        for (i, (bytes, last)) in cuts.iter().enumerate() {
            let is_last = i + 1 == cuts.len();
            assert_eq!(*last == Last::Yes, is_last, "cut {i} of {}", cuts.len());
            assert!(is_last || bytes.len() == CHUNK_PLAIN, "K2: only the last cut is shorter");
            assert!((1..=CHUNK_PLAIN).contains(&bytes.len()));
        }
    }

    #[test]
    fn bodies_are_cut_at_whole_chunks_whatever_pieces_they_come_in() {
        let block = |n: usize| Bytes::from((0..n).map(|i| (i % 251) as u8).collect::<Vec<u8>>());
        check(vec![]);
        check(vec![block(1)]);
        check(vec![block(CHUNK_PLAIN)]);
        check(vec![block(CHUNK_PLAIN), block(1)]);
        check(vec![block(CHUNK_PLAIN - 1), block(1), block(1)]);
        check(vec![block(3 * CHUNK_PLAIN + 5)]);
        check(vec![Bytes::new(), block(7), Bytes::new()]);
        check((0..70).map(|_| block(65_537)).collect());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn any_mix_of_pieces_comes_back_whole(sizes in proptest::collection::vec(prop_oneof![0_usize..40, 15_000_usize..20_000, 0_usize..9_000_000], 0..5)) {
            check(sizes.into_iter().map(|n| Bytes::from(vec![7; n])).collect());
        }
    }

    #[test]
    fn i7_what_is_gathered_holds_no_buffer_of_the_connection() {
        let buffer = Bytes::from(vec![7; 256 << 10]);
        let mut cutter = Cutter::new(body(vec![buffer.slice(..20_000)]), None, u64::MAX);
        assert!(futures::executor::block_on(cutter.gather(CHUNK_PLAIN)).expect("a whole body"));
        assert!(buffer.is_unique());
    }

    #[test]
    fn a_body_of_another_length_than_declared_is_refused() {
        let run = |declared, limit| {
            let cutter = Cutter::new(body(vec![Bytes::from_static(b"1234")]), declared, limit);
            futures::executor::block_on(cut_all(cutter, CHUNK_PLAIN))
        };
        assert!(matches!(run(Some(3), 100), Err(Error::Length { declared: 3, got: 4 })));
        assert!(matches!(run(Some(5), 100), Err(Error::Length { declared: 5, got: 4 })));
        assert!(matches!(run(None, 3), Err(Error::TooLarge { limit: 3 })));
        assert!(run(None, 4).is_ok());
    }

    #[test]
    fn a_body_that_breaks_off_is_no_body() {
        let pieces = vec![Ok(Bytes::from_static(b"12")), Err(BodyError::Incomplete)];
        let cutter = Cutter::new(Box::pin(futures::stream::iter(pieces)), None, 100);
        let end = futures::executor::block_on(cut_all(cutter, CHUNK_PLAIN));
        assert!(matches!(end, Err(Error::Body(BodyError::Incomplete))), "{end:?}");
    }
}
