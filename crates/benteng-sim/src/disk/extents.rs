//! Contents of a file, sparse: the buffers that were written, which cache and device share.

use std::collections::BTreeMap;

use bytes::Bytes;

/// The bytes of a file; what no extent covers is zeros.
#[derive(Clone, Default)]
pub(super) struct Extents {
    len: u64,
    /// By offset. None is empty, overlaps another, or reaches beyond `len`.
    held: BTreeMap<u64, Bytes>,
}

impl Extents {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Behind the last byte that is not zero.
    pub(super) fn written(&self) -> u64 {
        let last = |bytes: &Bytes| bytes.iter().rposition(|byte| *byte != 0);
        self.held.iter().rev().find_map(|(start, bytes)| Some(start + last(bytes)? as u64 + 1)).unwrap_or(0)
    }

    /// A copy, as a real read gives: readers decrypt in place what nobody shares.
    pub(super) fn read(&self, offset: u64, n: usize) -> Vec<u8> {
        let n = (n as u64).min(self.len.saturating_sub(offset)) as usize;
        let mut out = Vec::with_capacity(n);
        let first = self.held.range(..=offset).next_back().map_or(offset, |(start, _)| *start);
        for (start, bytes) in self.held.range(first..offset + n as u64) {
            out.resize(start.saturating_sub(offset) as usize, 0);
            let wanted = bytes.get(offset.saturating_sub(*start) as usize..).unwrap_or_default();
            out.extend_from_slice(&wanted[..wanted.len().min(n - out.len())]);
        }
        out.resize(n, 0);
        out
    }

    pub(super) fn write(&mut self, offset: u64, bytes: Bytes) {
        if !bytes.is_empty() {
            self.zero(offset, bytes.len() as u64);
            self.held.insert(offset, bytes);
        }
    }

    /// Zeroes `offset..offset + n` and extends the file to its end.
    pub(super) fn zero(&mut self, offset: u64, n: u64) {
        if n > 0 {
            let end = offset + n;
            self.split_at(offset);
            self.split_at(end);
            self.held.extract_if(offset..end, |_, _| true).for_each(drop);
            self.extend(end);
        }
    }

    pub(super) fn extend(&mut self, len: u64) {
        self.len = self.len.max(len);
    }

    pub(super) fn set_len(&mut self, len: u64) {
        // What was cut off must not come back when the file grows again.
        self.zero(len, self.len.saturating_sub(len));
        self.len = len;
    }

    /// Flips the bits of `mask` in a byte inside the file.
    pub(super) fn flip(&mut self, offset: u64, mask: u8) {
        self.write(offset, self.read(offset, 1).iter().map(|byte| byte ^ mask).collect());
    }

    /// Afterwards no extent lies on both sides of `at`.
    fn split_at(&mut self, at: u64) {
        if let Some((start, bytes)) = self.held.range_mut(..at).next_back()
            && at - start < bytes.len() as u64
        {
            let rest = bytes.split_off((at - start) as usize);
            self.held.insert(at, rest);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn overwrite(file: &mut Vec<u8>, at: usize, bytes: &[u8]) {
        if !bytes.is_empty() {
            file.resize(file.len().max(at + bytes.len()), 0);
            file[at..at + bytes.len()].copy_from_slice(bytes);
        }
    }

    proptest! {
        #[test]
        fn extents_read_as_a_vector_does(
            changes in vec((0..6, 0..60_usize, vec(0..4_u8, 0..20)), 0..40),
            from in 0..80_usize,
            n in 0..40_usize,
        ) {
            let (mut extents, mut file) = (Extents::default(), Vec::new());
            for (kind, at, bytes) in changes {
                match kind {
                    0 => {
                        file.resize(at, 0);
                        extents.set_len(at as u64);
                    }
                    1 => {
                        overwrite(&mut file, at, &vec![0; bytes.len()]);
                        extents.zero(at as u64, bytes.len() as u64);
                    }
                    2 => {
                        if let Some(byte) = file.get_mut(at) {
                            *byte ^= 2;
                        }
                        extents.flip(at as u64, 2);
                    }
                    _ => {
                        overwrite(&mut file, at, &bytes);
                        extents.write(at as u64, bytes.into());
                    }
                }
                prop_assert_eq!(&extents.read(0, usize::MAX), &file);
                prop_assert!(extents.read(from as u64, n).iter().eq(file.iter().skip(from).take(n)));
                let written = file.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
                prop_assert_eq!(extents.written(), written as u64);
            }
        }
    }
}
