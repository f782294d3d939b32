//! Programs that wrap the released trait `Seam`, or use other former names.

#![expect(deprecated, reason = "these tests are about the deprecated items")]

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex as Shared;
use quorate::auth::Access;
use quorate::limits::PrefixLimits;
use quorate::monitoring::Status;
use quorate::recipes::{Mutex, Session};
use quorate::seam::{Promise, Request, Response, Seam, Task, TaskHandle, Unique, WatchPermit};
use quorate::settings::Limits;
use quorate::{Client, Instant, Pending, Watch};
use quorate_kv_api::{Command, KvError, NativeCommand, RestoreRequest, Restored, TxnResponse};

use crate::memory::open;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A seam with only the required methods, which notes the commands that pass.
struct NotingSeam {
    member: Arc<dyn Seam>,
    commands: Shared<Vec<&'static str>>,
}

impl Seam for NotingSeam {
    fn submit(&self, request: Request, timeout: Duration) -> Pending<Response> {
        if let Request::Write(Command { kind: Some(kind), .. }) = &request {
            self.commands.lock().push(kind.name());
        }
        self.member.submit(request, timeout)
    }

    fn begin_watch(&self) -> Result<WatchPermit, KvError> {
        self.member.begin_watch()
    }

    fn limits(&self) -> &Limits {
        self.member.limits()
    }

    fn status(&self) -> Pending<Status> {
        self.member.status()
    }

    fn now(&self) -> Instant {
        self.member.now()
    }

    fn sleep(&self, duration: Duration) {
        self.member.sleep(duration);
    }

    fn spawn(&self, task: Box<dyn Task>) -> TaskHandle {
        self.member.spawn(task)
    }

    fn block_on(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        self.member.block_on(until, poll)
    }

    fn unique(&self) -> Unique {
        self.member.unique()
    }

    fn promise(&self) -> (Promise, Pending<Response>) {
        self.member.promise()
    }
}

#[test]
fn a_wrapper_sees_the_requests_of_a_client_and_its_recipes() {
    let node = open();
    let seam = Arc::new(NotingSeam { member: node.seam(), commands: Shared::default() });
    let client = Client::new(seam.clone(), TIMEOUT).namespaced("app/");
    let mut watcher = client.watch(Watch::key("k")).wait().unwrap();
    client.put("k", "v").wait().unwrap();
    assert_eq!(watcher.next().unwrap().unwrap().events[0].kv.key, "k");
    assert_eq!(node.get("app/k").wait().unwrap().unwrap().value, "v");
    assert!(client.known_members().wait().unwrap().is_current);
    client.after(Duration::from_millis(1)).wait().unwrap();

    let session = Session::start(&client, Duration::from_secs(600)).wait().unwrap();
    Mutex::new(&session, "lock").lock().wait().unwrap().unlock().wait().unwrap();
    let commands = seam.commands.lock().clone();
    assert_eq!(commands[..2], ["Put", "LeaseGrant"]);
    assert!(commands.contains(&"Txn"), "{commands:?}");
}

#[test]
fn later_commands_and_queries_pass_a_seam_in_their_released_form() {
    let node = open();
    let client = Client::new(node.seam(), TIMEOUT);
    let revision = client.put("k", "good").wait().unwrap().header.revision;
    client.set_limits("k", PrefixLimits::default()).wait().unwrap();
    assert_eq!(client.usage("k").wait().unwrap().unwrap().keys, 1);
    client.auth().add_role("reader").wait().unwrap();
    assert!(client.auth().roles().wait().unwrap().contains(&"reader".to_owned()));
    let refused = client.restricted_to("k", Access::Read).put("k", "bad").wait().unwrap_err();
    assert!(refused.is_permission_denied());

    client.put("k", "bad").wait().unwrap();
    assert_eq!(client.restore("k", revision).wait().unwrap().put, 1);
    client.delete("k").wait().unwrap();
    let restore = RestoreRequest { key: "k".into(), revision, ..RestoreRequest::default() };
    let response = node.seam().submit_native(&NativeCommand::Restore(restore), TIMEOUT).wait();
    let txn: TxnResponse = response.unwrap().into_command().unwrap();
    assert_eq!(Restored::from_response(&txn).unwrap().put, 1);
}

#[test]
fn the_v2_store_keeps_its_former_names() {
    use quorate::tree::TreeAction::Set;
    use quorate::tree::{Tree, TreeEvent, tree_path};

    let history = quorate::settings::TreeHistory { events_max: 7, ..Default::default() };
    let config = || quorate::Config::new("folder");
    let (former, present) = (config().tree_history(history), config().v2_history(history));
    assert_eq!(format!("{former:?}"), format!("{present:?}"));

    let node = open();
    let tree: Tree = node.tree();
    let event: TreeEvent = tree.set(&tree_path("a//b"), "value").wait().unwrap().event;
    assert_eq!(event.action(), Set);
    assert_eq!(node.v2().get("/a/b").wait().unwrap().event.node.value.unwrap(), "value");
}
