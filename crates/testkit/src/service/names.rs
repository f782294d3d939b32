//! The names and addresses of machines, and the load balancer.

use std::cell::RefCell;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::executor::{self, ProcessId};
use super::listener::Listener;
use super::local::run_local;
use super::machines::{self, MachineKind};
use super::system::refusal::refuse;

#[derive(Default)]
pub(super) struct NameTable {
    /// The name of the load balancer.
    pub(super) service: String,
    /// Whether the replicas stand for etcd, so that the workers are the service.
    pub(super) has_etcd: bool,
}

/// Where a connection leads.
#[derive(Clone, Copy)]
pub(super) struct DialTarget {
    /// `None` if a load balancer has no ready machine.
    pub(super) machine: Option<usize>,
    pub(super) port: u16,
    pub(super) is_loopback: bool,
}

run_local! {
    pub(super) static NAMES: RefCell<NameTable>;
}

/// Returns an address in 10.0.0.0/8.
pub(super) fn ip_of(machine: usize) -> IpAddr {
    Ipv4Addr::from_bits((10 << 24) + machine as u32 + 1).into()
}

pub(super) fn machine_at(ip: IpAddr) -> Option<usize> {
    machines::select(|_| true).into_iter().find(|machine| ip_of(*machine) == ip)
}

/// Returns the kind of the machines that run the service.
pub(super) fn serving_kind() -> MachineKind {
    if has_etcd() { MachineKind::Worker } else { MachineKind::Replica }
}

pub(super) fn has_etcd() -> bool {
    NAMES.with_borrow(|names| names.has_etcd)
}

/// Returns the addresses of a name. An unknown name must fail the run, because a service that
/// retries would hide the mistake.
pub(super) fn look_up(host: &str) -> Result<Vec<IpAddr>, String> {
    let name = host.trim_end_matches('.').to_ascii_lowercase();
    if let Ok(ip) = name.trim_matches(['[', ']']).parse() {
        return Ok(vec![ip]);
    }
    let is_of_cluster = [".svc", ".svc.cluster.local"].iter().any(|end| name.ends_with(end));
    let first = name.split('.').next().filter(|_| is_of_cluster);
    [name.as_str()].into_iter().chain(first).find_map(records).ok_or_else(|| unknown(host))
}

fn records(name: &str) -> Option<Vec<IpAddr>> {
    Some(match (name, machines::find(name)) {
        ("localhost", _) => vec![Ipv4Addr::LOCALHOST.into()],
        _ if NAMES.with_borrow(|it| it.service.eq_ignore_ascii_case(name)) => vec![SERVICE_IP],
        (_, Some(machine)) => vec![ip_of(machine)],
        (ETCD, _) if has_etcd() => vec![ETCD_IP],
        ("replicas", _) => machines::wanted(serving_kind()).into_iter().map(ip_of).collect(),
        _ => return None,
    })
}

pub(super) fn route(from: ProcessId, to: SocketAddr) -> Result<DialTarget, String> {
    let port = to.port();
    let balance = |kind| draw(from, &machines::select(|it| it.kind == kind && it.is_ready()));
    let is_local = to.ip().is_loopback() || to.ip().is_unspecified();
    // The clients of etcd go there by default.
    let is_proxied = is_local && port == ETCD_PORT && has_etcd() && !Listener::is_bound(from, port);
    let machine = match to.ip() {
        SERVICE_IP => balance(serving_kind()),
        ip if ip == ETCD_IP || is_proxied => balance(MachineKind::Replica),
        _ if is_local => Some(from.machine),
        ip => {
            let name = ip.to_string();
            Some(machines::find(&name).or_else(|| machine_at(ip)).ok_or_else(|| unknown(&name))?)
        }
    };
    Ok(DialTarget { machine, port, is_loopback: is_local && !is_proxied })
}

/// Looks a name up and routes to it, or fails the run.
pub(super) fn resolve(from: ProcessId, host: &str, port: u16) -> DialTarget {
    let ip = look_up(host).map(|ips| ips.first().copied().unwrap_or(SERVICE_IP));
    ip.and_then(|ip| route(from, (ip, port).into())).unwrap_or_else(|action| {
        refuse(&action);
        DialTarget { machine: None, port, is_loopback: false }
    })
}

pub(super) fn draw(from: ProcessId, machines: &[usize]) -> Option<usize> {
    let index = executor::with_process(from, |it| it.random.index(machines.len().max(1)));
    machines.get(index).copied()
}

fn unknown(host: &str) -> String {
    let service = NAMES.with_borrow(|names| names.service.clone());
    let names = Vec::from_iter(machines::select(|_| true).into_iter().map(machines::name));
    format!("calls {host:?}; there are {service}, {}. Add a mock with `server`", names.join(", "))
}

pub(super) const ETCD: &str = "etcd";
pub(super) const ETCD_PORT: u16 = 2379;

const SERVICE_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 96, 0, 1));
const ETCD_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 96, 0, 2));
