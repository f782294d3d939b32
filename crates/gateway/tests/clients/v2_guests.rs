//! What authentication of the v3 API does to the clients of the v2 API.

use quorate::monitoring::Problem;
use quorate::{Client, Config, MemoryData, Node};
use quorate_gateway::Gateway;

use crate::TestServer;
use crate::http::{begin, status};
use crate::users::enable;
use crate::without_data::both;

const GUEST: &str = "";
/// `root:root`, `app:app` and `root:second`.
const V3_ROOT: &str = "Authorization: Basic cm9vdDpyb290\r\n";
const V3_APP: &str = "Authorization: Basic YXBwOmFwcA==\r\n";
const V2_ROOT: &str = "Authorization: Basic cm9vdDpzZWNvbmQ=\r\n";

fn ask(url: &str, login: &str, request: &str) -> u16 {
    let is_user = request.contains("/users/");
    let body = if is_user { r#"{"user":"root","password":"second"}"# } else { "" };
    status(&begin(url, request, &format!("Host: any\r\n{login}"), body).0)
}

fn await_version_9(db: &Client) {
    while db.members().wait().expect("it has a quorum").version < 9 {
        std::thread::yield_now();
    }
}

fn has_problem(node: &Node) -> bool {
    node.problems().iter().any(|problem| matches!(problem, Problem::V2Open))
}

fn check_that_only_the_v3_root_manages(url: &str) {
    for request in ["PUT /v2/auth/users/root", "PUT /v2/auth/guests"] {
        assert_eq!([GUEST, V3_APP].map(|login| ask(url, login, request)), [401; 2], "{request}");
    }
}

#[test]
fn authentication_closes_the_v2_api_until_root_opens_it_or_creates_its_root() {
    for served in both(|gateway| gateway.listen("127.0.0.1:0").with_v2()) {
        let url = served.url();
        assert_eq!(ask(url, GUEST, "PUT /v2/keys/k?value=v"), 201);
        await_version_9(&served.node);
        enable(&served.node);
        for request in ["GET /v2/keys/k", "GET /v2/keys/k?wait=true", "DELETE /v2/keys/k"] {
            assert_eq!(ask(url, GUEST, request), 401, "{request}");
        }
        check_that_only_the_v3_root_manages(url);

        assert_eq!(ask(url, V3_ROOT, "PUT /v2/auth/guests"), 200);
        assert_eq!(ask(url, GUEST, "GET /v2/keys/k?quorum=true"), 200);
        check_that_only_the_v3_root_manages(url);
        assert_eq!(ask(url, V3_ROOT, "DELETE /v2/auth/guests"), 200);

        assert_eq!(ask(url, V3_ROOT, "PUT /v2/auth/users/root"), 201);
        assert_eq!([V2_ROOT, GUEST].map(|it| ask(url, it, "PUT /v2/keys/k?value=w")), [200, 401]);
        assert_eq!(ask(url, V2_ROOT, "PUT /v2/auth/guests"), 401);
        assert_eq!(ask(url, V3_ROOT, "PUT /v2/auth/guests"), 200);
        assert_eq!([GUEST, V2_ROOT].map(|it| ask(url, it, "PUT /v2/auth/enable")), [401, 200]);
    }
}

#[test]
fn an_updated_cluster_goes_on_serving_guests_with_a_problem() {
    let config = Config::in_memory(&MemoryData::new());
    let node = Node::open(config.clone().pretend_version(8)).unwrap();
    enable(&node);
    node.close().wait().unwrap();
    let node = Node::open(config).unwrap();
    await_version_9(&node);
    node.auth().enable().wait().unwrap();
    assert!(!has_problem(&node));

    let gateway = Gateway::builder(&node).listen("127.0.0.1:0").with_v2().serve().unwrap();
    let served = TestServer { node, gateway };
    assert_eq!(ask(served.url(), GUEST, "PUT /v2/keys/k?value=v"), 201);
    assert!(has_problem(&served.node));
    check_that_only_the_v3_root_manages(served.url());
    for (are_admitted, expected) in [(true, 200), (false, 401)] {
        served.node.auth().admit_v2_guests(are_admitted).wait().unwrap();
        assert_eq!(ask(served.url(), GUEST, "GET /v2/keys/k"), expected);
        assert!(!has_problem(&served.node));
    }
}
