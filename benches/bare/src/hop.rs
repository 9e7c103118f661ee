//! The way to another node: a loopback connection under AES-256-GCM, in records of TLS's size but with fewer copies.

use std::io::{Read, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use anyhow::{Context, Result};
use socket2::SockRef;

use crate::cipher::Cipher;
use crate::disk::Write;
use crate::pages::Pages;

/// What is worked on at once: a processor's cache holds it.
pub(crate) const STEP: usize = 256 << 10;
/// RFC 8446, 5.1.
const RECORD: usize = 16 << 10;
/// Chunks of one connection that wait for the other node's disk.
const WAITING_MAX: usize = 4;

/// As Benteng does on loopback (decision 0069).
pub(crate) fn unpace(socket: &TcpStream) -> Result<()> {
    // A route may forbid it: it is only slower then.
    let _ = SockRef::from(socket).set_tcp_congestion(b"reno");
    Ok(socket.set_nodelay(true)?)
}

/// A queue that leads to `disk` over a connection of its own. Only the bytes travel; offsets and tags go by a channel.
pub(crate) fn to(disk: Sender<Write>) -> Result<Sender<Write>> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (mut near, (mut far, _)) = (TcpStream::connect(listener.local_addr()?)?, listener.accept()?);
    unpace(&near)?;
    let (sealer, pages) = (Arc::new(Cipher::new(RECORD)?), Pages::new(WAITING_MAX)?);
    let opener = sealer.clone();
    let ((queue, writes), (announce, announced), (tell, told)) = (channel(), channel(), channel());
    crate::spawn(move || {
        let mut buffer = vec![0; STEP];
        for Write { offset, page, done } in writes {
            announce.send((offset, done))?;
            for (step, at) in page.chunks(STEP).zip((offset..).step_by(STEP)) {
                let mut tags = Vec::with_capacity(STEP / RECORD);
                buffer.copy_from_slice(step);
                sealer.seal(at, &mut buffer, &mut tags)?;
                tell.send(tags)?;
                near.write_all(&buffer)?;
            }
        }
        Ok(())
    });
    crate::spawn(move || {
        for (offset, done) in announced {
            let mut page = pages.lend();
            for (step, at) in page.chunks_mut(STEP).zip((offset..).step_by(STEP)) {
                far.read_exact(step)?;
                opener.open(at, step, &mut told.recv()?.into_iter())?;
            }
            disk.send(Write { offset, page: Arc::new(page), done }).ok().context("a disk has failed")?;
        }
        Ok(())
    });
    Ok(queue)
}
