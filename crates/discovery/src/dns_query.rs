//! DNS queries for SRV records, which the operating system's resolver functions do not support.

use std::net::SocketAddr;

use hickory_resolver::config::{NameServerConfig, ResolveHosts, ResolverConfig, ResolverOpts};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::{Name, RData};
use hickory_resolver::{Resolver, system_conf};

/// The host and port of a service in a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SrvTarget {
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// Queries `servers`, or those in the machine's configuration, for the records of `service`.
/// Returns an empty list if there are none. It blocks, and starts no thread.
pub(crate) fn look_up(service: &str, servers: &[SocketAddr]) -> Result<Vec<SrvTarget>, NetError> {
    let name = Name::from_str_relaxed(service)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let found = match runtime.block_on(resolver(servers)?.srv_lookup(name)) {
        Err(error) if error.is_no_records_found() => return Ok(Vec::new()),
        found => found?,
    };
    let targets = found.answers().iter().filter_map(|record| {
        let RData::SRV(srv) = &record.data else { return None };
        let host = srv.target.to_ascii().trim_end_matches('.').to_owned();
        Some(SrvTarget { host, port: srv.port })
    });
    Ok(targets.take(TARGETS_MAX).collect())
}

/// Creates a resolver for one query, so that no record comes from a cache.
fn resolver(servers: &[SocketAddr]) -> Result<Resolver<TokioRuntimeProvider>, NetError> {
    let (mut config, mut options) = if servers.is_empty() {
        system_conf::read_system_conf()?
    } else {
        let servers = servers.iter().map(name_server).collect();
        (ResolverConfig::from_name_servers(servers), ResolverOpts::default())
    };
    // Two servers are queried at once. A public one may deny a name before a private one responds.
    for server in &mut config.name_servers {
        server.trust_negative_responses = false;
    }
    options.use_hosts_file = ResolveHosts::Never;
    Resolver::builder_with_config(config, TokioRuntimeProvider::default())
        .with_options(options)
        .build()
}

fn name_server(address: &SocketAddr) -> NameServerConfig {
    let mut server = NameServerConfig::udp_and_tcp(address.ip());
    for connection in &mut server.connections {
        connection.port = address.port();
    }
    server
}

/// More than any cluster has members; limits the number of hosts that are resolved.
const TARGETS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::thread;
    use std::time::Duration;

    use hickory_resolver::proto::op::{Message, ResponseCode};
    use hickory_resolver::proto::rr::Record;
    use hickory_resolver::proto::rr::rdata::SRV;

    use super::*;

    const SERVICE: &str = "_etcd-server._tcp.my_zone.example.org";

    /// Starts a name server that has a record for `host`, or else knows no name.
    fn server(host: Option<&'static str>, delay: Duration) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        thread::spawn(move || {
            let mut query = [0; 1024];
            while let Ok((size, caller)) = socket.recv_from(&mut query) {
                let mut response = Message::from_vec(&query[..size]).unwrap().into_response();
                if let Some(host) = host {
                    let srv = RData::SRV(SRV::new(0, 0, 2380, Name::from_ascii(host).unwrap()));
                    let name = response.queries[0].name().clone();
                    response.add_answer(Record::from_rdata(name, 1, srv));
                } else {
                    response.metadata.response_code = ResponseCode::NXDomain;
                }
                thread::sleep(delay);
                socket.send_to(&response.to_vec().unwrap(), caller).unwrap();
            }
        });
        address
    }

    /// The ids of members derive from that text.
    #[test]
    fn hosts_keep_their_spelling() {
        let server = server(Some("Node_1.xn--bcher-kva.example."), Duration::ZERO);
        let expected = SrvTarget { host: "Node_1.xn--bcher-kva.example".to_owned(), port: 2380 };
        assert_eq!(look_up(SERVICE, &[server]).unwrap(), [expected]);
    }

    #[test]
    fn an_unknown_name_has_no_records() {
        assert_eq!(look_up(SERVICE, &[server(None, Duration::ZERO)]).unwrap(), []);
    }

    #[test]
    fn servers_that_are_silent_or_lack_the_name_hide_no_records() {
        let knowing = server(Some("a.example.org."), Duration::from_millis(100));
        let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
        for other in [silent.local_addr().unwrap(), server(None, Duration::ZERO)] {
            assert_eq!(look_up(SERVICE, &[other, knowing]).unwrap().len(), 1);
        }
    }
}
