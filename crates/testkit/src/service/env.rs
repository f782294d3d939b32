//! What a process gets from its simulation.

use std::any::Any;
use std::cell::RefCell;
use std::error::Error;
use std::ffi::{CString, OsStr};
use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;

use quorate::{Client, ClientCredentials, Config, Pending, Replicas};

use super::connection::Connection;
use super::devices::MEMBER_PORT;
use super::executor::{self, ProcessId};
use super::history::Invocation;
use super::http::{HttpConnector, HttpRequest};
use super::listener::{self, Listener};
use super::local::run_local;
use super::machines::{self, Machine};
use super::summary::Occurrence;
use super::system::{on_run_thread, variables};
use super::{folders, journal, names, nemesis, outage};

/// The result of a simulated process. `?` does not convert a `Box<dyn Error + Send + Sync>` into
/// it, so put `.map_err(|error| error as Box<dyn Error>)` before.
pub type ServiceResult = Result<(), Box<dyn Error>>;

/// The environment of one simulated process. Use it only in the tasks and threads of that process.
#[derive(Clone, Copy, Debug)]
pub struct Env {
    process: ProcessId,
    number: usize,
    is_updated: bool,
}

run_local! {
    pub(super) static SHARED: RefCell<Vec<Rc<dyn Any>>>;
}

impl Env {
    pub(super) fn new(process: ProcessId, machine: &Machine) -> Self {
        Self { process, number: machine.number, is_updated: machine.is_updated }
    }

    /// Returns the host name of the machine, such as `replica-0`, `worker-1` or `client-2`.
    pub fn name(self) -> String {
        machines::name(self.process.machine)
    }

    /// Returns the number of the machine among those of its kind, from 0.
    pub fn number(self) -> usize {
        self.number
    }

    /// Returns whether this process should run the new version of the service. A rolling update
    /// changes that for one replica and worker after the other, and the next one changes it back.
    pub fn is_updated(self) -> bool {
        if self.is_updated {
            Occurrence::TwoVersions.note();
        }
        self.is_updated
    }

    /// Sets a variable of the environment for this process alone. [`std::env::var`] finds it, but
    /// [`std::env::vars`] lists only those of the test.
    ///
    /// # Panics
    ///
    /// If the value has a byte that is zero.
    #[track_caller]
    pub fn set_var(self, name: &str, value: impl AsRef<OsStr>) {
        let Ok(value) = CString::new(value.as_ref().as_encoded_bytes()) else {
            panic!("the value of {name} has a byte that is zero")
        };
        variables::set(self.process, name.as_bytes(), Some(&value));
    }

    /// Returns a real folder for the files of this process. That of a replica survives as long as
    /// its volume, and so does that of a worker beside etcd. The others are empty at each start.
    /// It is removed after the run.
    ///
    /// # Panics
    ///
    /// If it cannot be created in [`std::env::temp_dir`].
    pub fn folder(self) -> PathBuf {
        folders::open(self.process)
            .unwrap_or_else(|error| panic!("no folder for a process: {error}"))
    }

    /// Returns default settings for [`Replica::start`](quorate::Replica::start). Any others work,
    /// too: the simulation replaces their folder, name, address and network, and keeps the rest.
    pub fn replica_config(self) -> Config {
        Config::new("/data")
    }

    /// Returns the default roles for [`Replica::start`](quorate::Replica::start). Any others work,
    /// too: the simulation replaces their source, and makes no backups.
    pub fn replicas(self) -> Replicas {
        Replicas::dns(format!("replicas:{MEMBER_PORT}"))
    }

    /// Connects a remote client to the replicas. [`quorate::connect`] does the same with any name.
    ///
    /// # Errors
    ///
    /// As [`quorate::connect`].
    pub fn connect(self) -> Pending<Client> {
        quorate::connect([format!("replicas:{MEMBER_PORT}")], ClientCredentials::insecure())
    }

