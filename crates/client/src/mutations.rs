//! The seeded bugs of this crate. `quorate-mutate` describes the notation.

use quorate_types::seed;

// client/base/background.rs
seed! { in persist: if !mutant!(M109, is_open, false) }

// client/keys/lease.rs
seed! { in is_lost_at: mutant!(M90, now >= self.alive_until(), false) }
seed! { in take:
    let until = (mutant!(M156, asked, now) + self.ttl).max(self.shared.alive_until());
}
seed! { in take:
    mutant!(M103, { self.shared.set_alive_until(now + self.ttl) });
    self.next = self.next.min(now + RETRY_INTERVAL);
}

// client/keys/range_parts.rs
seed! { in accept: mutant!(M114, response.header.revision, 0) }
seed! { in accept: mutant!(M106, key_after(&last.key), last.key.clone()) }

// client/keys/staleness.rs
seed! { in read_within: mutant!(M221, age < staleness_max, age < Duration::MAX) }

// client/locks/double_barrier.rs
seed! { in come: mutant!(M111, barrier.no_round_but(seen.round), entry.held()) }
seed! { in begin: mutant!(M110, mod_revision(self.left_key()).less(seen + 1), entry.held()) }

// client/locks/election.rs
seed! { in take:
    mutant!(M100, { self.undelivered.clear() });
    self.undelivered.push_back((response.header, event.kv));
}

// client/base/version_gate.rs
seed! { in has_writable_version: >= mutant!(M519, COMMANDS_VERSION_MIN, COMMANDS_VERSION_MIN - 1) }

// client/locks/items.rs
seed! { in take: mutant!(M155, watch.from_revision(revision + 1), watch) }
seed! { in put_back: if mutant!(M117, is_over, !matches!(error, Error::TimedOut)) }
seed! { in take_or_revision: let mut names_item = mutant!(M89, false, true) }
seed! { in request: mutant!(M89, txn.comparing(untaken), txn) }

// client/locks/ownership.rs
seed! { in check_lost: mutant!(M261, self.is_gone(found), false) }

// client/locks/queue_entry.rs
seed! { in take_only: mutant!(M260, entry.queued.is_tied(prefix.as_bytes()).await?, false) }
seed! { in served: mutant!(M107, self.give_up().await?, drop(self)) }

// client/locks/queue_key.rs
seed! { in wait_turn: mutant!(M35, self.confirm(session).await, Ok(Some(Default::default()))) }
seed! { in wait_turn:
    wait_departures(changes, before, allowed).await?;
    mutant!(M88, { return self.confirm(session).await });
}

// client/locks/registry.rs
seed! { in take_back: if let Some(making) = mutant!(M118, making, None) }

// client/locks/rw_lock.rs
seed! { in in_the_way:
    LockMode::Read => mutant!(M157, format!("{}/write/", self.name), format!("{}/", self.name)),
    LockMode::Write => mutant!(M105, format!("{}/", self.name), format!("{}/write/", self.name)),
}

// client/locks/semaphore.rs
seed! { in take: mutant!(M104, semaphore.permits, semaphore.permits + 1) }

// client/locks/session.rs
seed! { in close: mutant!(M108, self.shared.keeper.lose(), ()) }

// client/transactions/transact/request.rs
seed! { in request: mutant!(M115, txn.comparing(is_unchanged), txn) }

// client/transactions/transact/ranges.rs
seed! { in fetch_page:
    mutant!(M514, span.through(last, order), ReadSpan::of(KeySpan::Key(last.clone())))
}

// client/typed/index/complete.rs
seed! { in still_complete: mutant!(M515, conditions.extend(flags.iter().copied().map(lacks)), ()) }

// client/typed/index/writing.rs
seed! { in guard_free_terms: if mutant!(M517, !state.is_hidden, false) }

// client/typed/inserting/sending.rs
seed! { in fail_with:
    mutant!(M516, { return Err(obstacle) });
    match self.send_with
}

// client/base/backend.rs
seed! { in is_local_txn:
    mutant!(M191, {
        return txn.is_serializable() || txn.success.is_empty() && txn.failure.is_empty();
    });
    txn.is_serializable()
}

// client/keys/txn.rs
seed! { in once_reached: let Some(revision) = mutant!(M113, at_least, None) else }

