//! What a report shows.

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::post;
use quorate::Replica;
use quorate_testkit::{Faults, Sim, millis, secs};

use crate::assert_found;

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