    /// Listens on a port of this machine.
    ///
    /// # Panics
    ///
    /// If the port is in use. Members use 2380.
    #[track_caller]
    pub fn listener(self, port: u16) -> Listener {
        let is_free = port != MEMBER_PORT && !Listener::is_bound(self.process, port);
        assert!(is_free, "port {port} is in use");
        Listener::bind(self.process, port)
    }

    /// Connects to a machine by its name, or to any ready replica by the name of the simulation.
    /// It waits while the link is cut. An unknown name fails the test.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::ConnectionRefused`] if nothing listens there, or no replica is ready.
    pub async fn dial(self, host: &str, port: u16) -> io::Result<Connection> {
        listener::connect(self.process, names::resolve(self.process, host, port)).await
    }

    /// Returns [`Self::dial`] as a connector for hyper and tonic.
    pub fn connector(self) -> HttpConnector {
        HttpConnector(self.process)
    }

    /// Begins an HTTP request. The host of the URL is a name as for [`Self::dial`].
    pub fn request(self, method: &str, url: impl AsRef<str>) -> HttpRequest {
        HttpRequest::new(self.connector(), method, url.as_ref())
    }

    /// Returns a future that completes when the platform asks the process to stop, as with
    /// `SIGTERM`. The process is killed 30 s later. Without this call, the signal ends it at once.
    pub fn shutdown(self) -> impl Future<Output = ()> + Send + 'static {
        let mut signal = machines::handle_signal(self.process);
        async move { _ = signal.wait_for(Option::is_some).await }
    }

    /// Returns whether all faults have ended and all replicas are ready again, except for a machine
    /// that is [missing](Self::missing). Clients must end within five minutes from then.
    pub fn faults_over(self) -> bool {
        nemesis::are_faults_over()
    }

    /// Returns the name of the machine that an [outage](super#outages) keeps away at present.
    pub fn missing(self) -> Option<String> {
        outage::missing().map(machines::name)
    }

    /// Returns a number that depends only on the seed, as those of `rand` do here.
    ///
    /// # Panics
    ///
    /// If the range is empty.
    #[track_caller]
    pub fn random(self, range: Range<u64>) -> u64 {
        assert!(!range.is_empty(), "the range {range:?} is empty");
        executor::with_process(self.process, |it| it.random.between(range.start, range.end - 1))
    }

    /// Records that an operation begins, for the [`Check`](super::Check) of this type of input.
    pub fn invoke(self, input: impl Debug + Send + 'static) -> Invocation {
        Invocation::begin(self.process, format!("{input:?}"), Box::new(input))
    }

    /// Adds a line to the timeline, for [`must_reach`](super::ServiceSim::must_reach).
    pub fn reached(self, condition: impl Into<String>) {
        if machines::is_running(self.process) {
            journal::log(self.process.machine, condition.into());
        }
    }

    /// Calls `work` with the one value of a type that all processes of this run share, and that
    /// survives crashes. It is for the notes of a test.
    ///
    /// # Panics
    ///
    /// If `work` asks for the same type.
    pub fn shared<T: Default + 'static, R>(self, work: impl FnOnce(&mut T) -> R) -> R {
        with_shared(work)
    }
}

/// Calls `work` with the value of its type that all processes share.
pub(crate) fn with_shared<T: Default + 'static, R>(work: impl FnOnce(&mut T) -> R) -> R {
    // A real crash runs no destructors, so those of an ended process must leave no trace.
    if !machines::is_running(executor::current()) {
        return work(&mut T::default());
    }
    on_run_thread(|| {
        let found = SHARED.with_borrow(|all| all.iter().find_map(|it| it.clone().downcast().ok()));
        let value: Rc<RefCell<T>> = found.unwrap_or_else(|| {
            let value = Rc::<RefCell<T>>::default();
            SHARED.with_borrow_mut(|all| all.push(value.clone()));
            value
        });
        work(&mut value.borrow_mut())
    })
}
