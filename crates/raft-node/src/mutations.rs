//! The seeded bugs of this crate. `quorate-mutate` describes the notation.

use quorate_types::seed;

// core/log/appends.rs
seed! { in start:
    added! {
        if self.held.is_some() {
            mutant!(M27b, { return Some(append) });
        }
    }
    match &mut self.held
}
seed! { in finish: mutant!(M41a, self.in_flight.is_empty(), true) }

// core/membership/bootstrap.rs
seed! { in look_for_commands: self.bootstrap.is_due = mutant!(M162, is_due, false); }

// core/messages/check.rs
seed! { in contradiction: mutant!(M61, term > message.term, false) }

// core/messages/convert.rs
seed! { in from_wire:
    added! { .or(mutant!(M17b, None, crate::core::mutations::read_kind(wire.kind))) }
    .ok_or_else(|| format!("raft message kind {} is not allowed between members", wire.kind))?;
}
seed! { in from_wire: mutant!(M17b, message.term == 0, false) }

// core/elections.rs
seed! { in awaits_votes: mutant!(M322, is_in_flight, false) && self.leader().is_none() }

// core/log/flushes.rs
seed! { in finish: self.is_under_way = mutant!(M42a, false, true); }
seed! { in on_flushed: let through = self.purgeable(mutant!(M58, position, self.applied)); }

// core/proposals/forwarded.rs
seed! { in add: mutant!(M95, !self.known.insert(id), false) }

// core/health/report.rs
seed! { in report_health:
    mutant!(M151, self.notify_silent_peers(now), self.notify_unless_leader(now))
}

// core/reads/lease.rs
seed! { in new: let promised_until = now + mutant!(M112, owed, Duration::ZERO); }
seed! { in lease_end: mutant!(M93, self.promises.transferred_in == raft.term, false) }
seed! { in lease_end:
    mutant!(M91, self.tuning.clock_read_time(), self.tuning.election_time() * 3)
}
seed! { in promised_against: mutant!(M92, now < self.promises.promised_until, false) }

// core/membership/lost_majority.rs
seed! { in report_end_of_log:
    mutant!(M163, self.send(follower, PeerBody::RemovalNotice(notice)), ())
}

// core/messages.rs
seed! { in on_body:
        mutant!(M41c, { self.count_heartbeat(from, &message) });
        added! { let message = mutant!(M41b, message, self.as_of_this_term(message)); }
    added! { let message = mutant!(M61, message, super::mutations::with_a_long_log(message)); }
    self.step_foreign(from, message, now)?;
        mutant!(M50, { self.commit_by_counting() });
}

// core/mod.rs
seed! { in open:
    mutant!(M60, Proposals::new(member, incarnation, first), Proposals::new(member, 1, 1))
}
seed! { in open:
    mutant!(M17b, { core.reads.count_contexts_from(member.get() << 48 | incarnation << 32) });
    core.begin(alone)?;
}
seed! { in notice_leadership: mutant!(M72, self.reads.restart(), ()) }

// core/snapshots/open.rs
seed! { in hear: mutant!(M119, part.name != Some(snapshot.name), false) }

// core/opening.rs
seed! { in first_hard_state: mutant!(M127, hard_state.commit.max(proven), hard_state.commit) }
seed! { in first_number:
    // Random sequences would hide M74.
    mutant!(M74, { return 1 });
    mutant!(M161, 1 + SplitMix64::new(!seed).below(CommandId::FIRST_SEQUENCE_MAX), 1)
}
seed! { in checked_hard_state:
    mutant!(M34, {
        if commit < log.last && applied.index < log.last {
            let detail = format!("the log ends at {} with commit {commit}", log.last);
            return Err(CoreError::CorruptLog { detail });
        }
    });
    if commit > log.last || applied.term > term
}
seed! { in checked_hard_state: mutant!(M18, commit.max(applied.index), commit) }
seed! { in raft_config: mutant!(M24, ReadOnlyOption::Safe, ReadOnlyOption::LeaseBased) }

// core/proposals/pace.rs
seed! { in room: mutant!(M192, self.window.min(most), most) }

