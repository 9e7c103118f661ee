//! Entropy. ring's own source is sealed and cannot be replaced, so ids, salts and jitter come from here.

use std::sync::{Mutex, PoisonError};

/// A source of cryptographically strong bytes (in the simulator: of the seed's).
pub trait Random: Send + Sync {
    /// Fills `out`. A machine without entropy aborts: no caller can go on without it.
    fn fill(&self, out: &mut [u8]);
}

/// `N` random bytes.
pub fn random_array<const N: usize>(random: &dyn Random) -> [u8; N] {
    let mut out = [0; N];
    random.fill(&mut out);
    out
}

/// A random 64-bit number.
pub fn random_u64(random: &dyn Random) -> u64 {
    u64::from_le_bytes(random_array(random))
}

/// Bytes for ids that sort next to the one drawn before. The ordered store then takes their rows where it has just
/// been, in memory that the processor still holds, and keeps what came together in the same blocks.
///
/// They come in runs, each at a random place: unlike the time of a UUID of version 7 they tell nothing of when they
/// were drawn, and whoever walks through all ids never chases the newest. Two are as unlikely to be equal as random
/// ones, but the first six bytes can be guessed: they are no secrets.
#[derive(Debug, Default)]
pub struct Neighbours {
    /// The first six bytes of the next one.
    next: Mutex<u64>,
}

impl Neighbours {
    /// Ids of one run.
    const RUN: u64 = 1 << 12;

    /// Draws the next 16 bytes.
    pub fn draw(&self, random: &dyn Random) -> [u8; 16] {
        let mut out: [u8; 16] = random_array(random);
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        if next.is_multiple_of(Self::RUN) {
            *next = (random_u64(random) >> 16) / Self::RUN * Self::RUN;
        }
        out[..6].copy_from_slice(&next.to_be_bytes()[2..]);
        *next += 1;
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::SystemEntropy;

    #[test]
    fn neighbours_ascend_in_runs_that_lie_apart() {
        let (ids, random) = (Neighbours::default(), SystemEntropy::new());
        let place = |_| u128::from_be_bytes(ids.draw(&random)) >> 80;
        let places: Vec<u128> = (0..3 * Neighbours::RUN).map(place).collect();
        let runs: Vec<usize> = places.chunk_by(|a, b| a + 1 == *b).map(<[u128]>::len).collect();
        assert_eq!(runs, [4096; 3]);
    }
}
