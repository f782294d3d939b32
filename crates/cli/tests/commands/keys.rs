//! `get`, `put`, `delete`, `list` and `watch`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;
use std::time::Duration;

use quorate::api::AlarmType;
use serde_json::json;

use crate::program::{WORKS, assert_contains};
use crate::service::Service;

#[test]
fn a_value_is_stored_read_at_two_revisions_and_deleted() {
    let service = Service::new();
    let (site, access) = (&service.site, service.access());
    let first = site.json(&format!("put {access} stock -5 --if-revision 0"))["revision"].clone();
    site.refuses(&format!("put {access} stock 9 --if-revision 0"), 1, &["nothing was stored"]);
    site.text(&format!("put {access} stock 7 --if-revision {first}"));
    site.refuses(&format!("put {access} stock -"), 1, &["standard input is empty"]);
    assert_eq!(site.text(&format!("get {access} stock")), "7");
    assert_eq!(site.text(&format!("get {access} stock --at {first}")), "-5");
    assert_eq!(site.json(&format!("get {access} stock"))["version"], 2);
    assert_eq!(site.json(&format!("delete {access} stock"))["deleted"], 1);
    site.refuses(&format!("get {access} stock"), 1, &["no key \"stock\"", "quorate history"]);
    site.refuses(&format!("delete {access} stock"), 1, &["--prefix"]);
    site.refuses(&format!("get {access} stock --at 9999"), 1, &["revision"]);
}

#[test]
fn a_put_keeps_the_expiry_and_an_undo_names_its_wider_prefix() {
    let service = Service::new();
    let (site, access, client) = (&service.site, service.access(), service.client());
    let hour = Duration::from_hours(1);
    client.put_with_ttl("codes/1", "4711", hour).wait().expect(WORKS);
    let lease = client.lease(hour).wait().expect(WORKS);
    client.put_with(quorate::put("codes/12", "").lease(&lease)).wait().expect(WORKS);
    assert_contains(&site.text(&format!("put {access} codes/1 4712")), &["3600 s", "--permanent"]);
    assert_contains(&site.text(&format!("put {access} codes/12 4712")), &["lease", "goes on"]);
    let ended = site.json(&format!("put {access} codes/1 4713 --permanent"));
    assert_eq!(ended["kept_expiry"], json!(null));

    let undo = format!("undo {access} codes/1 --revisions {} --yes", ended["revision"]);
    site.refuses(&undo, 2, &["--exact", "--partial"]);
    assert_eq!(site.json(&format!("{undo} --partial"))["put"], 1);
    assert_contains(&site.text(&format!("put {access} codes/1 4714")), &["3600 s"]);
}

#[test]
fn any_bytes_pass_through_pipes_and_stay_text_in_a_list() {
    let service = Service::new();
    let (site, access) = (&service.site, service.access());
    let value = b"\x1b]0;title\x07\xff\n\t\xe2\x80\xae";
    let mut command = site.quorate(&format!("put {access} k\x1b[2J -"));
    let mut put = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect(WORKS);
    put.stdin.take().expect(WORKS).write_all(value).expect(WORKS);
    assert!(put.wait().expect(WORKS).success());
    let read = site.quorate(&format!("get {access} k\x1b[2J")).output().expect(WORKS);
    assert_eq!(read.stdout, value);

    service.client().put("k\u{9b}", "\"\u{202e}\u{7f}\"").wait().expect(WORKS);
    for command in ["list", "dump", "--json list"] {
        let text = site.text(&format!("{command} {access} k"));
        let is_plain = |letter: char| letter.is_ascii_graphic() || " \t\n".contains(letter);
        assert!(text.chars().all(is_plain), "{command}: {text:?}");
    }
    assert_eq!(site.json(&format!("dump {access} k"))["value"], "\u{202e}\u{7f}");
    site.refuses(&format!("get {access} \x1b[1m"), 1, &["\\x1b[1m"]);
}

#[test]
fn a_deletion_of_a_prefix_shows_its_plan_and_works_in_a_full_store() {
    let service = Service::new();
    let (site, access, client) = (&service.site, service.access(), service.client());
    for (key, size) in [("shop/a/1", 1), ("shop/logs/1", 900), ("shop/logs/2", 900), ("shops", 1)] {
        client.put(key, "v".repeat(size)).wait().expect(WORKS);
    }
    let delete = format!("delete {access} --prefix shop/");
    assert_contains(&site.text(&delete), &["shop/logs/", "Nothing was changed", "--yes"]);
    let plan = site.json(&delete);
    let largest = json!({ "start": "shop/logs/", "keys": 2, "size": 1822 });
    assert_eq!((&plan["keys"], &plan["largest"][0]), (&json!(3), &largest));

    let member = service.replicas[0].operator().expect("it has the data");
    member.raise_alarm(member.member_id(), AlarmType::NoSpace).wait().expect(WORKS);
    assert_eq!(site.json(&format!("{delete} --yes"))["deleted"], 3);
    assert_eq!(site.json(&format!("list {access} shop"))["key"], "shops");

    let empty = site.quorate(&format!("delete {access} --prefix --yes")).arg("").output();
    assert_eq!(empty.expect(WORKS).status.code(), Some(2), "an unset variable selects nothing");
}

#[test]
fn a_list_has_a_limit_and_the_start_of_large_values() {
    let service = Service::new();
    let (site, access) = (&service.site, service.access());
    for key in ["a", "b", "c"] {
        service.client().put(key, "é".repeat(5_000)).wait().expect(WORKS);
    }
    let text = site.text(&format!("list {access} --limit 2"));
    assert!(text.lines().count() == 3 && text.ends_with("é…\n") && text.len() < 600, "{text}");
    assert_eq!(site.json(&format!("list {access}"))["value"], "é".repeat(5_000));
}

#[test]
fn a_watch_prints_earlier_and_new_changes_as_they_come() {
    let service = Service::new();
    let client = service.client();
    let start = client.put("other", "").wait().expect(WORKS).header.revision;
    client.put("shop/a", "1").wait().expect(WORKS);
    let line = format!("watch {} shop/ --after {start}", service.access());
    let mut watch = service.site.quorate(&line).stdout(Stdio::piped()).spawn().expect(WORKS);
    let mut lines = BufReader::new(watch.stdout.take().expect(WORKS)).lines().skip(1);
    let mut next = || lines.next().expect("it goes on").expect(WORKS);
    let first = next();
    client.put("other", "").wait().expect(WORKS);
    client.delete("shop/a").wait().expect(WORKS);
    let second = next();
    watch.kill().and_then(|()| watch.wait()).expect(WORKS);
    assert_eq!(first, format!("{}\tput\tshop/a\t1", start + 1));
    assert_eq!(second, format!("{}\tdelete\tshop/a\t", start + 3));
}
