//! As much HTTP/1.1 as `benteng bench s3` speaks, for objects of whole chunks. Anything else is answered 501.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result};
use md5::{Digest, Md5};
use ring::aead::Tag;

use crate::cipher::Cipher;
use crate::disk::{self, Reader, Write};
use crate::hop::{self, STEP};
use crate::pages::{CHUNK, Pages};

/// As Benteng's: bytes under one tag, and bytes that a GET reads at once.
const FRAME: usize = 64 << 10;
const PIECE: usize = 1 << 20;
/// Chunks or pieces of one request that are under way.
const AHEAD: usize = 4;

/// Where a chunk is durable.
struct Chunk {
    file: Arc<File>,
    offset: u64,
    tags: Vec<Tag>,
}

/// What all connections share.
pub(crate) struct Site {
    cipher: Cipher,
    disks: [Sender<Write>; 3],
    end: AtomicU64,
    objects: Mutex<HashMap<String, Arc<[Chunk]>>>,
}

impl Site {
    /// With the files `1` to `3` in `dir`.
    pub(crate) fn create(dir: &Path) -> Result<Site> {
        let disk = |name| disk::writer(&dir.join(name));
        let disks = [disk("1")?, disk("2")?, disk("3")?];
        Ok(Site { cipher: Cipher::new(FRAME)?, disks, end: AtomicU64::new(0), objects: Mutex::default() })
    }

    fn objects(&self) -> MutexGuard<'_, HashMap<String, Arc<[Chunk]>>> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Answers requests until the client hangs up.
pub(crate) fn serve(site: &Site, socket: TcpStream) -> Result<()> {
    hop::unpace(&socket)?;
    let [own, second, third] = site.disks.clone();
    let mut connection = Connection {
        site,
        socket: BufReader::new(socket),
        ways: [own, hop::to(second)?, hop::to(third)?],
        readers: std::array::from_fn(|_| Reader::new()),
        pages: Pages::new(AHEAD)?,
    };
    while let Some(Head { method, path, len }) = connection.head()? {
        let stored = site.objects().get(&path).cloned();
        let is_bucket = path.matches('/').count() == 1;
        match (method.as_str(), stored) {
            ("HEAD", _) if is_bucket => connection.answer("200 OK", 0)?,
            ("PUT", _) if !is_bucket && len.is_multiple_of(CHUNK) => connection.put(path, len)?,
            ("GET", Some(chunks)) => connection.get(&chunks)?,
            ("HEAD", Some(chunks)) => connection.answer("200 OK", chunks.len() * CHUNK)?,
            ("GET" | "HEAD", None) if !is_bucket => connection.answer("404 Not Found", 0)?,
            ("DELETE", _) if !is_bucket => {
                site.objects().remove(&path);
                connection.answer("204 No Content", 0)?;
            }
            _ => {
                std::io::copy(&mut connection.socket.by_ref().take(len as u64), &mut std::io::sink())?;
                connection.answer("501 Not Implemented", 0)?;
            }
        }
    }
    Ok(())
}

struct Head {
    method: String,
    path: String,
    /// Of the body.
    len: usize,
}

struct Connection<'a> {
    site: &'a Site,
    socket: BufReader<TcpStream>,
    ways: [Sender<Write>; 3],
    readers: [Reader; AHEAD],
    pages: Pages,
}

impl Connection<'_> {
    fn head(&mut self) -> Result<Option<Head>> {
        let mut lines = self.socket.by_ref().lines();
        let Some(first) = lines.next().transpose()? else { return Ok(None) };
        let mut words = first.split(' ').map(str::to_owned);
        let (method, path) = words.next().zip(words.next()).context("a request without a path")?;
        let mut len = 0;
        while let Some((name, value)) = lines.next().context("a request is cut off")??.split_once(':') {
            if name.eq_ignore_ascii_case("content-length") {
                len = value.trim().parse()?;
            }
        }
        Ok(Some(Head { method, path, len }))
    }

    /// `status` may end with more headers.
    fn answer(&mut self, status: &str, len: usize) -> Result<()> {
        let head = format!("HTTP/1.1 {status}\r\ncontent-length: {len}\r\n\r\n");
        Ok(self.socket.get_mut().write_all(head.as_bytes())?)
    }

    fn put(&mut self, path: String, len: usize) -> Result<()> {
        let (mut md5, mut sent) = (Md5::new(), Vec::new());
        for _ in 0..len / CHUNK {
            let (mut page, mut tags) = (self.pages.lend(), Vec::new());
            let offset = self.site.end.fetch_add(CHUNK as u64, Ordering::Relaxed);
            for (step, at) in page.chunks_mut(STEP).zip((offset..).step_by(STEP)) {
                self.socket.read_exact(step)?;
                md5.update(&*step);
                self.site.cipher.seal(at, step, &mut tags)?;
            }
            let (page, (done, durable)) = (Arc::new(page), channel());
            for way in &self.ways {
                let write = Write { offset, page: page.clone(), done: done.clone() };
                way.send(write).ok().context("a disk has failed")?;
            }
            sent.push((offset, tags, durable));
        }
        let chunks = sent.into_iter().map(|(offset, tags, durable)| {
            let file = durable.iter().nth(1).context("a chunk has no second copy")?;
            Ok(Chunk { file, offset, tags })
        });
        let chunks = chunks.collect::<Result<_>>()?;
        self.site.objects().insert(path, chunks);
        self.answer(&format!("200 OK\r\netag: \"{}\"", hex::encode(md5.finalize())), 0)
    }

    fn get(&mut self, chunks: &[Chunk]) -> Result<()> {
        self.answer("200 OK", chunks.len() * CHUNK)?;
        let pieces = chunks.iter().flat_map(|chunk| {
            (chunk.offset..chunk.offset + CHUNK as u64).step_by(PIECE).map(|at| (&chunk.file, at))
        });
        let pieces = pieces.zip(self.readers.iter().cycle());
        let mut unread = pieces.clone();
        for ((file, at), reader) in unread.by_ref().take(AHEAD) {
            reader.begin(file, at, PIECE, self.pages.lend())?;
        }
        let mut tags = chunks.iter().flat_map(|chunk| chunk.tags.iter().copied());
        for ((_, at), reader) in pieces {
            let mut page = reader.finish()?;
            self.site.cipher.open(at, &mut page[..PIECE], &mut tags)?;
            self.socket.get_mut().write_all(&page[..PIECE])?;
            if let Some(((file, at), reader)) = unread.next() {
                reader.begin(file, at, PIECE, page)?;
            }
        }
        Ok(())
    }
}
