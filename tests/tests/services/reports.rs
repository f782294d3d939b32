//! What a report shows.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::post;
use futures_util::{FutureExt as _, StreamExt as _};
use quorate::recipes::Jobs;
use quorate::{Client, Error, IdempotencyKey, Range, Replica, Watch, add, put, version};
use quorate_testkit::{FaultClass, Faults, Sim, millis, secs};

use crate::{assert_found, calm, only};

#[test]
fn a_report_follows_a_name_to_its_key_and_to_the_request_that_has_overwritten_it() {
    let sim = Sim::new("site").replicas(1, async |env| {
        let replica = Replica::start(env.replica_config(), env.replicas())?;
        let db = replica.client();
        let book = async move |Path(id): Path<u64>| {
            drop(db.put(format!("seats/s{}", id % 20), format!("guest-{id}")).await);
        };
        let app = Router::new().route("/flaky", post(StatusCode::BAD_GATEWAY));
        let app = app.route("/book/{id}", post(book));
        Ok(replica.serve(env.listener(80), app, env.shutdown()).await?)
    });
    let sim = sim.clients(1, async |env| {
        for id in 0..40 {
            env.request("POST", format!("http://site/book/{id}")).await?;
            env.request("POST", "http://site/flaky").await?;
            tokio::time::sleep(millis(20)).await;
        }
        Ok(())
    });
    let sim = sim.check_end(async |_| panic!("guest-7 has no seat"));
    let sim = sim.faults(Faults::none()).run_for(secs(1)).seeds(0..1);
    let report = assert_found(sim, "service-panic", "guest-7").to_string();
    for text in ["POST /book/7 ", "seats/s7 = guest-7", "POST /book/27 ", "seats/s7 = guest-27"] {
        assert!(report.contains(text), "{text}: {report}");
    }
    assert!(report.matches("POST").count() <= 4, "{report}");
}

/// Returns the report of a failure with this message, after one client has run.
fn report_after(
    message: &'static str,
    client: impl AsyncFn(Client) -> Result<(), Error> + Send + Sync + 'static,
) -> String {
    let sim = calm().setup(async move |env| Ok(client(env.connect().await?).await?));
    let sim = sim.check_end(async move |_| panic!("{message}"));
    assert_found(sim, "service-panic", message).to_string()
}

#[track_caller]
fn assert_shows(report: &str, texts: &[&str]) {
    for text in texts {
        assert!(report.contains(text), "{text}: {report}");
    }
}

#[test]
fn a_key_that_the_message_names_outranks_a_rare_word() {
    for message in ["seats/e4/3 is still open today", "the seat e4/3 is still open today"] {
        let report = report_after(message, async |db| {
            for (event, seat) in (0..8).flat_map(|event| (0..4).map(move |seat| (event, seat))) {
                for state in ["free", "held"] {
                    db.put(format!("seats/e{event}/{seat}"), state).await?;
                }
            }
            db.put("reports/today", "no seat is left open").await.map(drop)
        });
        assert_shows(&report, &["seats/e4/3 = free", "seats/e4/3 = held", "put seats/e4/3=held"]);
        assert!(!report.contains("calls 0"), "{report}");
    }
}

#[test]
fn a_key_comes_with_its_refused_and_repeated_writes_and_with_its_watches() {
    let report = report_after("stock/apples is wrong", async |db| {
        db.put("stock/apples", "5").await?;
        db.range(Range::prefix("stock/")).await?;
        let mut watcher = db.watch(Watch::prefix("stock/")).await?.stream();
        for _ in 0..2 {
            let txn = db.txn().then(put("note", "x".repeat(400))).then(add("stock/apples", -1));
            txn.then(put("other", "y".repeat(400))).run_once("order-1").await?;
        }
        watcher.next().await.transpose()?;
        _ = db
            .txn()
            .when(version("stock/apples").equals(0))
            .then(put("stock/apples", "9"))
            .commit()
            .await?;
        for number in 0..50 {
            db.put(format!("noise/{number}"), "wrong apples").await?;
        }
        Ok(())
    });
    let texts = [
        "add -1 to stock/apples",
        "-> REPEATED",
        "put stock/apples=9 if version(stock/apples) == 0 -> REFUSED",
        "read stock/* -> stock/apples=5",
        "watch stock/* from revision 3",
        "stock/apples = 4",
    ];
    assert_shows(&report, &texts);
}

