//! Tests with clusters of `member` processes on this machine and clients of etcd.

mod alone;
mod certificates;
mod clocks;
mod cluster;
mod configurations;
mod descriptors;
mod discovery;
mod etcdctl;
mod failed_disk;
mod faults;
mod flags;
mod forcing;
mod full_disk;
mod home_made;
mod kills;
mod lines;
mod links;
mod load;
mod manual;
mod moves;
#[path = "../../../../tests/common/ports.rs"]
mod ports;
mod promises;
mod readiness;
mod replicas;
mod rolling;
mod security;
mod strangers;
mod wildcards;
