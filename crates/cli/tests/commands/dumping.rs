//! `dump`, and the questions that jq and SQLite answer from it.

use std::process::Command;
use std::time::Duration;

use quorate::recipes::{Delivery, JobOptions, Jobs, Mutex, Session};
use quorate::{Archive, Client, IdempotencyKey, put, put_next};
use serde_json::{Value, json};

use crate::program::{ENGINES, Site, WORKS, assert_contains, succeeded};
use crate::service::Service;

/// Stores three orders with two indexes, and returns their revision.
fn store_orders(client: &Client) -> i64 {
    let orders = client.namespaced("shop/").typed::<Value>("orders/");
    let orders = orders.indexed("orders-by/").expect(WORKS);
    let orders = orders.index("customer", |order| order["customer"].to_string());
    let orders = orders.unique("quantity", |order| order["quantity"].to_string());
    for (id, customer, quantity) in [("1", "c7", 2), ("2", "o'neil\t|\"", 1), ("3", "c7", 5)] {
        let order = json!({ "customer": customer, "quantity": quantity });
        orders.put(id, &order).wait().expect(WORKS);
    }
    client.put("shop/logo", &b"\x89PNG"[..]).wait().expect(WORKS).header.revision
}

fn keys(rows: &[Value]) -> Vec<&str> {
    rows.iter().map(|row| row["key"].as_str().expect("the key is text")).collect()
}

/// Returns the output of a program, unless this machine lacks it.
fn output_of(site: &Site, program: &str, arguments: &[&str]) -> Option<String> {
    match Command::new(program).args(arguments).current_dir(site.path("")).output() {
        Ok(output) => Some(succeeded(program, &output)),
        Err(error) => {
            assert!(std::env::var_os("QUORATE_REQUIRE_PEERS").is_none(), "{program}: {error}");
            None
        }
    }
}

#[test]
fn jq_and_sqlite_run_the_queries_of_the_guide() {
    let service = Service::new();
    let site = &service.site;
    store_orders(&service.client());
    let dump = site.text(&format!("dump {} shop/orders/", service.access()));
    std::fs::write(site.path("orders.jsonl"), dump).expect(WORKS);

    let filter = r#"select(.value.customer == "c7" and .value.quantity > 3) | .key"#;
    if let Some(found) = output_of(site, "jq", &["-r", filter, "orders.jsonl"]) {
        assert_eq!(found, "shop/orders/3\n");
    }
    let arguments = [
        "orders.db",
        "CREATE TABLE dump(line TEXT)",
        ".mode ascii",
        r#".separator "\t" "\n""#,
        ".import orders.jsonl dump",
        ".mode list",
        "SELECT line ->> '$.value.customer', sum(line ->> '$.value.quantity') FROM dump GROUP BY 1",
    ];
    if let Some(sums) = output_of(site, "sqlite3", &arguments) {
        assert_eq!(sums, "c7|7\no'neil\t|\"|1\n");
    }
    let guide = include_str!("../../../../docs/guide/src/looking_at_data.md");
    assert_contains(guide, &[filter]);
    assert_contains(guide, &arguments);
}

