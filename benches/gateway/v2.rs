//! Clients of etcd's v2 API, which use plain HTTP/1.1.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quorate_benches::error::Outcome;
use quorate_benches::latency::{Latencies, latencies};

/// The requests of clients.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Call {
    Put,
    /// A linearizable read.
    Get,
    /// Waits for the next event of a directory in which others write.
    Wait,
}

impl Call {
    pub(crate) const ALL: [Self; 3] = [Self::Put, Self::Get, Self::Wait];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Put => "v2 puts",
            Self::Get => "v2 gets",
            Self::Wait => "v2 waits",
        }
    }
}

/// Runs `clients` for `time`, after a warm-up.
pub(crate) fn measure(
    urls: &[String],
    kind: Call,
    clients: usize,
    time: Duration,
) -> Outcome<Latencies> {
    let connect = |client: usize| Connection::new(&urls[client % urls.len()]);
    for number in 0..KEYS {
        connect(0)?.put(number)?;
    }
    let start = Instant::now() + WARM_UP;
    let ends = AtomicBool::new(false);
    thread::scope(|scope| {
        let writers = if kind == Call::Wait { WRITERS } else { 0 };
        let writing: Vec<_> = (0..writers)
            .map(|writer| {
                let mut connection = connect(writer)?;
                let ends = &ends;
                Outcome::Ok(scope.spawn(move || {
                    for number in (writer..).step_by(WRITERS) {
                        if ends.load(Ordering::Relaxed) {
                            break;
                        }
                        connection.put(number)?;
                    }
                    Outcome::Ok(())
                }))
            })
            .collect();
        let calling: Vec<_> = (0..clients)
            .map(|client| {
                let connection = connect(client)?;
                Outcome::Ok(scope.spawn(move || call(connection, kind, client, start, time)))
            })
            .collect();
        let called: Vec<_> = calling
            .into_iter()
            .map(|client| client?.join().expect("it panics only when it should"))
            .collect();
        ends.store(true, Ordering::Relaxed);
        let mut taken = latencies();
        for of_client in called {
            taken.add(of_client?)?;
        }
        for written in writing {
            written?.join().expect("it panics only when it should")?;
        }
        Outcome::Ok(taken)
    })
}

/// Runs one client, which counts its requests from `start` on, for `time`.
fn call(
    mut connection: Connection,
    kind: Call,
    client: usize,
    start: Instant,
    time: Duration,
) -> Outcome<Latencies> {
    let mut taken = latencies();
    let mut next = 0;
    for number in (client * 7_919..).step_by(104_729) {
        let called = Instant::now();
        match kind {
            Call::Put => connection.put(number)?,
            Call::Get => connection.get(number)?,
            Call::Wait => match connection.wait(next) {
                Ok(reported) => next = reported + 1,
                // An etcd only keeps the last 1,000 changes.
                Err(_) if next > 0 => {
                    next = 0;
                    continue;
                }
                Err(error) => return Err(error),
            },
        }
        let now = Instant::now();
        if now > start + time {
            break;
        }
        if called >= start {
            taken.record((now - called).as_nanos().try_into()?)?;
        }
    }
    Ok(taken)
}

/// A connection that is reused for all requests.
struct Connection {
    stream: BufReader<TcpStream>,
}

impl Connection {
    fn new(url: &str) -> Outcome<Self> {
        let stream = TcpStream::connect(url.trim_start_matches("http://"))?;
        stream.set_nodelay(true)?;
        Ok(Self { stream: BufReader::new(stream) })
    }

    fn put(&mut self, number: usize) -> Outcome {
        let value = "v".repeat(VALUE_SIZE);
        self.ask("PUT", &format!("bench/{}", number % KEYS), &format!("value={value}")).map(drop)
    }

    fn get(&mut self, number: usize) -> Outcome {
        self.ask("GET", &format!("bench/{}?quorum=true", number % KEYS), "").map(drop)
    }

    /// Waits for the first event from an index on, and returns the index of the event.
    fn wait(&mut self, from: u64) -> Outcome<u64> {
        let path = format!("bench?wait=true&recursive=true&waitIndex={from}");
        let response = self.ask("GET", &path, "")?;
        let response: serde_json::Value = serde_json::from_slice(&response)?;
        response["node"]["modifiedIndex"].as_u64().ok_or_else(|| format!("{response}").into())
    }

    fn ask(&mut self, method: &str, path: &str, body: &str) -> Outcome<Vec<u8>> {
        let length = body.len();
        let form = "Content-Type: application/x-www-form-urlencoded";
        let head = format!("{method} /v2/keys/{path} HTTP/1.1\r\nHost: any\r\n{form}");
        let request = format!("{head}\r\nContent-Length: {length}\r\n\r\n{body}");
        self.stream.get_mut().write_all(request.as_bytes())?;
        let status = self.line()?;
        let mut length = None;
        loop {
            let line = self.line()?.to_ascii_lowercase();
            if line.is_empty() {
                break;
            }
            if let Some(given) = line.strip_prefix("content-length:") {
                length = Some(given.trim().parse()?);
            }
        }
        let mut response = Vec::new();
        match length {
            Some(length) => self.read(length, &mut response)?,
            // Chunked encoding: each chunk follows its length, and the last one is empty.
            None => loop {
                let length = usize::from_str_radix(&self.line()?, 16)?;
                self.read(length, &mut response)?;
                self.line()?;
                if length == 0 {
                    break;
                }
            },
        }
        if !status.contains(" 20") {
            return Err(format!("{status}: {}", String::from_utf8_lossy(&response)).into());
        }
        Ok(response)
    }

    fn line(&mut self) -> Outcome<String> {
        let mut line = String::new();
        self.stream.read_line(&mut line)?;
        Ok(line.trim_end().to_owned())
    }

    fn read(&mut self, length: usize, into: &mut Vec<u8>) -> Outcome {
        let before = into.len();
        into.resize(before + length, 0);
        Ok(self.stream.read_exact(&mut into[before..])?)
    }
}

const KEYS: usize = 1_000;
const VALUE_SIZE: usize = 256;
const WRITERS: usize = 16;
const WARM_UP: Duration = Duration::from_secs(1);
