//! Tests of members on real disks, using only the public API.

#[path = "../common/ports.rs"]
mod ports;

mod cluster {
    mod closing;
    mod damage;
    mod failure;
    mod forks;
    mod full_disk;
    mod golden;
    mod group;
    mod members;
    mod memory;
    mod networks;
    mod new_addresses;
    mod opening;
    mod own_port;
    mod rate_layer;
    mod replicas;
    mod rivals;
    mod serving;
    mod snapshots;
    mod space;
    mod survival;
    mod test_clock;
    mod two_worlds;
    mod workers;
}
