//! The commands that run at both clusters.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use super::side::Side;

/// All scripts for one member that support several output formats.
pub(crate) const IN_EACH_FORM: [fn(&mut Side); 7] =
    [keys, transactions, watches, leases, locks, elections, errors];

/// Sets, reads and deletes keys, with every flag.
fn keys(side: &mut Side) {
    side.run_all(
        "put color red
        put color blue --prev-kv
        put color --ignore-value --prev-kv
        put color green --ignore-lease
        put none --ignore-value
        put color blue --ignore-value
        put '' empty
        put coat '' --hex
        put cold 5
        put dim 4
        put even 3",
    );
    side.run_with("put read", "from a pipe");
    side.run_all(
        "get color
        get none
        get color --hex
        get color --print-value-only
        get color --keys-only
        get color --count-only
        get color --consistency=s
        get color --rev=2
        get co d
        get d co
        get co --prefix
        get '' --prefix --keys-only
        get cold --from-key --keys-only
        get '' --from-key --limit=2
        get co --prefix --limit=3 --order=DESCEND
        get co --prefix --count-only
        get co --prefix --count-only --limit=1
        get c --prefix --sort-by=CREATE --order=DESCEND --keys-only
        get c --prefix --sort-by=KEY --order=ASCEND --keys-only
        get c --prefix --sort-by=MODIFY --keys-only
        get c --prefix --sort-by=VALUE --limit=2
        get c --prefix --sort-by=VERSION --order=DESCEND --limit=1
        get c --prefix --sort-by=SIZE
        get c --from-key --prefix
        get c --consistency=x
        del none
        del color --prev-kv
        del co d --prev-kv
        del d --prefix
        put f 6
        del '' --from-key --prev-kv
        put f 7
        del '' --prefix
        get '' --prefix",
    );
}

fn transactions(side: &mut Side) {
    side.run("put a 1");
    for text in [
        "value(\"a\") = \"1\"\n\nput a 2\nget a\ndel b\n\nget b\n\n",
        "value(\"a\") != \"2\"\nmod(\"a\") > \"0\"\n\nget a\n\nput b 1\nget a --prefix\n\n",
        "create(\"a\") = \"0\"\n\n\ndel a --prefix --prev-kv\nget a --prefix\n\n",
        "version(\"a\") < \"1\"\nlease(\"a\") = \"0\"\n\nput a \"two words\"\nput b 2\n\n\n",
        "\n\n\n",
        "\nput a 1\nput a 2\n\n\n",
        "\nput a 1\ndel a --prefix\n\n\n",
        "\nput a 1 --lease=1234\n\n\n",
        "\nput c 1\nget c --rev=99999\n\n\n",
        "value(\"a\") ~ \"1\"\n\n\n\n",
    ] {
        side.run_with("txn", text);
        side.run_with("txn -i", text);
    }
    let many: String = (0..129).map(|number| format!("put many/{number} x\n")).collect();
    side.run_with("txn", &format!("\n{many}\n\n"));
    side.run("get '' --prefix");
}

fn watches(side: &mut Side) {
    side.run("put w/a 0");
    let begin = revision(side);
    side.run_all(
        "put w/a 1
        put w/b 2
        put w/a 3
        del w/a
        put w/z last",
    );
    for watch in ["w/ --prefix", "w/ --prefix --prev-kv", "w/a w/zz", "w/z"] {
        side.run_until(&format!("watch {watch} --rev={begin}"), "", "last");
    }
    side.run_until(&format!("watch w/ --prefix --rev={begin} -- env"), "", "VALUE=\"last\"");
    let watch = format!("watch w/a\nwatch --rev={begin} w/ --prefix\n");
    side.run_until("watch -i", &watch, "last");
    side.run_until("watch -i", "watch w/a\nprogress\n", "progress");
    side.run_until("watch -i", "neither\n", "neither");
    side.run("watch");
    side.run_all("del w/ --prefix");
}

fn leases(side: &mut Side) {
    revoke_all(side);
    let lease = grant(side, "500");
    side.run_all(&format!(
        "put l/b 1 --lease={lease}
        put l/a 2 --lease={lease}
        put l/b 3 --ignore-lease
        get l/ --prefix
        lease timetolive {lease}
        del l/a
        lease timetolive {lease} --keys
        lease keep-alive --once {lease}
        lease list",
    ));
    side.run_until(&format!("lease keep-alive {lease}"), "", "500");
    side.run_all(&format!(
        "put l/c 1 --lease=1234
        lease revoke {lease}
        lease revoke {lease}
        lease timetolive {lease}
        lease timetolive {lease} --keys
        lease keep-alive --once {lease}
        lease keep-alive {lease}
        lease grant 0
        lease grant 9000000001
        lease grant many
        lease revoke none
        get l/ --prefix",
    ));
    revoke_all(side);
    side.run("lease list");
}

fn revoke_all(side: &mut Side) {
    for lease in leases_left(side) {
        side.quietly(&format!("lease revoke {lease}"));
    }
}

