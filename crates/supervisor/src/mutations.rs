//! The seeded bugs of this crate. `quorate-mutate` describes the notation.
//!
//! A bug that an assertion would stop turns that assertion off. It then still shows that the
//! checkers of the simulator find its effect.

use quorate_types::seed;

// archive/comparison.rs
seed! { in chain_relation: mutant!(M497, relations.contains(&Some(Relation::Forked)), false) }

// archive/lease.rs
seed! { in time_to_outwait: mutant!(M498, Duration::from_secs(seconds.into()), Duration::ZERO) }

// archive/phases.rs
seed! { in step_beside_other_writer:
    mutant!(M500, self.coverage != Coverage::Contradicted, true)
}
seed! { in step_while_claiming:
    mutant!(M474, Run(ArchiveTask::Claim(Claim { lease_seconds, ..self.new_claim(next) })),
        Enter(Generation { number: next, ..own }.in_phase(Phase::Open)))
}
seed! { in step_while_frozen: mutant!(M476, self.is_archive_complete, true) }
seed! { in next_step: mutant!(M474, mutant!(M476, self.assert_sound(&step), ()), ()) }

// archive/shipping.rs
seed! { in next_head: mutant!(M499, previous.last() == after, previous.number > 0) }

// archive/start.rs
seed! { in with_loss: mutant!(M475, Some(catalog.revision()), None) }
seed! { in of: mutant!(M473, catalog.ends_with(&plan.backup), plan.revision > 0) }

// report.rs
seed! { in is_of_service: mutant!(M422, other.services.is_empty(), self.cluster == 0) }

// roles/changes.rs
seed! { in follow_archive: mutant!(M501, seat.is_leader && seat.lacks_archive, seat.id == 0) }
seed! { in add_voter: self.learners() added! { .take(mutant!(M154, usize::MAX, 1)) } }

// roles/quorum.rs
seed! { in keeps_living_quorum:
    mutant!(M416, seat.is_alive() && !seat.is_unconfirmed, seat.id != 0)
}
seed! { in next_change: mutant!(M416, self.assert_sound(decision.change), ()) }

// roles/starts.rs
seed! { in holds_back:
    mutant!(M470, self.waits_for_vote(id, tenure) || self.waits_for_repair(id, tenure), false)
}
seed! { in waits_for_other_proof:
    mutant!(M477, other.is_of_earlier_version(tenure), other.is_restarted && tenure.is_restarted)
}

// roles/stops.rs
seed! { in may_stop_with_vote:
    mutant!(M411, keeps_quorum || !may_get_help, keeps_quorum || may_get_help)
}

// roles/tenure.rs
seed! { in is_proven:
    mutant!(M471, tenure.served.is_some_and(|served| served >= self.probation() + tenure.unheard),
        true)
}

// roles/voter_count.rs
seed! { in shrinks_for_stop: mutant!(M472, self.eligible_count() > 0, false) }

// roles/zones.rs
seed! { in spread_voters: mutant!(M412, self.best_learner(), None) }

// supervisor/archiving.rs
seed! { in is_in_archive:
    mutant!(M493, later.given_up < report.generation.number.max(1),
        later.given_up < report.generation.number.max(1)
            || self.is_complete_for(standing_of(report)))
}

// supervisor/bootstrap.rs
seed! { in possible_pact: mutant!(M410, missing.extend(self.objection_to_pact(&pact, now)), ()) }

// supervisor/folder.rs
seed! { in give_up_rejected: mutant!(M414, is_safe && has_leader, true) }

// supervisor/folder_state.rs
seed! { in put_aside: mutant!(M417, disposal.kind(), AsideKind::Replaceable) }

// supervisor/leading.rs
seed! { in is_change_stalled: mutant!(M415, !view.counts_recorded_voters(), false) }

// supervisor/leasing.rs
seed! { in objection_to_seal: mutant!(M503, !has_responded(address), address.is_empty()) }

// supervisor/seats.rs
seed! { in mark_impaired: mutant!(M419, fastest_ms.is_some_and(is_slower), fastest_ms.is_some()) }
seed! { in is_heard_by_others: mutant!(M413, other.heard.contains(&id), false) }

// supervisor/own_order.rs
seed! { in wait_before_order: if mutant!(M531, now < since + time, true) }
