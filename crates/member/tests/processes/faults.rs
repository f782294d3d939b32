//! Tests with slow, broken and silent networks.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::lines::Fault;
use crate::load::{outlive, rounds, under_load};

/// The fault of one member's connections.
#[derive(Clone, Copy, Debug)]
struct ActorError {
    fault: Fault,
    /// Whether it affects incoming data.
    hearing: bool,
    /// Whether it affects outgoing data.
    speaking: bool,
}

const fn both_ways(fault: Fault) -> ActorError {
    ActorError { fault, hearing: true, speaking: true }
}

/// Injects each of these faults, first at a leader, then at another member, and so on.
fn suffer(scheme: &str, flags: &[&str], troubles: &[ActorError]) {
    let flags = [&["--heartbeat-interval=50", "--election-timeout=500"], flags].concat();
    let mut cluster = Cluster::new(3, scheme, &flags).through_lines();
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_served(slot));
    under_load(&mut cluster, |cluster, _| {
        for round in 0..rounds(troubles.len()) {
            let ActorError { fault, hearing, speaking } = troubles[round % troubles.len()];
            let one = (cluster.leader() + round / troubles.len()) % 3;
            let others = [(one + 1) % 3, (one + 2) % 3];
            let lines = cluster.lines();
            if hearing {
                lines.spoil(fault, &others, &[one]);
            }
            if speaking {
                lines.spoil(fault, &[one], &others);
            }
            let what = format!("{fault:?}, hearing {hearing}, speaking {speaking}");
            outlive(round, &what, cluster, &others, || lines.mend());
        }
    });
}

#[test]
fn a_quorum_works_with_bad_connections() {
    let cut = Fault::Cut;
    let troubles = [
        both_ways(Fault::Late(Duration::from_millis(20))),
        both_ways(Fault::Dropped),
        both_ways(cut),
        ActorError { fault: cut, hearing: true, speaking: false },
        ActorError { fault: cut, hearing: false, speaking: true },
        both_ways(Fault::Garbled),
        both_ways(Fault::Dripping),
    ];
    suffer("http", &[], &troubles);
}

#[test]
fn a_quorum_works_with_bad_encrypted_connections() {
    let secret = "--initial-cluster-token=d41d8cd98f00b204e9800998ecf8427e";
    let faults = [Fault::Garbled, Fault::Dripping, Fault::Cut, Fault::Dropped];
    suffer("https", &["--peer-auto-tls", secret], &faults.map(both_ways));
}
