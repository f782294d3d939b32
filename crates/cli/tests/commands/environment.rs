//! The program among the variables of a replica.

use crate::program::{WORKS, succeeded};
use crate::service::{SECRET, Service};

#[test]
fn the_variables_of_a_replica_replace_the_address_and_the_secret() {
    let service = Service::new();
    let address = &service.addresses[0];
    for source in ["QUORATE_REPLICAS_DNS", "QUORATE_REPLICAS_LIST"] {
        let run = |line: &str| {
            let mut command = service.site.quorate(line);
            let output = command.env(source, address).env("QUORATE_SECRET", SECRET).output();
            succeeded(line, &output.expect(WORKS))
        };
        run(&format!("put limits/free {source}"));
        assert_eq!(run("get limits/free"), source);
        assert_eq!(run(&format!("get {address} limits/free")), source);
        assert!(run("--json list limits/").contains(source) && run("dump").contains(source));
        assert!(run("status").contains("shop-0"));
        run("jobs list");
    }
    service.site.refuses("get limits/free", 2, &["required"]);
}