#[test]
fn json_keeps_its_text_and_other_values_are_marked() {
    let service = Service::new();
    let client = service.client();
    client.put("a", "{\n  \"sum\": 12345678901234567890.10\r\n}").wait().expect(WORKS);
    client.put("b", "plain text").wait().expect(WORKS);
    client.put("c", &b"\xff"[..]).wait().expect(WORKS);
    client.put(&b"d\xff"[..], "").wait().expect(WORKS);
    let dump = format!("dump {}", service.access());
    assert_contains(&service.site.text(&dump), &[r#""value":{  "sum": 12345678901234567890.10}}"#]);
    let rows = service.site.json_lines(&dump);
    assert_eq!(Vec::from_iter(rows.iter().map(|row| &row["is_json"])), [true, false, false, false]);
    let texts = [&rows[1]["value"], &rows[2]["value_base64"], &rows[3]["key_base64"]];
    assert_eq!(texts, ["plain text", "/w==", "ZP8="]);
}

#[test]
fn the_keys_of_recipes_are_there_only_on_request() {
    let service = Service::new();
    let (site, client) = (&service.site, service.client());
    store_orders(&client);
    let shop = client.namespaced("shop/");
    let jobs = Jobs::<u32>::json(&shop, "shipping");
    let grouped = JobOptions::default().group("c7", 1);
    let later = JobOptions::default().delay(Duration::from_mins(15));
    for options in [grouped.clone().unique("1"), grouped, later, JobOptions::default()] {
        jobs.enqueue_with(&1, &options).wait().expect(WORKS);
    }
    jobs.claim().wait().expect(WORKS).bury("never").wait().expect(WORKS);
    let claimed = jobs.claim().wait().expect(WORKS);
    let step = claimed.step("charge", async |_| Ok::<_, quorate::Error>(1));
    tokio::runtime::Builder::new_current_thread()
        .build()
        .expect(WORKS)
        .block_on(step)
        .expect(WORKS);
    let rows =
        site.json_lines(&format!("jobs list {} shop/shipping --state claimed", service.access()));
    assert_eq!(rows[0]["steps"], json!(["charge"]));
    let session = Session::start(&shop, Duration::from_mins(15)).wait().expect(WORKS);
    let _guard = Mutex::new(&session, "locks/report").lock().wait().expect(WORKS);
    Delivery::new(&shop, "mirror", "orders/").create().wait().expect(WORKS);
    let once = shop.txn().then(put("stock/tea", "3")).run_once(IdempotencyKey::new("request-1"));
    once.wait().expect(WORKS);

    let dump = format!("dump {}", service.access());
    let own = ["shop/logo", "shop/orders/1", "shop/orders/2", "shop/orders/3", "shop/stock/tea"];
    assert_eq!(keys(&site.json_lines(&dump)), own);
    assert_eq!(keys(&site.json_lines(&format!("list {}", service.access()))), own);
    let count = client.range(quorate::Range::prefix("")).wait().expect(WORKS).kvs.len();
    assert!(count > 25, "{count}");
    assert_eq!(site.json_lines(&format!("{dump} --internal")).len(), count);
}

#[test]
fn keys_of_the_application_that_look_like_those_of_recipes_are_there() {
    let service = Service::new();
    let client = service.client();
    let txn = client.txn().then(put_next("events/ready/", "1")).then(put_next("events/job/", "2"));
    let txn = txn.then(put_next("audit/job/", "3")).then(put("orders/%index/marks/3", "{}"));
    txn.commit().wait().expect(WORKS);
    assert_eq!(service.site.json_lines(&format!("dump {}", service.access())).len(), 4);
    assert!(!service.site.text(&format!("jobs list {}", service.access())).contains("audit"));
}

#[test]
fn a_dump_has_one_revision_of_a_cluster_or_of_its_archive() {
    let service = Service::with(1, |site, config, replicas| {
        std::fs::create_dir(site.path("archive")).expect(WORKS);
        (config, replicas.voters(1).archive(Archive::folder(site.path("archive"))))
    });
    let (site, client) = (&service.site, service.client());
    let await_archive = |revision| {
        service.replicas[0].on_archived(revision).expect("it has an archive").wait().expect(WORKS)
    };
    // The archive has no point before its first backup.
    await_archive(client.put("first", "").wait().expect(WORKS).header.revision);
    let stored = store_orders(&client);
    let before = site.text(&format!("dump {} shop/", service.access()));
    await_archive(client.delete("shop/orders/2").wait().expect(WORKS).header.revision);

    for source in [&service.access(), "archive"] {
        let rows = site.json_lines(&format!("dump {source} shop/orders/"));
        assert_eq!(keys(&rows), ["shop/orders/1", "shop/orders/3"]);
        assert_eq!(site.text(&format!("dump {source} shop/ --at {stored}")), before);
    }
    site.refuses("dump shop/orders/", 2, &["The source comes first"]);
}

#[test]
fn a_data_folder_is_dumped_too() {
    let site = Site::with_member(ENGINES[0]);
    assert_eq!(site.json("dump data /app/")["value"], "green");
    assert_eq!(site.json("dump data /app/ --at 2")["value"], "red");
}
