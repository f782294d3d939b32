//! Tasks whose reads are always ready let other tasks run.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate::recipes::{Mutex, Session};
use quorate::{Node, Range, Watch};

use super::{RESPONDS, open};

const STEPS: usize = 24;

fn filled() -> Node {
    let node = open();
    (0..STEPS).for_each(|key| _ = node.put(format!("k/{key:02}"), "1").wait().expect(RESPONDS));
    node
}

/// Takes longer than a task may run, also on the fastest machine.
fn work() {
    std::thread::sleep(Duration::from_millis(2));
}

#[track_caller]
fn assert_yields(task: impl Future<Output = ()>) {
    let mut task = pin!(task);
    let mut polls = 0;
    pollster::block_on(poll_fn(|context| {
        polls += 1;
        task.as_mut().poll(context)
    }));
    assert!(polls >= STEPS / 2, "{polls} polls");
}

async fn repeat(mut step: impl AsyncFnMut() -> bool) {
    for _ in 0..STEPS {
        assert!(step().await);
        work();
    }
}

#[test]
fn loops_of_reads_yield() {
    let node = filled();
    assert_yields(repeat(async || node.get(Range::key("k/00").local()).await.is_ok()));
    let mut scan = node.scan(Range::prefix("k/"));
    assert_yields(repeat(async || poll_fn(|it| scan.poll_next(it)).await.is_some()));
    let mut events = node.watch(Watch::all().from_revision(1)).wait().unwrap().into_events();
    assert_yields(repeat(async || poll_fn(|it| events.poll_next(it)).await.is_some()));
}

/// Returns whether `first` is ready before a local read, as a biased `select!` does.
async fn precedes_a_read(node: &Node, mut first: impl Future + Unpin) -> bool {
    let mut read = node.get(Range::key("k/00").local());
    poll_fn(|context| match Pin::new(&mut first).poll(context) {
        Poll::Ready(_) => Poll::Ready(true),
        Poll::Pending => Pin::new(&mut read).poll(context).map(|_| false),
    })
    .await
}

#[test]
fn a_select_of_two_ready_reads_yields_and_keeps_its_order() {
    let node = filled();
    assert_yields(repeat(async || precedes_a_read(&node, node.get(Range::key("k").local())).await));
}

#[test]
fn a_loss_is_ready_also_at_the_end_of_a_slice() {
    let node = filled();
    let session = Session::start(&node, Duration::from_mins(10)).wait().unwrap();
    pollster::block_on(repeat(async || {
        let guard = Mutex::new(&session, "lock").lock().await.unwrap();
        node.delete(guard.key().to_owned()).await.unwrap();
        for _ in 0..2 {
            node.get(Range::key("k").local()).await.unwrap();
            work();
        }
        poll_fn(|it| Poll::Ready(Pin::new(&mut guard.lost()).poll(it).is_ready())).await
    }));
}

#[test]
fn the_first_load_of_a_cache_yields() {
    let node = filled();
    let cached = node.cached_with("k/", |_| Ok::<_, &str>(1).inspect(|_| work()));
    assert_yields(async { assert_eq!(cached.await.unwrap().view().unwrap().len(), STEPS) });
}

#[test]
fn a_look_without_a_waker_always_finds_a_ready_read() {
    let node = filled();
    for _ in 0..STEPS {
        let mut read = node.get(Range::key("k/00").local());
        assert!(Pin::new(&mut read).poll(&mut Context::from_waker(Waker::noop())).is_ready());
        work();
    }
}

#[cfg(feature = "serde")]
#[test]
fn typed_values_are_decoded_in_steps() {
    /// It is not `Send`.
    struct SlowValue(std::rc::Rc<usize>);

    impl<'de> serde::Deserialize<'de> for SlowValue {
        fn deserialize<D: serde::Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
            work();
            usize::deserialize(input).map(|number| Self(number.into()))
        }
    }

    let node = filled();
    let values = node.typed::<SlowValue>("k/");
    assert_yields(async {
        assert_eq!(values.list().await.unwrap().iter().map(|it| *it.value.0).sum::<usize>(), STEPS);
    });
    let mut begun = values.list();
    let look = poll_fn(|it| Poll::Ready(Pin::new(&mut begun).poll(it).is_pending()));
    assert!(pollster::block_on(look));
    assert_eq!(begun.wait().unwrap().len(), STEPS);
}
