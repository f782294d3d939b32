//! The upload and the download of a long object, as blocking streams.

use std::io::{self, ErrorKind, Read, Write};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, MultipartId, ObjectStoreExt as _};
use tokio::task::JoinSet;

use super::BucketStore;
use super::requests::failure;

/// A download that asks for the rest of its object when it stalls.
pub(super) struct Download<'a> {
    store: &'a BucketStore,
    path: Path,
    /// The version that is read.
    e_tag: Option<String>,
    chunks: BoxStream<'static, object_store::Result<Bytes>>,
    size: u64,
    received: u64,
    rest: Bytes,
}

/// An upload in parts, or in one put if the object is shorter than a part.
pub(super) struct Upload<'a> {
    store: &'a BucketStore,
    path: Path,
    buffer: Vec<u8>,
    /// `None` before the first part.
    id: Option<MultipartId>,
    in_flight: JoinSet<io::Result<(usize, PartId)>>,
    done: Vec<(usize, PartId)>,
}

impl<'a> Download<'a> {
    pub(super) fn begin(store: &'a BucketStore, path: Path) -> io::Result<Self> {
        let found = store.requests.send(0, || store.objects.get(&path))?;
        let e_tag = found.meta.e_tag.clone();
        let size = found.meta.size;
        let chunks = found.into_stream();
        Ok(Self { store, path, e_tag, chunks, size, received: 0, rest: Bytes::new() })
    }

    fn next_chunk(&mut self) -> io::Result<Bytes> {
        let store = self.store;
        for attempt in 1..=STALLS_MAX {
            let next =
                async { tokio::time::timeout(STALL_TIME * attempt, self.chunks.next()).await };
            match store.requests.runtime()?.block_on(next) {
                Ok(Some(chunk)) => return chunk.map_err(failure),
                Ok(None) => return Err(io::Error::other("the download has ended early")),
                Err(_) if attempt == STALLS_MAX => {}
                Err(_) => {
                    let options = GetOptions {
                        range: Some(GetRange::Offset(self.received)),
                        if_match: self.e_tag.clone(),
                        ..GetOptions::default()
                    };
                    let get = || store.objects.get_opts(&self.path, options.clone());
                    self.chunks = store.requests.send(0, get)?.into_stream();
                }
            }
        }
        Err(io::Error::new(ErrorKind::TimedOut, "the download has stalled"))
    }
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() && self.received < self.size {
            self.rest = self.next_chunk()?;
            self.received += self.rest.len() as u64;
        }
        (&mut self.rest).reader().read(buffer)
    }
}

impl<'a> Upload<'a> {
    pub(super) fn new(store: &'a BucketStore, path: Path) -> Self {
        let in_flight = JoinSet::new();
        Self { store, path, buffer: Vec::new(), id: None, in_flight, done: Vec::new() }
    }

    /// Makes the object appear.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        let store = self.store;
        let Some(id) = self.id.clone() else {
            let content = Bytes::from(std::mem::take(&mut self.buffer));
            let put = || store.objects.put(&self.path, content.clone().into());
            return store.requests.send(content.len(), put).map(drop);
        };
        self.send_part()?;
        self.await_parts(0)?;
        self.done.sort_by_key(|(number, _)| *number);
        let parts = Vec::from_iter(self.done.iter().map(|(_, part)| part.clone()));
        let complete = || store.parts.complete_multipart(&self.path, &id, parts.clone());
        // A store may take long for this, and refuse a repetition while the first attempt succeeds.
        store.requests.send(PART_SIZE, complete).map(drop).or_else(|error| {
            store.requests.send(0, || store.objects.head(&self.path)).map(drop).or(Err(error))
        })
    }

    pub(super) fn abort(&mut self) {
        self.in_flight.abort_all();
        if let Some(id) = &self.id {
            let abort = || self.store.parts.abort_multipart(&self.path, id);
            let _parts_stay = self.store.requests.send(0, abort);
        }
    }

    fn send_part(&mut self) -> io::Result<()> {
        let store = self.store;
        let id = match &self.id {
            Some(id) => id.clone(),
            None => store.requests.send(0, || store.parts.create_multipart(&self.path))?,
        };
        self.id = Some(id.clone());
        self.await_parts(PARTS_IN_FLIGHT_MAX - 1)?;
        let number = self.done.len() + self.in_flight.len();
        let content = Bytes::from(std::mem::take(&mut self.buffer));
        let parts = store.parts.clone();
        let pace = store.requests.pace().clone();
        let path = self.path.clone();
        let sending = async move {
            let put = || parts.put_part(&path, &id, number, content.clone().into());
            Ok((number, pace.repeat(content.len(), put).await?))
        };
        self.in_flight.spawn_on(sending, store.requests.runtime()?.handle());
        Ok(())
    }

    /// Waits until at most so many parts are in flight.
    fn await_parts(&mut self, count_max: usize) -> io::Result<()> {
        while self.in_flight.len() > count_max {
            let ended = self.store.requests.runtime()?.block_on(self.in_flight.join_next());
            self.done.push(ended.expect("a part is in flight").map_err(io::Error::other)??);
        }
        Ok(())
    }
}

impl Write for Upload<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == PART_SIZE && !bytes.is_empty() {
            self.send_part()?;
        }
        let taken = bytes.len().min(PART_SIZE - self.buffer.len());
        self.buffer.reserve_exact(PART_SIZE - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The least that S3 takes.
const PART_SIZE: usize = 5 << 20;
const PARTS_IN_FLIGHT_MAX: usize = 3;
/// A download without further bytes is resumed after this time, and then after multiples of it.
const STALL_TIME: Duration = Duration::from_secs(3);
const STALLS_MAX: u32 = 3;
