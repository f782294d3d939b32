//! Tests of remote clients under faults. The recipes have most of their seeds with local clients.

use quorate_testkit::recipes::together;
use quorate_testkit::{Faults, Options, Sim, recipes, secs};

/// Runs a simulation with remote actors only, and then with both kinds.
fn check(sim: fn() -> Sim) {
    sim().remote_actors(|_| true).seeds(0..3).run();
    sim().remote_actors(|number| number % 2 == 0).seeds(3..4).run();
}

macro_rules! with_remote_clients {
    ($($recipe:ident)*) => {$(
        #[test]
        fn $recipe() {
            check(recipes::$recipe);
        }
    )*};
}

with_remote_clients! {
    caches deliveries elections giving_up half_way locks long_commands permissions queues
    read_locks semaphores sessions transactions undo
}

/// Its actor must finish before the last fault, and the noise delays each of its requests.
#[test]
fn grants() {
    check(|| recipes::grants().run_for(secs(60)));
}

#[test]
fn a_run_with_remote_actors_repeats_exactly() {
    let options = Options::default();
    let plan = together::plan(3, &options);
    let run = || together::run(&plan, &options).unwrap_or_else(|it| panic!("{}", it.report()));
    assert_eq!(run(), run());
}

#[test]
fn members_forget_a_client_that_has_left() {
    let sim = Sim::new("left").nodes(1).seeds(0..1).faults(Faults::none()).run_for(secs(1));
    sim.remote_actors(|number| number == 0)
        .actors(1, |me| Ok(me.db().put("key", "value").wait().map(drop)?))
        .check_end(|_, db| Ok(db.after(secs(80)).wait()?))
        .actors(1, |me| {
            me.sleep(secs(80));
            Ok(())
        })
        .run();
}

#[test]
fn a_restricted_client_may_withdraw_its_write() {
    let options = Options::default();
    let plan = together::plan(1_001_679, &options);
    together::run(&plan, &options).unwrap_or_else(|it| panic!("{}", it.report()));
}
