//! The least that a durable put can cost: no consensus, history or recovery.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use bytes::Bytes;
use quorate_benches::error::Outcome;
use tokio::sync::oneshot;

/// A handle of a thread that takes the puts that have gathered, writes and fsyncs them, updates an
/// ordered map, and responds. The thread ends with its last handle.
#[derive(Clone)]
pub(crate) struct Floor(Sender<FloorPut>);

type FloorPut = (String, Bytes, oneshot::Sender<()>);

impl Floor {
    /// Starts the thread, with a file in the folder `data`.
    pub(crate) fn start(data: &Path) -> Outcome<Self> {
        let log = tempfile::tempfile_in(data)?;
        let (sender, puts) = channel();
        let body = move || serve(log, &puts).inspect_err(|error| eprintln!("floor: {error}"));
        thread::Builder::new().name("floor".to_owned()).spawn(body)?;
        Ok(Self(sender))
    }

    pub(crate) async fn put(&self, key: String, value: Bytes) -> Outcome {
        let (respond, response) = oneshot::channel();
        self.0.send((key, value, respond))?;
        Ok(response.await?)
    }
}

fn serve(mut log: File, puts: &Receiver<FloorPut>) -> io::Result<()> {
    let mut state = BTreeMap::new();
    let mut batch = Vec::new();
    let mut record = Vec::new();
    let mut log_size = 0;
    while let Ok(first) = puts.recv() {
        batch.extend(std::iter::once(first).chain(puts.try_iter()));
        record.clear();
        for (key, value, _) in &batch {
            record.extend_from_slice(key.as_bytes());
            record.extend_from_slice(value);
        }
        log_size += record.len();
        if log_size > LOG_SIZE_MAX {
            log.rewind()?;
            log_size = record.len();
        }
        log.write_all(&record)?;
        log.sync_data()?;
        for (key, value, respond) in batch.drain(..) {
            state.insert(key, value);
            let _caller_is_gone = respond.send(());
        }
    }
    Ok(())
}

/// The file is then written again from its start, as the files of a member's log are.
const LOG_SIZE_MAX: usize = 128 << 20;