// client/cluster/liveness.rs
seed! { in heard_within: alive_within: mutant!(M128, time, self.alive_within) }

// client/cluster/members.rs
seed! { in settled: mutant!(M150, consensus.health_report.as_deref().is_some_and(is_known), true) }

// dispatch/replies.rs
seed! { in of_write:
    mutant!(M402, { return end(error) });
    write.is_in_doubt = true;
}

// dispatch/requests.rs
seed! { in reroute: write.is_in_doubt = mutant!(M401, true, false); }
seed! { in send_one:
    let tag = mutant!(
        M400,
        Some((write.sequence, floor, after_index)),
        (request.copies == 1).then_some((write.sequence, floor, after_index))
    );
}
seed! { in send_one: Query(head, mutant!(M403, self.revision_seen, 0), query.clone()) }

// client/transactions/transact/commit.rs
seed! { in send:
    GroupedResult::Skipped =>
        mutant!(M436, CommitVerdict::Repeat, CommitVerdict::Committed(header.revision)),
}
seed! { in send:
    mutant!(
        M454,
        verdict_of(txn, &response),
        verdict_of(txn, &ExtendedResponse { header, ..*response })
    )
}

// client/transactions/transact/group.rs
seed! { in add: if mutant!(M453, draft.has_unknown_writes(), false) }

// client/transactions/transact/lane/state.rs
seed! { in settle: *it <= mutant!(M452, self.ticket_last_current, u64::MAX) }

// client/work/schedule/record.rs
seed! { in updating: mutant!(M437, unchanged.into_iter().fold(txn, Txn::comparing), txn) }

// client/work/runner/claim.rs
seed! { in keep_renewing: mutant!(M482, RETRY_INTERVAL.min(interval), *timeout) }

// client/work/jobs/steps.rs
seed! { in key_of_step:
    mutant!(
        M510,
        step_key(&self.queue.folder, self.id.as_bytes(), kind, name),
        step_key(&self.queue.folder, self.id.as_bytes(), kind, &name[..1])
    )
}
seed! { in store_in: mutant!(M511, tx.require(fence), drop(fence)) }

// client/work/jobs/settling.rs
seed! { in withdraw: mutant!(M512, self.claimant, 1) }

// client/work/runner/attempt.rs
seed! { in drop: mutant!(M483, self.end.take(), None) }

// client/work/assignment/participant.rs
seed! { in send_moves:
    mutant!(M438, client.txn().comparing(version(key(number)).equals(0)), client.txn())
}

// remote/switch.rs
seed! { in enter: mutant!(M455, !self.is_draining(), true) }

// client/keys/confirmation.rs
seed! { in time_of: it.0 <= mutant!(M460, revision, i64::MAX) }

// client/keys/watch/follower.rs
seed! { in advance: from_revision(mutant!(M461, next, next + 1)) }

// client/typed/index/writing.rs
seed! { in guard: match mutant!(M485, state.is_hidden, true) }

// client/typed/fields.rs
seed! { in merged: let Some(merged) = mutant!(M486, merged, None::<Bytes>) else }

// client/keys/origin.rs
seed! { in fault_in: if mutant!(M523, *own != client.namespace, false) }

// client/keys/txn/fences.rs
seed! { in add_to: if mutant!(M524, !compare.is_empty(), false) }

// client/locks/queue_scope.rs
seed! { in counts: if mutant!(M525, self == Self::WholePrefix, true) }

// client/typed/storing.rs
seed! { in put_of_value: if mutant!(M526, draft.has_shown(&key), false) }

// client/typed/index/comparison.rs
seed! { in differs: let example = mutant!(M527, self.sample(view, state).await?, None) }

// client/typed/index/writing.rs
seed! { in without_entries:
    if mutant!(M528, state.is_built() && !state.has_work(), !state.is_built() || !state.has_work())
}

// client/work/assignment/shift.rs
seed! { in begin_call: timer(mutant!(M532, next_start, quorate_types::Instant::MAX)) }

// client/work/assignment/shard.rs
seed! { in txn:
    mutant!(M533, self.0.session.client().txn().fenced(self), self.0.session.client().txn())
}

// client/keys/mirror/updater.rs
seed! { in find_last_valid_values: for keys in mutant!(M534, selections(&wanted), Vec::new()) }