#[test]
fn entries_of_indexes_jobs_and_results_are_shown_as_what_they_are() {
    let report = report_after("order-7 is lost", async |db| {
        let orders = db.typed::<(String, i64)>("orders/").indexed("by/")?;
        let orders = orders.sorted_index("price", |order| (order.0.clone(), Reverse(order.1)));
        let jobs = Jobs::<String>::json(&db, "shipping");
        let order = db.transact_once(IdempotencyKey::new("order-7"), &7, async |tx| {
            tx.put(&orders, "order-7", &("red".to_owned(), -300)).await?;
            tx.enqueue(&jobs, &"order-7".to_owned())?;
            Ok::<_, Error>("accepted".to_owned())
        });
        order.await?;
        jobs.claim().await?.acknowledge().await
    });
    let texts = [
        r#"by/price/("red", -300)/order-7"#,
        r#"order-7 keeps the result "accepted""#,
        r#"of shipping is added: "order-7""#,
        "of shipping is claimed for attempt 1",
    ];
    assert_shows(&report, &texts);
    assert!(!report.contains(['\u{fffd}', '\\']), "{report}");
}

#[test]
fn a_write_comes_with_the_lock_that_its_machine_had_lost() {
    let report = report_after("invoices/7 exists twice", async |db| {
        let lease = db.lease(secs(2)).await?.id();
        db.put_with(put("lock/first", "").lease(lease)).await?;
        tokio::time::sleep(secs(5)).await;
        db.put("invoices/7", "late").await.map(drop)
    });
    assert_shows(&report, &["lock/first is deleted, because its LEASE HAS ENDED", "lock/first = "]);
}

#[test]
fn a_call_that_was_dropped_does_not_look_like_a_success() {
    let report = report_after("orders/7 is unknown", async |db| {
        let mut writing = db.put("orders/7", "paid");
        assert!((&mut writing).now_or_never().is_none());
        drop(writing);
        tokio::time::sleep(secs(1)).await;
        Ok(())
    });
    assert_shows(&report, &["put orders/7=paid -> the caller has STOPPED WAITING"]);
}

#[test]
fn a_summary_knows_of_a_lease_that_has_expired_without_a_further_call() {
    let summary = calm()
        .workers(1, async |env| {
            env.connect().await?.lease(secs(2)).await?;
            env.shutdown().await;
            Ok(())
        })
        .run_for(secs(5))
        .run();
    assert!(!summary.to_string().contains("no lease expired"), "{summary}");
}

#[test]
fn a_write_comes_with_the_outdated_read_of_another_of_its_keys() {
    let sim = calm().clients(2, async |env| {
        let db = env.connect().await?;
        let is_late = env.shared(|has_first: &mut bool| std::mem::replace(has_first, true));
        db.get("last-number").await?;
        tokio::time::sleep(secs(if is_late { 4 } else { 2 })).await;
        let invoice = if is_late { "invoices/b-2" } else { "invoices/a-1" };
        db.txn().then(put(invoice, "1")).then(put("last-number", "1")).commit().await?;
        Ok(())
    });
    let sim = sim.check_end(async |_| panic!("invoices/b-2 repeats a number"));
    let report = assert_found(sim, "service-panic", "b-2").to_string();
    assert_shows(&report, &["read last-number -> nothing", "last-number = 1"]);
}

#[test]
fn a_key_comes_with_its_last_read_and_with_all_jobs_that_carry_its_id() {
    let report = report_after("rides/ride-7 is charged twice", async |db| {
        db.put("rides/ride-7", "finished").await?;
        for ride in ["ride-7", "ride-8", "ride-7"] {
            Jobs::new(&db, "bills").enqueue(&ride.into()).await?;
        }
        db.get(Range::key("rides/ride-7").local()).await.map(drop)
    });
    assert_eq!(report.matches("enqueue ride-7 in bills").count(), 2, "{report}");
    assert_shows(&report, &["read rides/ride-7 at one member"]);
}

#[test]
fn a_bug_that_needs_time_and_no_fault_is_reported_without_faults() {
    let sim = calm().workers(1, async |env| {
        env.shared(|starts: &mut Vec<Instant>| starts.push(Instant::now()));
        std::future::pending().await
    });
    // Only faults make a run so long. Removing some of them, but not all, hides the bug.
    let sim = sim.check_end(async |env| {
        let starts = env.shared(|starts: &mut Vec<Instant>| starts.clone());
        let is_late = starts[0].elapsed() > secs(45);
        let is_hidden = (2..=4).contains(&starts.len());
        assert!(!is_late || is_hidden, "it is too late");
        Ok(())
    });
    let sim = sim.faults(only(FaultClass::CrashesOfAll)).run_for(secs(40)).seeds(0..100);
    let finding = assert_found(sim.shrink_timeout(Duration::MAX), "service-panic", "too late");
    assert!(finding.timeline.faults.is_empty(), "{finding}");
}
