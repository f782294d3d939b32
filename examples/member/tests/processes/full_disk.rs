//! Test of a member with a full disk.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Command;

use crate::alone::is_alone;
use crate::cluster::{Cluster, put, text};
use crate::load::under_load;

#[test]
fn others_work_without_a_member_whose_disk_is_full() {
    if !is_alone("full_disk::others_work_without_a_member_whose_disk_is_full") {
        return;
    }
    let flags = ["--heartbeat-interval=50", "--election-timeout=500", "--snapshot-count=100"];
    let mut cluster = Cluster::new(3, "http", &flags);
    let disk = cluster.data(0);
    fs::create_dir(&disk).expect("it is new");
    let mount = Command::new("mount")
        .args(["-t", "tmpfs", "-o", "size=96m", "disk"])
        .arg(&disk)
        .status()
        .expect("there is a program `mount`");
    assert!(mount.success());
    cluster.start_all();
    (0..3).for_each(|place| cluster.until_served(place));
    under_load(&mut cluster, |cluster, load| {
        load.goes_on();
        let ballast = disk.join("ballast");
        let mut file = File::create(&ballast).expect("there is room");
        for size in [1 << 20, 1 << 12] {
            while file.write_all(&vec![1; size]).is_ok() {}
        }
        // The log has preallocated space, which must be used up first.
        let mut client = cluster.client(1);
        let large = "large".repeat(100_000);
        for _ in 0..LARGE_MAX {
            if cluster.metric(0, "etcd_server_has_leader").is_none() {
                break;
            }
            put(&mut client, "large", &large);
        }
        assert_eq!(cluster.wait(0), Some(6), "{}", text(&cluster.log(0)));
        let said = text(&cluster.log(0));
        assert!(said.contains("No space left on device"), "{said}");
        load.goes_on();
        fs::remove_file(ballast).expect("it is there");
        cluster.start(0);
        cluster.until_served(0);
    });
}

/// Number of large values: together larger than the disk.
const LARGE_MAX: usize = 250;
