//! The seeded bugs of this crate. `quorate-mutate` describes the notation.

use quorate_types::seed;

// member/machine.rs
seed! { in is_over: mutant!(M123, self.store.is_over(id), true) }
seed! { in flush: mutant!(M59, self.0.flush(), Ok(())) }

// member/maintenance/auto_compaction.rs
seed! { in look: mutant!(M99, revision - keep, revision) }
seed! { in sample: mutant!(M98, now.saturating_since(*at) >= retention, true) }
seed! { in begin_check: mutant!(M308, now + self.revisions_interval, Instant::MAX) }
seed! { in sample: mutant!(M309, self.samples.push_back((now, revision)), ()) }

// member/maintenance/hash_check.rs
seed! { in step: if mutant!(M310, leads, false) }
seed! { in step: mutant!(M311, commands.push(report.into()), ()) }

// member/maintenance/history.rs
seed! { in release: mutant!(M258, space(last) <= size, true) }

// member/maintenance/membership.rs
seed! { in publish:
    (!mutant!(M130, is_known,
        known.data_id != 0)).then(|| MemberPublishRequest { member: Some(own.clone()) }.into())
}

// member/maintenance/space.rs
seed! { in compact: mutant!(M366, self.history >= size / 16, false) }

// member/roles.rs
seed! { in add_voter: self.learners() added! { .take(mutant!(M154, usize::MAX, 1)) } }
seed! { in may_stop: mutant!(M411, keeps_quorum || !has_help, keeps_quorum || has_help) }
seed! { in keeps_quorum: mutant!(M416, it.is_alive() && !it.is_unconfirmed, it.id != 0) }
seed! { in spread_voters: mutant!(M412, self.best_learner(), None) }

// member/room.rs
seed! { in admits: mutant!(M365, size <= bytes, size <= bytes.max(512)) }

// member/space_quota.rs
seed! { in lacks_room: mutant!(M116, command.space_cost(), command.space_cost().max(512)) }
seed! { in check_share: mutant!(M259, usage.old_bytes > limit, false) }

// member/staging.rs
seed! { in finish: mutant!(M393, reader.applied().index < position.index, false) }

// replica/report.rs
seed! { in is_of_service: mutant!(M422, other.services.is_empty(), self.cluster == 0) }

// replica/supervisor/bootstrap.rs
seed! { in possible_pact: mutant!(M410, missing.extend(self.objection(&pact, now)), ()) }

// replica/supervisor/folder.rs
seed! { in rejoin_if_led:
    mutant!(M414, is_proven && self.led(step.now).any(is_own), is_own(&self.own))
}

// replica/supervisor/leading.rs
seed! { in is_stalled: mutant!(M415, !has_recorded_votes(view), false) }

// replica/supervisor/state.rs
seed! { in put_aside: mutant!(M417, disposal == Disposal::Keep, false) }

// replica/supervisor/seats.rs
seed! { in note_impaired: mutant!(M419, fastest_ms.is_some_and(is_slower), fastest_ms.is_some()) }
seed! { in is_vouched_for: mutant!(M413, report.heard.contains(&id), false) }

// member/maintenance/expiry.rs
seed! { in step: mutant!(M435, now - since, (now - since) * 2) }

// member/maintenance/closing.rs
seed! { in propose: mutant!(M456, ticker.lock().last_tick(now, clock).map(Into::into), None) }

// member/roles/final_stops.rs
seed! { in holds_back:
    mutant!(M470, waits_for_vote || self.is_improving() && !is_of_no_use,
        waits_for_vote && is_of_no_use)
}

// member/roles/proofs.rs
seed! { in is_proven:
    mutant!(M471, tenure.served >= Some(self.probation() + tenure.unheard), true)
}
seed! { in waits_its_turn:
    mutant!(M477, it.is_older(tenure), it.is_restarted && tenure.is_restarted)
}

// member/roles/final_stops.rs
seed! { in feasible_wish: mutant!(M472, holders > 0, false) }

// replica/supervisor/archive.rs
seed! { in is_complete: mutant!(M473, it.ends_with(&last), last.revision > 0) }

// replica/supervisor/generations.rs
seed! { in step_while_claiming:
    mutant!(M474, Run(self.claim(own.number + 1, own)),
        Enter(Generation { number: own.number + 1, ..own }.in_phase(Phase::Open)))
}

// tools/successor.rs
seed! { in bump: mutant!(M475, LOST_REVISIONS_MAX, 0) }

// replica/supervisor/generations.rs
seed! { in step_while_frozen: mutant!(M476, self.archive.is_complete(), true) }
