//! The coming changes of roles, in words for an operator.

use std::time::Duration;

use super::Situation;
use super::seat::Seat;
use crate::outlook::RolePlan;

impl Situation<'_> {
    /// Returns what will happen unless the situation changes; nothing while all is as wished.
    pub(crate) fn plans(&self) -> Vec<RolePlan> {
        let mut plans = Vec::new();
        for seat in self.seats {
            if let Some(text) = self.plan_for(seat) {
                plans.push(RolePlan { member: seat.id, text });
            }
        }
        let voters = self.voter_count();
        let wanted = self.wish.voters;
        if voters != wanted {
            let lacks_replicas = voters < wanted && self.successor_name().is_none();
            let when = if lacks_replicas { " once further replicas start" } else { "" };
            let text = format!("the number of voters changes from {voters} to {wanted}{when}");
            plans.push(RolePlan { member: 0, text });
        }
        plans
    }

    fn plan_for(&self, seat: &Seat) -> Option<String> {
        let name = &seat.name;
        if seat.is_healthy() {
            return seat.is_fetching().then(|| format!("replica {name} is fetching the data"));
        }
        if !seat.is_voter {
            let when = time_left(seat, self.forget_after(seat));
            return (!seat.is_alive()).then(|| format!("replica {name} is removed {when}"));
        }
        let cause = if seat.impaired.is_some() {
            ", because its disk is full or stuck"
        } else if seat.is_stopping() {
            ", because it shuts down"
        } else {
            ""
        };
        let when = match self.successor_name() {
            Some(successor) if self.is_gone(seat) => format!("to {successor} now"),
            Some(successor) => {
                format!("to {successor} {}", time_left(seat, self.wish.replace_after))
            }
            None => "once a further replica starts".to_owned(),
        };
        Some(format!("replica {name} loses its vote {when}{cause}"))
    }

    /// Returns the replica that would get a free vote.
    fn successor_name(&self) -> Option<&str> {
        match self.best_learner() {
            Some(learner) => Some(&learner.name),
            None => self.has_successor().then_some("another replica"),
        }
    }
}

/// Says when a member will have been absent for the time `limit`.
fn time_left(seat: &Seat, limit: Duration) -> String {
    let seconds = match seat.absent {
        Some(absent) if !seat.is_superseded => limit.saturating_sub(absent).as_secs(),
        _ => 0,
    };
    match seconds {
        0 => "now".to_owned(),
        1..120 => format!("in {seconds} s unless it returns"),
        _ => format!("in {} min unless it returns", seconds / 60),
    }
}

#[cfg(test)]
mod tests {
    use super::super::cases::Case;

    #[test]
    fn plans_say_what_happens_next_and_when() {
        for (replicas, expected) in [
            ("leader, voter, voter, standby", ""),
            ("leader, voter, voter, standby fetching", "replica 4 is fetching the data"),
            (
                "leader, voter, voter, standby absent",
                "replica 4 is removed in 10 min unless it returns",
            ),
            (
                "leader, voter, voter absent, standby",
                "replica 3 loses its vote to 4 in 30 s unless it returns",
            ),
            (
                "leader, voter, voter long-absent, candidate",
                "replica 3 loses its vote to another replica now",
            ),
            (
                "leader, voter",
                "the number of voters changes from 2 to 3 once further replicas start",
            ),
        ] {
            let plans = Case::with_volumes(replicas).ask(|situation| situation.plans());
            let texts: Vec<&str> = plans.iter().map(|plan| plan.text.as_str()).collect();
            assert_eq!(texts.join("; "), expected, "{replicas}");
        }
    }
}
