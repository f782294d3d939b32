//! Data move from etcd to Quorate and back, and stay the same.

use quorate::api::{AlarmAction, AlarmRequest, AlarmType};
use quorate_kv_api::{PutRequest, TxnRequest};

use crate::program::assert_contains;
use crate::servers::{Client, TestServer, with_each_etcd};

#[test]
fn a_round_trip_keeps_revisions_hashes_leases_and_users() {
    with_each_etcd(|tools, site| {
        let etcd = tools.start(site, "first", &[]);
        let mut client = Client::new(etcd.url());
        client.write(0);
        let middle = client.write(1);
        client.compact(middle);
        let original = client.content();
        tools.add_users(site, etcd.url());
        tools.etcdctl(site, etcd.url(), "--user=root:root snapshot save from-etcd");
        drop(etcd);

        assert_eq!(site.json("verify from-etcd")["revision"], original.revision);
        assert_eq!(site.json("inspect from-etcd hash")["hash"], original.hash);
        assert_eq!(site.json("inspect from-etcd")["members"][0]["name"], "peer");
        assert_eq!(site.json("import from-etcd data")["revision"], original.revision);
        let member = TestServer::open(site, "data");
        assert_eq!(tools.content_behind_users(site, member.url(), "first"), original);
        tools.etcdctl(site, member.url(), "--user=root:root auth disable");
        let mut client = Client::new(member.url());
        let middle = client.write(2);
        // This revision is a deletion, which stays for watches.
        client.compact(middle - 1);
        let changed = client.content();
        tools.etcdctl(site, member.url(), "auth enable");
        tools.etcdctl(site, member.url(), "--user=root:root snapshot save saved");
        site.text(&format!("export {} downloaded --user root:root", member.url()));
        member.close();
        site.text("export data exported");

        for file in ["saved", "downloaded", "exported"] {
            let status = tools.etcdutl(site, &format!("snapshot status {file} -w json"));
            assert_contains(&status, &[&format!("\"revision\":{}", changed.revision)]);
            tools.etcdutl(site, &format!("snapshot restore {file} --data-dir etcd-{file}"));
            let etcd = tools.start(site, &format!("etcd-{file}"), &[]);
            assert_eq!(tools.content_behind_users(site, etcd.url(), "first"), changed, "{file}");
        }
    });
}

#[test]
fn etcd_can_rebuild_the_btrees_of_an_export() {
    with_each_etcd(|tools, site| {
        let member = TestServer::open(site, "data");
        // These fill more leaves than two branches have.
        for group in 0..10 {
            let put = |number| PutRequest::new(format!("{number}"), vec![group; 3_700]).into();
            let txn = TxnRequest { success: (0..25).map(put).collect(), ..TxnRequest::default() };
            member.node.txn_with(txn).wait().unwrap();
        }
        member.node.v2().set("/only/in/v2", "kept").wait().unwrap();
        tools.etcdctl(site, member.url(), "snapshot save saved");
        tools.etcdutl(site, "snapshot restore saved --data-dir etcd");
        let etcd = tools.start(site, "etcd", &[]);
        let [ours, theirs] = [member.url(), etcd.url()].map(|url| {
            let mut client = Client::new(url);
            let middle = client.write(0);
            client.compact(middle);
            client.content()
        });
        assert_eq!(ours, theirs);
        // The status checks the structure of all trees.
        tools.etcdctl(site, etcd.url(), "snapshot save again");
        tools.etcdutl(site, "snapshot status again");
        site.text("import again back");
        let back = TestServer::open(site, "back");
        assert_eq!(Client::new(back.url()).content(), ours);
        let node = back.node.v2().get("/only/in/v2").wait().unwrap();
        assert!(format!("{node:?}").contains("kept"), "{node:?}");
    });
}

#[test]
fn alarms_survive_an_import_but_not_a_restore() {
    with_each_etcd(|tools, site| {
        let member = TestServer::open(site, "data");
        let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::NoSpace.into());
        member.node.alarm_with(AlarmRequest { action, member_id: 7, alarm }).wait().unwrap();
        site.text(&format!("export {} saved", member.url()));
        tools.etcdutl(site, "snapshot restore saved --data-dir etcd");
        let etcd = tools.start(site, "etcd", &[]);
        assert_contains(&site.text(&format!("import {} imported", etcd.url())), &["alarm disarm"]);
        site.text("restore saved restored");
        let [imported, restored] = ["imported", "restored"].map(|it| TestServer::open(site, it));
        let alarms = |url| tools.etcdctl(site, url, "alarm list");
        assert_contains(&alarms(etcd.url()), &["memberID:7 alarm:NOSPACE"]);
        assert_eq!(alarms(imported.url()), alarms(etcd.url()));
        assert_eq!(alarms(restored.url()), "");
        tools.etcdctl(site, imported.url(), "alarm disarm");
        imported.node.put("k", "v").wait().unwrap();
    });
}

#[test]
fn make_mirror_copies_a_member_to_etcd() {
    with_each_etcd(|tools, site| {
        let member = TestServer::open(site, "data");
        member.node.put("app/before", "1").wait().unwrap();
        let etcd = tools.start(site, "etcd", &[]);
        let line = format!("--endpoints={} make-mirror --prefix app/ {}", member.url(), etcd.url());
        let mut command = site.command(tools.program().with_file_name("etcdctl"), &line);
        let _mirror = crate::following::ChildProcess::start(&mut command);
        let mut client = Client::new(etcd.url());
        let mut await_keys = |count| {
            crate::following::until("the keys are mirrored", || client.keys(0).len() == count);
        };
        await_keys(1);
        member.node.put("app/after", "2").wait().unwrap();
        await_keys(2);
    });
}
