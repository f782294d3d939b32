//! A proxy that records the requests.

use std::io::{Read as _, Write as _, copy};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

/// The recorded requests; clones share them.
#[derive(Clone)]
pub(crate) struct Recorder {
    /// The URL of the proxy.
    pub(crate) url: String,
    requests: Arc<(Mutex<Vec<String>>, Condvar)>,
}

impl Recorder {
    /// Starts a proxy that forwards requests unchanged to the server at `url`. It runs until the
    /// process ends.
    pub(crate) fn before(url: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
        let own = format!("http://{}", listener.local_addr().expect("it is bound"));
        let recorder = Self { url: own, requests: Arc::default() };
        let found = recorder.clone();
        let server = url.trim_start_matches("http://").to_owned();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let found = found.clone();
                let server = server.clone();
                thread::spawn(move || found.hand_on(client, &server));
            }
        });
        recorder
    }

    fn hand_on(&self, mut client: TcpStream, server: &str) -> Option<()> {
        let mut server = TcpStream::connect(server).ok()?;
        let mut from = server.try_clone().ok()?;
        let mut to = client.try_clone().ok()?;
        thread::spawn(move || {
            // If one side disconnects, both directions are closed.
            let _ = copy(&mut from, &mut to);
            let _ = to.shutdown(Shutdown::Both);
        });
        let mut waiting = Vec::new();
        let mut part = [0; 4096];
        loop {
            let count = client.read(&mut part).ok().filter(|count| *count > 0);
            let Some(count) = count else {
                let _ = server.shutdown(Shutdown::Both);
                return None;
            };
            waiting.extend_from_slice(&part[..count]);
            while let Some((request, size)) = first_request(&waiting) {
                self.note(request);
                server.write_all(&waiting[..size]).ok()?;
                waiting.drain(..size);
            }
        }
    }

    fn note(&self, request: String) {
        self.requests.0.lock().expect("no thread panics with the lock").push(request);
        self.requests.1.notify_all();
    }

    /// Returns all requests so far: method, path and body.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.0.lock().expect("no thread panics with the lock").clone()
    }

    /// Waits until `count` requests were recorded.
    pub(crate) fn wait_for(&self, count: usize) {
        let requests = self.requests.0.lock().expect("no thread panics with the lock");
        let (requests, result) = self
            .requests
            .1
            .wait_timeout_while(requests, Duration::from_secs(60), |it| it.len() < count)
            .expect("no thread panics with the lock");
        assert!(!result.timed_out(), "only {requests:?}");
    }
}

/// Returns the first request in `bytes` and its length, once it is complete.
fn first_request(bytes: &[u8]) -> Option<(String, usize)> {
    let text = String::from_utf8_lossy(bytes);
    let (head, rest) = text.split_once("\r\n\r\n")?;
    let size = head.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse::<usize>().ok())?
    });
    let body = rest.get(..size.unwrap_or(0))?;
    let line = head.lines().next()?.trim_end_matches(" HTTP/1.1");
    Some((format!("{line} {body}").trim_end().to_owned(), head.len() + 4 + body.len()))
}