// core/membership/peers.rs
seed! { in update: self.is_new = mutant!(M149, false, self.is_new); }
seed! { in hear: mutant!(M129, refusal.is_some(), false) }
seed! { in hear: mutant!(M134, changed < known && !self.was_notified(from, now), false) }
seed! { in refusal: mutant!(M135, target.was_removed(from), false) }
seed! { in refusal: mutant!(M146, target.origin(from), target.get(from)?.origin) }
seed! { in refusal: (!mutant!(M37, is_same, true)).then_some(RemovalReason::DataLost) }

// core/proposals.rs
seed! { in add: mutant!(M193, (self.is_urgent)(&payload), false) }
seed! { in queue_again:
    mutant!(M21, { again = self.rename(again) });
    for (sequence, is_urgent) in again
}
seed! { in finish: mutant!(M74, id.incarnation == self.incarnation, true) }
seed! { in finish:
    let pending = mutant!(M22, pending?, pending.expect("every answer is waited for"));
}
seed! { in finish:
    mutant!(M101, { return Some(self.exchange(pending)) });
    Some(pending.ticket)
}
seed! { in expire:
    added! {
        if ever_sent {
            mutant!(M55, { continue });
        }
    }
    let error
}
seed! { in expire: let error = if mutant!(M56, ever_sent, false) }

// core/history.rs
seed! { in elects_old_log: mutant!(M418, candidate < tip.end(), candidate.0 < tip.term) }
seed! { in agrees_with: mutant!(M420, relation == Relation::Forked, false) }
seed! { in check_eras: mutant!(M421, !own.is_same(named), own.first != named.first) }

// core/membership/quorum_check.rs
seed! { in quorum_responds: mutant!(M128, target.has_majority(is_alive), true) }

// core/reads.rs
seed! { in start_round: let context = mutant!(M17a, self.next_context, 1); }
seed! { in next_request: mutant!(M19b, self.requested <= before, false) }
seed! { in confirm_request: mutant!(M81, first.id <= response.id, true) }
seed! { in confirm_request:
    mutant!(M20, { assert!(response.id + 1 == self.next_request, "responses come in order") });
    if response.incarnation != self.incarnation
}
seed! { in confirm_request:
    mutant!(M320, response.id >= self.next_request, response.id + 1 != self.next_request)
}
seed! { in confirm_request: mutant!(M163, last < committed, false) }
seed! { in confirm_request: let index = LogIndex::new(mutant!(M57, response.index, 0)); }
seed! { in take_ready: if *entry.key() > mutant!(M71, applied, applied.next()) }
seed! { in expire: mutant!(M19b, !request.reads.is_empty(), true) }

// core/ready.rs
seed! { in process_readies:
    mutant!(M153, { self.reads.date_rounds(now) });
    self.confirm_reads(&mut ready);
}
seed! { in apply_later:
    self.outputs.apply.push(to_log_entry(entry));
    mutant!(M26, { self.forget_unless_leader() });
}
seed! { in append_later:
    added! { let then_send = mutant!(M69, then_send, self.send_early(then_send)); }
    let mut batch = LogBatch::default();
}
seed! { in append_later:
    mutant!(
        M147,
        is_new.then_some(present),
        ready.hs().filter(|_| must_sync).map(hard_state)
    )
}
seed! { in append_later:
    mutant!(M40, { self.forget_term(&mut batch) });
    self.raw.advance_append_async(ready);
}
seed! { in append_later: mutant!(M80, self.appends.idle(), true) }
seed! { in append_later: sync: mutant!(M31, must_sync, false) }
seed! { in append_later:
    self.outputs.appends.extend(self.appends.start(append, now));
    mutant!(M03, { self.persisted_early(number, true) });
    mutant!(M82, { self.persisted_early(number, false) });
}
seed! { in hard_state: vote: mutant!(M39, state.vote, 0) }

// core/snapshots/received.rs
seed! { in is_of: mutant!(M119, self.name == *name, true) }
seed! { in give_up: mutant!(M121, now - kept.since > pause_max, false) }

