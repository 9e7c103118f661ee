//! What the one parser of this crate must bear, for the fuzzer in `tests/fuzz`. Compiled with debug assertions only: no
//! release holds any of it. A panic is a find.

use futures::FutureExt;

use crate::proxies::read_header;

/// The first bytes from a proxy: what follows a header is left to the door, and has no say in who the client is.
pub fn proxy_header(bytes: &[u8]) {
    let read = |mut bytes: &[u8]| {
        let client = read_header(&mut bytes).now_or_never().expect("a slice does not wait");
        client.ok().map(|client| (client, bytes.len()))
    };
    let Some((client, left)) = read(bytes) else { return };
    let header = &bytes[..bytes.len() - left];
    assert_eq!(read(header), Some((client, 0)));
    assert_eq!(read(&header[..header.len() - 1]), None, "a byte of the client was taken");
}
