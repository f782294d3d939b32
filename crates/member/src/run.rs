//! Runs the member, from its opening to its shutdown.

use std::io;
use std::sync::mpsc::{self, Sender};
use std::thread;

use quorate::discovery::Discovery;
use quorate::error::StopCause;
use quorate::{Node, descriptors};
use quorate_gateway::Gateway;
use sd_notify::NotifyState;
use tracing::{info, warn};

use crate::clients::ClientFlags;
use crate::failure::ExitError;
use crate::given::FlagValues;
use crate::settings::Settings;
use crate::{forcing, log, replicas, signals};

/// An event that ends a running member.
pub(crate) enum StopEvent {
    Signal(i32),
    Stopped(StopCause),
}

/// Runs the member until a signal arrives or it stops by itself.
pub(crate) fn run(given: &FlagValues) -> Result<(), ExitError> {
    log::begin(given)?;
    // Like programs in Go: clients and stores need more open files than the usual limit permits.
    if let Err(error) = descriptors::raise_limit() {
        warn!(%error, "cannot raise the limit of open files");
    }
    signals::survive_file_size_limit().map_err(system("cannot handle signals"))?;
    let settings = Settings::read(given)?;
    let clients = ClientFlags::read(given, &settings)?;
    given.warnings.iter().for_each(|warning| warn!("{warning}"));
    let (sender, events) = mpsc::channel();
    // Installed before the member opens, so that no signal is lost during that time.
    let discovery = settings.discovery.clone();
    let interrupt = move || discovery.iter().for_each(Discovery::cancel);
    signals::notify(sender.clone(), interrupt).map_err(system("cannot wait for signals"))?;
    if let Some(replicas) = &settings.replicas {
        return replicas::run(&settings.config, replicas, &clients, &events);
    }
    if let Some(force) = &settings.force
        && let Some(plan) = force.plan()?
    {
        // A signal arrived while the other members were contacted.
        if events.try_recv().is_ok() {
            return Ok(());
        }
        forcing::carry_out(plan)?;
    }
    let node = match settings.open() {
        Ok(node) => node,
        // A signal interrupted the discovery.
        Err(_) if events.try_recv().is_ok() => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    info!(member = %node.member_id(), cluster = %node.cluster_id(), "the member is running");
    let gateway = clients.serve(Gateway::builder(&node))?;
    watch(&node, sender).map_err(system("cannot start a thread"))?;
    let event = events.recv().expect("the threads that send live as long as the member");
    // This notifies the service manager of the process, if there is one.
    let _result = sd_notify::notify(&[NotifyState::Stopping]);
    match event {
        StopEvent::Stopped(cause) => Err(ExitError::Stopped(cause)),
        StopEvent::Signal(signal) => {
            gateway.close();
            info!(signal, "closing the member; another signal ends it at once");
            node.close().wait().map_err(ExitError::Close)
        }
    }
}

/// Waits for the end of the member, and notifies the service manager when it is ready.
fn watch(node: &Node, sender: Sender<StopEvent>) -> io::Result<()> {
    let stopped = node.on_stop();
    thread::Builder::new().name("stop".to_owned()).spawn(move || {
        if let Ok(cause) = stopped.wait() {
            // The receiver is gone once a signal has arrived.
            let _sent = sender.send(StopEvent::Stopped(cause));
        }
    })?;
    let ready = node.on_ready();
    thread::Builder::new().name("ready".to_owned()).spawn(move || {
        // On an error the member has stopped, which the other thread reports.
        if ready.wait().is_ok() {
            info!("the member is ready");
            let _result = sd_notify::notify(&[NotifyState::Ready]);
        }
    })?;
    Ok(())
}

fn system(what: &str) -> impl FnOnce(io::Error) -> ExitError {
    let what = what.to_owned();
    |source| ExitError::System { what, source }
}
