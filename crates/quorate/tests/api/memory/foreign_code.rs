//! Application code on the threads of a member, and work of the member on application threads.

use std::panic::panic_any;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use quorate::backend::TaskKind;
use quorate::{Client, Config, MemoryData, Node, Watch};

use crate::memory::{RESPONDS, attempts, open, open_three};

/// A waker that runs an action once.
struct OnceWaker(Mutex<Option<Box<dyn FnOnce() + Send>>>);

impl Wake for OnceWaker {
    fn wake(self: Arc<Self>) {
        let action = self.0.lock().take();
        if let Some(action) = action {
            action();
        }
    }
}

fn waker(action: impl FnOnce() + Send + 'static) -> Waker {
    Waker::from(Arc::new(OnceWaker(Mutex::new(Some(Box::new(action))))))
}

/// The threads of a member on which application code can run.
#[derive(Clone, Copy, Debug)]
enum At {
    /// Where responses are delivered.
    Consensus,
    /// Where writes are applied.
    Apply,
    /// Where timers fire.
    Timers,
    /// The same thread, in a separate task.
    Task,
}

const EVERYWHERE: [At; 4] = [At::Consensus, At::Apply, At::Timers, At::Task];

/// Runs `action` on a thread of the member, and waits until it has ended.
fn run_at(client: &Client, at: At, action: impl FnOnce() + Send + 'static) {
    let (ran, runs) = mpsc::channel();
    let action = move || {
        // This is sent even if the action panics.
        let _ran = DropSignal(ran);
        action();
    };
    match at {
        At::Consensus => {
            let waker = waker(action);
            let context = &mut Context::from_waker(&waker);
            loop {
                // While another request is in flight, this one is left to the member's thread.
                // Repeated if the response arrives first.
                let _other = client.delete("absent");
                let mut deletion = client.delete("absent");
                if Pin::new(&mut deletion).poll(context).is_pending() {
                    return runs.recv().expect(SIGNALS_DROP);
                }
            }
        }
        At::Apply => {
            let mut watcher = client.watch(Watch::key("k")).wait().expect(RESPONDS);
            let polled = Pin::new(&mut watcher).poll_next(&mut Context::from_waker(&waker(action)));
            assert!(polled.is_pending());
            let _put = client.put("k", "v");
            runs.recv().expect(SIGNALS_DROP);
        }
        At::Timers => {
            let waker = waker(action);
            let context = &mut Context::from_waker(&waker);
            for () in attempts() {
                // Repeated if the timer fires before it is polled.
                let mut after = client.after(Duration::from_millis(20));
                if Pin::new(&mut after).poll(context).is_pending() {
                    return runs.recv().expect(SIGNALS_DROP);
                }
            }
            panic!("no timer was pending");
        }
        At::Task => {
            client.runtime().spawn(TaskKind::Own, Box::pin(async { action() })).detach();
            runs.recv().expect(SIGNALS_DROP);
        }
    }
}

struct DropSignal(Sender<()>);

impl Drop for DropSignal {
    fn drop(&mut self) {
        self.0.send(()).expect("the test waits for it");
    }
}

#[test]
fn panics_of_application_code_do_not_stop_a_member() {
    let node = open();
    for at in EVERYWHERE {
        run_at(&node, at, || panic_any("a bug of the application"));
        node.put("k", "v").wait().expect(RESPONDS);
        let status = node.status().wait().unwrap();
        assert!(status.consensus.is_ok(), "{at:?}: {status:?}");
    }
}

#[test]
fn member_can_be_dropped_on_its_own_threads() {
    for at in EVERYWHERE {
        let data = MemoryData::new();
        let node = Node::open(Config::in_memory(&data)).unwrap();
        let client = node.client();
        run_at(&client, at, move || drop(node));
        let mut opened = attempts().map(|()| {
            std::thread::yield_now();
            Node::open(Config::in_memory(&data))
        });
        assert!(opened.any(|opened| opened.is_ok()), "{at:?}: the data is still in use");
    }
}

#[test]
fn blocked_member_has_a_status() {
    let node = open();
    node.put("k", "v").wait().expect(RESPONDS);
    let (release, held): (Sender<()>, Receiver<()>) = mpsc::channel();
    let (begun, begins) = mpsc::channel();
    let client = node.client();
    let holding = std::thread::spawn(move || {
        run_at(&client, At::Consensus, move || {
            begun.send(()).unwrap();
            held.recv().unwrap();
        });
    });
    begins.recv().unwrap();
    let status = node.status().wait().unwrap();
    assert!(status.is_leader() && status.revision == 2, "{status:?}");
    release.send(()).unwrap();
    holding.join().unwrap();
}

#[test]
fn cluster_works_while_a_waker_blocks() {
    for at in [At::Consensus, At::Apply, At::Timers] {
        let (_hub, nodes) = open_three();
        let write = |node: &Node| attempts().any(|()| node.put("other", "v").wait().is_ok());
        assert!(nodes.iter().all(write));
        let (release, held): (Sender<()>, Receiver<()>) = mpsc::channel();
        let (begun, begins) = mpsc::channel();
        let client = nodes[0].with_timeout(Duration::from_mins(2));
        let holding = std::thread::spawn(move || {
            run_at(&client, at, move || {
                begun.send(std::thread::current().name().map(str::to_owned)).unwrap();
                held.recv().unwrap();
            });
        });
        assert_eq!(begins.recv().unwrap().as_deref(), Some("quorate-wake"), "{at:?}");
        assert!(nodes.iter().all(write), "{at:?}");
        // Background tasks get their timers and responses.
        let client = nodes[0].with_timeout(Duration::from_mins(2));
        let (ended, ends) = mpsc::channel();
        let task = async move {
            client.after(Duration::from_millis(1)).await.unwrap();
            ended.send(client.put("other", "v").await).unwrap();
        };
        let _task = nodes[0].runtime().spawn(TaskKind::Own, Box::pin(task));
        ends.recv().unwrap().unwrap();
        release.send(()).unwrap();
        holding.join().unwrap();
    }
}

/// Waking another thread for it would take many times as long.
#[test]
fn single_reader_runs_the_read_on_its_own_thread() {
    let node = open();
    node.put("k", "v").wait().unwrap();
    let mut there = 0;
    for _ in 0..1_000 {
        let mut read = node.get("k");
        match read.wait_timeout(Duration::ZERO) {
            Some(response) => there += i32::from(response.unwrap().is_some()),
            None => drop(read.wait().unwrap()),
        }
    }
    // Occasionally, the member is busy with other work.
    assert!(there > 500, "{there} of 1,000 answers were there at once");
}

/// What the tests expect of an action that was run.
const SIGNALS_DROP: &str = "it tells when it is dropped";
