//! Tests of members that are closed while they are in use.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};

use quorate::{Config, Error, Node, Range};
use tempfile::TempDir;

#[test]
fn a_folder_is_free_when_its_member_has_closed() {
    let folder = TempDir::new().expect("a temporary folder");
    let config = Config::new(folder.path());
    let node = Node::open(config.clone()).expect("it opens");
    let puts: Vec<_> = (0..500).map(|it| node.put(format!("{it}"), vec![0; 10_000])).collect();
    puts.into_iter().for_each(|put| drop(put.wait().expect("written")));
    drop(node);
    for round in 0..12 {
        let node = Node::open(config.clone()).expect("the last member has given up the folder");
        let client = node.client();
        let is_read = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for _ in 0..3 {
                // Each of these reads takes longer than closing.
                scope.spawn(|| {
                    while client.range(Range::all().local()).wait().is_ok() {
                        is_read.store(true, Ordering::Relaxed);
                    }
                });
            }
            while !is_read.load(Ordering::Relaxed) {
                std::thread::yield_now();
            }
            match round % 3 {
                0 => node.close().wait().expect("it closes"),
                1 => node.kill(),
                _ => drop(node),
            }
            let opened = Node::open(config.clone());
            assert!(opened.is_ok(), "{:?}", opened.err());
        });
    }
}

#[test]
fn an_abandoned_read_does_not_hold_the_folder() {
    let folder = TempDir::new().expect("a temporary folder");
    let config = Config::new(folder.path());
    let node = Node::open(config.clone()).expect("it opens");
    let puts: Vec<_> = (0..5_000).map(|number| node.put(format!("{number}"), "")).collect();
    puts.into_iter().for_each(|put| drop(put.wait().expect("written")));
    // The read needs several steps: it has begun, and is not polled again.
    let mut read = node.range(Range::all().local());
    let polled = Pin::new(&mut read).poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_pending());
    node.close().wait().expect("it closes");
    let opened = Node::open(config);
    assert!(opened.is_ok(), "{:?}", opened.err());
    assert!(matches!(read.wait(), Err(Error::Stopped(_))));
}