fn locks(side: &mut Side) {
    side.run("lock name echo inside");
    side.run("lock name --ttl=20 false");
    let mut first = side.start("lock name", "");
    first.until("name/");
    let mut second = side.start("lock name", "");
    side.until_prints("get name/ --prefix -w fields", |text| text.contains("\"Count\" : 2"));
    side.end(first);
    second.until("name/");
    side.end(second);
    side.run("get name/ --prefix");
}

fn elections(side: &mut Side) {
    let mut first = side.start("elect name first", "");
    first.until("name/");
    let mut observer = side.start("elect --listen name", "");
    observer.until("name/");
    let mut second = side.start("elect name second", "");
    side.until_prints("get name/ --prefix -w fields", |text| text.contains("\"Count\" : 2"));
    side.end(first);
    second.until("name/");
    observer.until("second");
    side.end(second);
    side.end(observer);
    side.run("elect name");
    side.run("get name/ --prefix");
}

fn errors(side: &mut Side) {
    side.run("put e 1");
    let revision = revision(side);
    side.run_all(&format!(
        "put e 2
        get e --rev={revision}
        compaction {revision}
        get e --rev={revision}
        compaction {revision}
        put e 3
        compaction {} --physical
        get e --rev={revision}
        watch e --rev={revision}
        get e --rev=99999
        compaction 99999
        compaction -1
        compaction none",
        revision + 1,
    ));
    for size in [1_500_000, 1_600_000, 2_200_000] {
        side.run_with("put large", &"x".repeat(size));
    }
    side.run("del '' --prefix");
}

/// Runs maintenance commands at the only member of a cluster.
pub(crate) fn maintenance(side: &mut Side) {
    side.run_all(
        "put a 1
        endpoint status
        endpoint status --cluster
        endpoint health
        endpoint health --cluster
        endpoint hashkv
        endpoint hashkv --cluster
        endpoint hashkv --rev=1
        endpoint hashkv --rev=99999
        member list
        defrag
        defrag --cluster
        move-leader 1234
        move-leader
        member remove 1234
        member promote 1234
        member update 1234 --peer-urls=http://127.0.0.1:1
        member update 1234
        member add
        member add new
        member add new --peer-urls=127.0.0.1:1
        alarm list
        alarm disarm
        snapshot save snapshot
        snapshot status snapshot",
    );
    let id = side.names.id_of("<m0>");
    side.run(&format!("member promote {id}"));
    side.run(&format!("move-leader {id}"));
    raise_no_space(side);
    side.run_all(
        "alarm list
        endpoint status
        endpoint health
        put a 2
        get a
        lease grant 100
        del a
        alarm disarm
        alarm list
        put a 2",
    );
}

/// Changes the members of a cluster of three.
pub(crate) fn members(side: &mut Side) {
    let [first, second] = ["<m0>", "<m1>"].map(|name| side.names.id_of(name));
    side.quietly(&format!("move-leader {first}"));
    side.run_all(&format!(
        "put a 1
        move-leader {second}
        member list
        endpoint status
        endpoint status --cluster
        endpoint health --cluster
        endpoint hashkv --cluster
        defrag --cluster",
    ));
    side.run_when_healthy("member add new --peer-urls=http://127.0.0.1:1");
    let new = added(side).expect("it was added");
    side.run_all(&format!(
        "member update {new} --peer-urls=http://127.0.0.1:2
        member promote {new}
        member remove {new}
        member remove {new}",
    ));
    let taken = side.cluster.members[1].peer_url.clone();
    side.run_when_healthy(&format!("member add other --peer-urls={taken}"));
    side.run_when_healthy("member add new --learner --peer-urls=http://127.0.0.1:3");
    let new = added(side).expect("it was added");
    side.run_all(&format!(
        "member list
        member promote {new}
        member add other --learner --peer-urls=http://127.0.0.1:4",
    ));
    while let Some(added) = added(side) {
        side.quietly(&format!("member remove {added}"));
    }
    side.run("member list");
}

/// Returns the id of a member that has not started yet.
fn added(side: &mut Side) -> Option<String> {
    let members = side.quietly("member list -w simple");
    let added = members.lines().find(|line| line.contains(", unstarted, "))?;
    added.split(',').next().map(str::to_owned)
}

/// Raises the alarm of a member with a full disk.
fn raise_no_space(side: &Side) {
    let address = side.cluster.members[0].client_url.trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).expect("it listens");
    let body = r#"{"action":"ACTIVATE","memberID":"1","alarm":"NOSPACE"}"#;
    let head = "POST /v3/maintenance/alarm HTTP/1.1\r\nHost: any\r\nConnection: close";
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).expect("it reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("it is text");
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

fn revision(side: &mut Side) -> i64 {
    let text = side.quietly("get none -w fields");
    let revision = text.lines().find_map(|line| line.strip_prefix("\"Revision\" : "));
    revision.and_then(|revision| revision.parse().ok()).expect("an answer has a revision")
}

fn grant(side: &mut Side, seconds: &str) -> String {
    side.run(&format!("lease grant {seconds}"));
    leases_left(side).pop().expect("it was made")
}

fn leases_left(side: &mut Side) -> Vec<String> {
    let text = side.quietly("lease list -w simple");
    text.lines().skip(1).map(str::to_owned).collect()
}
