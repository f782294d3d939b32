//! The members of the golden folders.

use std::fs;
use std::path::Path;

use quorate::hub::Hub;
use quorate::{Cluster, Config};

pub(crate) fn one_member(folder: &Path) -> Vec<Config> {
    vec![Config::new(folder).named("golden").ignore_downtime()]
}

pub(crate) fn three_members(folder: &Path) -> Vec<Config> {
    let hub = Hub::new();
    let config = |name: &str| {
        let cluster = Cluster::of_names("golden", ["a", "b", "c"]);
        let config = Config::new(folder.join(name)).named(name).cluster(cluster).in_process(&hub);
        let config = config.ignore_downtime();
        config.client_urls([format!("http://{name}.example:2379")])
    };
    ["a", "b", "c"].map(config).into()
}

pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a new folder");
    for entry in fs::read_dir(from).expect("a readable folder") {
        let entry = entry.expect("a readable entry");
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("a readable file");
        }
    }
}