// core/membership/reconfiguration.rs
seed! { in apply_membership_changes:
    mutant!(M29, {
        if before == result {
            continue;
        }
    });
    let impossible = |detail: String|
}
seed! { in apply_membership_changes: mutant!(M126, self.reads.forget_confirmed(), ()) }
seed! { in pump_membership:
    mutant!(M28, { self.raw.raft.pending_conf_index = 0 });
    let is_busy = self.raw.raft.has_pending_conf()
        || self.raw.raft.lead_transferee.is_some()
        || !self.raw.raft.commit_to_current_term();
}
seed! { in pump_membership: mutant!(M136, self.hand_over_to(&present, now), ()) }
seed! { in propose_change:
    mutant!(M29, {
        let _counted = self.raw.apply_conf_change(&change.to_raft());
        self.show_membership();
    });
    self.after_raft();
}

// core/log/flushes.rs, damage
seed! { in purge_damaged:
    last.min(mutant!(M375, self.flushes.durable, self.applied.index))
}

// core/repair.rs
seed! { in pump_repair: if mutant!(M391, is_due, false) && !self.appends.replacing() }
seed! { in repairing_head: mutant!(M392, log.match_term(metadata.index, metadata.term), false) }

// core/requests.rs
seed! { in pump_reads:
    mutant!(M23, { self.confirm_unasked(now) });
    mutant!(M25, { self.confirm_if(!self.raw.raft.commit_to_current_term(), now) });
    mutant!(M41d, { self.confirm_if(self.raw.raft.lead_transferee.is_some(), now) });
    mutant!(M152, { self.forget_ended_transfer() });
    if self.may_read_by_clock(now)
}
seed! { in on_read_request: if mutant!(M440, is_quorum, is_quorum || self.leads()) && }
seed! { in pump_reads: if self.reads.wants_round() && mutant!(M19a, responses, true) }
seed! { in pump_reads:
    mutant!(M17b, { return self.forward_reads(now) });
    let before = now - self.tuning.heartbeat_interval;
}

// core/snapshots.rs
seed! { in on_snapshot_opened: mutant!(M96, self.retention.hold(to, position.index), ()) }
seed! { in on_snapshot_opened:
    metadata.set_conf_state(conf_state_of(&mutant!(M53, membership,
        Membership::of_voters([self.member]))));
}
seed! { in on_snapshot_sent:
    if pauses {
        mutant!(M120, { self.retention.release(to) });
    }
}
seed! { in on_snapshot_sent:
    mutant!(M42b, self.snapshots.outgoing.end(to),
        if end == SnapshotEnd::Delivered { self.snapshots.outgoing.end(to) })
}
seed! { in on_snapshot_staged:
    mutant!(M11, { self.outputs.discard.extend((1..id).filter(|_| !free)) });
    if !free
}
seed! { in on_snapshot_staged: mutant!(M148, self.reconfiguration.clear(), ()) }
seed! { in end_applied_elsewhere: for id in mutant!(M122, applied, Vec::new()) }

// core/log/tail.rs
seed! { in append: mutant!(M76, drop(self.terms.split_off(&first)), ()) }
seed! { in shrink: mutant!(M75, self.unapplied.index, u64::MAX) }

// core/ticks.rs
seed! { in advance_clock: mutant!(M77, !self.appends.replacing(), true) }

// core/elections/transfers.rs
seed! { in yield_if_stalled: if !mutant!(M94, stalled, false) || !self.leads() }
seed! { in yield_if_stalled: mutant!(M321, is_ahead && lag * BETTER_FACTOR <= writing, true) }

// machine.rs
seed! { in go_on_after: mutant!(M119, source.part() == *part, true) }

// recovery.rs
seed! { in recover:
    // For M32.
    added! { mutations::cut_to(log, tail.last())?; }
    let contained = tail.position(applied.index) == Some(applied);
    if mutant!(M27a, !contained, false)
}
seed! { in begin: log.begin_at(mutant!(M161, first, 1)) }
seed! { in read_tail: mutant!(M32, return Err(RecoveryError::Log(error)), break) }
seed! { in begin: return mutant!(M312, log.begin(), Ok(log.state().incarnation + 1)); }
