//! The salts under which values are sealed: one for each life of a process (K1).

use std::sync::Arc;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Batch, Host, Kv, Visit};
use benteng_keys::ValueOpener;
use bytes::Bytes;

/// First byte of salts: number.
const SALT: u8 = b'n';

/// Where the salt of this number stands.
pub(crate) fn salt_key(number: u32) -> Bytes {
    [&[SALT][..], &number.to_be_bytes()].concat().into()
}

/// Draws the salt of this process and makes it durable before its first use (K1).
pub(super) async fn draw(
    host: &Host,
    kv: &Arc<dyn Kv>,
    opener: &ValueOpener,
) -> benteng_host::Result<(u32, [u8; 32])> {
    let mut next = 1;
    kv.scan(&[SALT], &[SALT + 1], &mut |key, value| {
        if let (Some(number), Ok(salt)) = (key.last_chunk::<4>(), <&[u8; 32]>::try_from(value)) {
            let number = u32::from_be_bytes(*number);
            opener.add(number, salt);
            next = next.max(number + 1);
        }
        Visit::Continue(())
    })?;
    let mut salt = benteng_host::random_array(&*host.random);
    if planted(Bug::ValueSaltReused) {
        salt = [1; 32];
    }
    let mut batch = Batch::default();
    batch.put(salt_key(next), salt.to_vec());
    kv.write(batch).await?;
    kv.flush().await?;
    opener.add(next, &salt);
    Ok((next, salt))
}
