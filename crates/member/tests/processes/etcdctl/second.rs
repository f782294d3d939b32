//! The commands of etcd's v2 API.

use std::fs;

use super::side::Side;

/// Changes and reads the v2 store of a cluster of one.
pub(crate) fn keys(side: &mut Side) {
    begin(side);
    side.run_all(
        "set a 1
        get a
        -o extended get a
        -o json get a
        get none
        set --swap-with-value 1 a 2
        set --swap-with-value 1 a 3
        set --swap-with-index 1 a 3
        mk a 4
        mk b 4
        mk --in-order q 5
        mk --in-order q 6
        mkdir d
        mkdir d
        setdir d
        setdir e
        mkdir d/f
        set d/g 1
        set d/_h 1
        ls --sort
        ls --sort --recursive
        ls --sort --recursive -p
        ls none
        ls d/g
        update b 5
        update none 1
        updatedir --ttl 100 e
        updatedir none
        get d
        get --sort --quorum a
        watch --after-index 30 b
        watch --after-index 28 --recursive d
        watch --after-index 28 d/g
        rm --with-value x a
        rm --with-value 2 a
        rm a
        rm d
        rmdir d
        rm --dir d
        rmdir d/f
        rm --recursive d
        rmdir none
        rm --with-index 1 b
        set
        member list
        cluster-health",
    );
    watches(side);
    import(side);
}

fn watches(side: &mut Side) {
    let mut watch = side.start("watch --forever --recursive w", "");
    side.until_watched(1);
    side.run("set w/a 1");
    side.run("set w/b 2");
    watch.until("2\n");
    side.end(watch);
    // The server may still count the watcher that has just ended.
    side.until_watched(0);
    let mut watch = side.start("exec-watch --recursive w -- printenv ETCD_WATCH_KEY", "");
    side.until_watched(1);
    side.run("set w/c 3");
    watch.until("/w/c\n");
    side.end(watch);
}

/// Imports data that an etcd of the first versions has saved.
fn import(side: &mut Side) {
    let node = |path: &str, value: &str, children: &str| {
        let times = r#""CreatedIndex":1,"ModifiedIndex":1,"ExpireTime":"0001-01-01T00:00:00Z""#;
        format!(r#"{{"Path":"{path}",{times},"Value":"{value}","Children":{children}}}"#)
    };
    let file = node("/old/a", "1", "null");
    let folder = node("/old", "", &format!(r#"{{"a":{file}}}"#));
    let root = node("/", "", &format!(r#"{{"old":{folder}}}"#));
    let saved = format!(r#"{{"Root":{root},"CurrentIndex":1,"CurrentVersion":2}}"#);
    fs::write(side.cluster.folder.path().join("saved"), saved).expect("there is room");
    side.run_all(
        "import --snap saved
        ls --sort --recursive old
        get old/a
        import --snap none",
    );
}

/// Changes the members of a cluster of three.
pub(crate) fn members(side: &mut Side) {
    begin(side);
    side.run_all(
        "member list
        cluster-health",
    );
    side.run_when_healthy("member add new http://127.0.0.1:1");
    let members = side.quietly("member list");
    let added = members.lines().find(|line| line.contains("[unstarted]"));
    let id = added.and_then(|line| line.split(['[', ':']).next()).expect("it was added").to_owned();
    side.run_all(&format!(
        "member update {id} http://127.0.0.1:2
        member remove {id}
        member remove {id}
        member remove 1234
        member list",
    ));
}

/// Waits until both clusters are at the same index: an etcd first writes some data about itself.
fn begin(side: &mut Side) {
    side.is_second = true;
    loop {
        let text = side.quietly("-o extended set first x");
        let index = text.lines().find_map(|line| line.strip_prefix("Modified-Index: "));
        let index: u64 = index.and_then(|it| it.parse().ok()).expect("an answer has an index");
        assert!(index <= FIRST, "it stands at {index} already");
        if index == FIRST {
            break;
        }
    }
}

const FIRST: u64 = 20;
