//! Clients that connect as soon as a member can be reached.

use crate::TestServer;
use crate::etcdctl::{Etcdctl, programs};

#[test]
fn first_client_can_list_and_change_members() {
    for program in programs() {
        for first in [
            (&["member", "list"][..], ", started, default, "),
            (
                &["member", "add", "next", "--peer-urls=http://127.0.0.1:1"][..],
                " added to cluster ",
            ),
        ] {
            let served = TestServer::new();
            let etcdctl = Etcdctl { program: program.clone(), url: served.url().to_owned() };
            etcdctl.check(first.0, first.1);
        }
    }
}
