//! Tests of actors: jobs run on the actor's own thread or on that of the sender.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use quorate_runtime::clock::Deadline;
use quorate_runtime::duty::Duty;

use super::check;
use crate::driver::StopCause;
use crate::driver::actor::{Actor, ActorWork};
use crate::driver::stop::StopSignal;
use crate::driver::sync::channel::{self, Sender};
use crate::driver::sync::thread;

enum Job {
    /// Is recorded: the sender, and the number of the job.
    Note(usize, usize),
    /// Makes further work due at once.
    Remind,
    /// Must not run on this thread.
    Long(thread::ThreadId),
    Fail,
    Panic,
    End,
}

/// Records its jobs.
struct Notes {
    notes: Vec<(usize, usize)>,
    reminders: Sender<()>,
    is_reminded: bool,
}

impl ActorWork<Job> for Notes {
    fn work(&mut self, jobs: &mut VecDeque<Job>) -> Result<Option<Deadline>, StopCause> {
        assert_eq!(Duty::of_this_thread(), Duty::Consensus);
        if std::mem::take(&mut self.is_reminded) {
            self.reminders.send(()).expect("the test receives it");
        }
        for job in jobs.drain(..) {
            match job {
                Job::Note(from, number) => self.notes.push((from, number)),
                Job::Remind => self.is_reminded = true,
                Job::Long(sender) => assert_ne!(thread::current().id(), sender),
                Job::Fail => return Err(StopCause::CorruptEntry { detail: "told to fail".into() }),
                Job::Panic => panic!("told to panic"),
                Job::End => return Ok(None),
            }
        }
        Ok(Some(if self.is_reminded { Deadline::after(Duration::ZERO) } else { Deadline::NEVER }))
    }

    fn can_defer(&self, job: &Job) -> bool {
        matches!(job, Job::Note(DEFERRING, _))
    }
}

struct TestActor {
    actor: Arc<Actor<Notes, Job>>,
    signal: StopSignal,
    reminded: channel::Receiver<()>,
    thread: thread::JoinHandle<Vec<(usize, usize)>>,
}

fn run() -> TestActor {
    let signal = StopSignal::default();
    let actor = Arc::new(Actor::new("notes", signal.clone()));
    let (reminders, reminded) = channel::unbounded();
    let notes = Notes { notes: Vec::new(), reminders, is_reminded: false };
    let own = actor.clone();
    let thread = thread::spawn(move || {
        let _on_duty = Duty::Consensus.take_up();
        let notes = own.run(Box::new(notes)).notes;
        own.close();
        notes
    });
    TestActor { actor, signal, reminded, thread }
}

#[test]
fn each_job_runs_once_and_in_order_on_any_thread() {
    check(|| {
        let TestActor { actor, thread, .. } = run();
        let bring = |from: usize| {
            let actor = actor.clone();
            thread::spawn(move || {
                for number in 0..3 {
                    let job = Job::Note(from, number);
                    match (from + number) % 3 {
                        0 => actor.send(job),
                        1 => actor.hand_over(job),
                        _ => actor.attend(|| actor.send(job)),
                    }
                }
                assert_eq!(Duty::of_this_thread(), Duty::None);
            })
        };
        let bringing = [0, 1, 2].map(bring);
        bringing.into_iter().for_each(|thread| thread.join().expect("no panic"));
        actor.hand_over(Job::End);
        let notes = thread.join().expect("no panic");
        for from in 0..3 {
            let own = notes.iter().filter(|(by, _)| *by == from).map(|(_, number)| *number);
            assert_eq!(own.collect::<Vec<_>>(), [0, 1, 2]);
        }
    });
}

#[test]
fn an_attending_thread_runs_the_jobs_it_caused() {
    check(|| {
        let TestActor { actor, thread, .. } = run();
        let other = actor.clone();
        let attending = thread::spawn(move || other.attend(|| other.send(Job::Note(0, 0))));
        actor.attend(|| actor.hand_over(Job::Note(1, 0)));
        attending.join().expect("no panic");
        actor.attend(|| actor.send(Job::End));
        let mut notes = thread.join().expect("no panic");
        notes.sort_unstable();
        assert_eq!(notes, [(0, 0), (1, 0)]);
    });
}

#[test]
fn work_that_is_due_earlier_than_expected_is_done() {
    check(|| {
        let TestActor { actor, thread, reminded, .. } = run();
        actor.hand_over(Job::Remind);
        reminded.recv().expect("the thread looks earlier");
        actor.send(Job::End);
        thread.join().expect("no panic");
    });
}

#[test]
fn a_failure_on_another_thread_ends_the_actor_with_its_cause() {
    check(|| {
        for (failure, cause) in [
            (Job::Fail, "damaged log entry at told to fail"),
            (Job::Panic, "thread notes panicked: told to panic"),
        ] {
            let TestActor { actor, signal, thread, .. } = run();
            actor.hand_over(failure);
            actor.send(Job::Note(0, 0));
            actor.hand_over(Job::Note(0, 1));
            assert_eq!(thread.join().expect("the panic ends there"), []);
            assert_eq!(signal.cause().expect("it is known").to_string(), cause);
        }
    });
}

#[test]
fn an_attending_thread_leaves_long_jobs_to_the_actor() {
    check(|| {
        let TestActor { actor, thread, .. } = run();
        actor.attend(|| actor.send_as(Job::Long(thread::current().id()), true));
        actor.hand_over(Job::Note(0, 0));
        actor.hand_over(Job::End);
        assert_eq!(thread.join().expect("no panic"), [(0, 0)]);
    });
}

/// The sender whose notes can wait.
const DEFERRING: usize = 9;

#[test]
fn deferred_jobs_run_with_the_next_other_job_and_do_not_hold_it_up() {
    check(|| {
        let TestActor { actor, thread, reminded, .. } = run();
        let other = actor.clone();
        let deferring = thread::spawn(move || {
            (0..3).for_each(|number| other.send_or_defer(Job::Note(DEFERRING, number)));
        });
        for bring in [Actor::hand_over, Actor::send_or_defer, Actor::send] {
            bring(&actor, Job::Remind);
            reminded.recv().expect("the job runs");
        }
        deferring.join().expect("no panic");
        actor.hand_over(Job::End);
        assert_eq!(thread.join().expect("no panic"), [0, 1, 2].map(|number| (DEFERRING, number)));
    });
}
