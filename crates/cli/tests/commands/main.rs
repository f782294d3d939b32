//! Runs the program `quorate`, alone and with every etcd of this machine.

mod backups;
mod deliveries;
mod direct;
mod dumping;
mod environment;
mod following;
mod importing;
mod inspecting;
mod jobs;
mod keys;
mod ownership;
#[path = "../../../../tests/common/ports.rs"]
mod ports;
mod program;
mod remedies;
mod round_trips;
mod running;
mod servers;
mod service;
