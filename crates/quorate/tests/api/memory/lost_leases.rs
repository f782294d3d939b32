//! Waits for the loss of a lease.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use quorate::{Config, MemoryData, Node};

struct Idle;

#[expect(clippy::manual_noop_waker, reason = "its copies are counted")]
impl Wake for Idle {
    fn wake(self: Arc<Self>) {}
}

#[test]
fn dropped_waits_leave_no_wakers() {
    let node = Node::open(Config::in_memory(&MemoryData::new())).unwrap();
    let keeper = node.lease(Duration::from_secs(10)).wait().unwrap().keep();
    let task = Arc::new(Idle);
    for _ in 0..10 {
        let waker = Waker::from(task.clone());
        assert!(Pin::new(&mut keeper.lost()).poll(&mut Context::from_waker(&waker)).is_pending());
    }
    assert_eq!(Arc::strong_count(&task), 1);
    let lost = keeper.lost();
    node.lease_revoke(keeper.lease()).wait().unwrap();
    lost.wait().unwrap();
    assert_eq!(keeper.lost().wait_timeout(Duration::ZERO).map(|lost| lost.is_ok()), Some(true));
}
