//! Updates clusters of the last two releases during writes: `tests/upgrade/run`.

mod members;
#[path = "../common/ports.rs"]
mod ports;
mod replicas;
mod service;
mod values;
mod without_volumes;

use std::error::Error;

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

fn main() -> Outcome {
    members::roll()?;
    members::roll_from_older()?;
    members::start_late()?;
    // These mostly wait for their replicas, so they run at once.
    let rolls: [fn() -> Outcome; 5] = [
        replicas::roll,
        replicas::roll_from_older,
        without_volumes::roll,
        without_volumes::roll_from_older,
        without_volumes::recreate_from_older,
    ];
    std::thread::scope(|scope| {
        let rolls = rolls.map(|roll| scope.spawn(roll));
        rolls.into_iter().try_for_each(|roll| roll.join().map_err(|_| "a roll has panicked")?)
    })
}
