//! Which thread does the work of a request.

use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::task::{Context, Wake, Waker};

use quorate::{Client, Watch, put};

use crate::memory::{RESPONDS, attempts, open};

/// Reports the name of the thread that wakes it.
struct ThreadProbe(Sender<String>);

impl Wake for ThreadProbe {
    fn wake(self: Arc<Self>) {
        let _ended = self.0.send(std::thread::current().name().unwrap_or_default().to_owned());
    }
}

/// Returns the thread that applies a change of the key `k0`, which is the one that wakes watchers.
fn applying_thread(node: &Client, change: impl FnOnce()) -> String {
    let mut watcher = node.watch(Watch::key("k0")).wait().expect(RESPONDS);
    let (sender, names) = channel();
    let waker = Waker::from(Arc::new(ThreadProbe(sender)));
    assert!(watcher.poll_next(&mut Context::from_waker(&waker)).is_pending());
    change();
    names.recv().expect("the watcher is woken")
}

#[test]
fn log_thread_applies_single_puts_and_nothing_that_may_take_long() {
    let node = open();
    let single = || drop(node.put("k0", "").wait().unwrap());
    assert!(attempts().any(|()| applying_thread(&node, single) == "quorate-log"));
    for _ in 0..20 {
        let many = (0..100).fold(node.txn(), |txn, key| txn.then(put(format!("k{key}"), "")));
        assert_eq!(applying_thread(&node, || drop(many.commit().wait().unwrap())), "quorate-apply");
        let all = || drop(node.delete_prefix("k").wait().unwrap());
        assert_eq!(applying_thread(&node, all), "quorate-apply");
    }
}
