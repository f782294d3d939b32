//! The seeded bugs of this crate. `quorate-mutate` describes the notation.

use quorate_types::seed;

// apply/queues.rs
seed! { in stamp_item: mutant!(M158, txn.success[0] = put.into(), ()) }
seed! { in first_item: mutant!(M158, create_revision < oldest.create_revision, false) }

// auth.rs
seed! { in verified_user: mutant!(M209, user.password_set_at, self.revision()) }
seed! { in verified_user: mutant!(M210, verified_at >= valid_from, true) }

// auth/change.rs
seed! { in change: mutant!(M304, change.after != realm.revision(), false) }
seed! { in grant_permission: mutant!(M306, self.takes_rights = true, ()) }

// auth/decide.rs
seed! { in check: mutant!(M300, wanted == name, wanted == name || !name.is_empty()) }
seed! { in check: mutant!(M301, user.has_role(role), true) }
seed! { in check:
    added! {
        if matches!(need, Need::Nodes { .. }) {
            mutant!(M305, { return Ok(()) });
        }
    }
    match (need, self)
}

// auth/key_set.rs
seed! { in range: mutant!(M207, RangeEnd::Never, RangeEnd::Before(range_end.clone())) }

// auth/needs.rs
seed! { in of_txn: mutant!(M200, of_txn(nested, check)?, ()) }
seed! { in of_put: if mutant!(M201, *prev_kv, false) }
seed! { in of_put: mutant!(M202, *lease != 0, false) }
seed! { in needs: mutant!(M203, keys(Read, start, b"\0"), keys(Read, start, b"")) }
seed! { in needs: mutant!(M204, check(Need::AnyUser), Ok(())) }
seed! { in needs: mutant!(M205, request.keys, false) }
seed! { in needs: mutant!(M212, range.is_header_only(), false) }
seed! { in of_command: mutant!(M213, check(Need::Root), Ok(())) }
seed! { in of_command: mutant!(M302, alarm.action == AlarmAction::Get as i32, true) }
seed! { in of_delete: if mutant!(M303, *prev_kv, false) }

// auth/rows.rs
seed! { in decode:
    mutant!(M208, RealmHead::decode(record).ok()?,
        RealmHead { is_enabled: false, ..RealmHead::decode(record).ok()? })
}

// members/membership.rs
seed! { in change: mutant!(M133, request.after != self.changed, false) }
seed! { in remove:
    mutant!(M132, { removed.id = 0 });
    self.removed.push(removed);
}
seed! { in promote: mutant!(M131, std::mem::take(&mut member.replaces), 0) }

// members/sessions.rs
seed! { in admit:
    session.raise_floor(mutant!(M51, floor, floor + 1));
    mutant!(M73, fresh, true)
}

// apply/compaction.rs
seed! { in check_holds: mutant!(M254, self.cluster.alarms.is_full(), false) }

// apply/delivery.rs
seed! { in advance:
    mutant!(M220, advance.position, delivery::Position::at(advance.position.revision + 1))
}
seed! { in claim:
    mutant!(M255, { self.cluster.alarms.check_write()? });
    self.hold(caller, hold)?;
}

// apply/restore.rs
seed! { in restores: mutant!(M250, request.includes_leased, true) }
seed! { in visit_keys: mutant!(M439, !conflicts, true) }
seed! { in check_restore: mutant!(M252, space_of(&put), 0) }
seed! { in check_restore: mutant!(M256, put.lease != 0, false) }

// apply/keys.rs
seed! { in put: mutant!(M66, old.attributes.create_revision, revision.main) }
seed! { in put: mutant!(M83, self.changeset.add_version(key, old.revision, end), ()) }
seed! { in doomed:
    mutant!(M67, { doomed.truncate(doomed.len().saturating_sub(1).max(1)) });
    let last = doomed.last().filter(|_| budget.is_spent());
}
seed! { in txn:
    mutant!(M12, check(&*self.changeset, self.head, request, &mut path)?, path.rewind())
}

// apply/leases.rs
seed! { in execute: mutant!(M84, lease.renewed_at == LogIndex::new(self.renewed_at), true) }
seed! { in end_lease:
    mutant!(M85, { keys.truncate(keys.len().saturating_sub(usize::from(is_last))) });
    for key in &keys
}

// store/garbage.rs
seed! { in collect: mutant!(M09, self.target - 1, self.target) }
seed! { in collect: let is_garbage = main <= mutant!(M10, last, self.target); }

// keys/hash.rs
seed! { in add:
    added! {
        if is_tombstone {
            mutant!(M54, { return });
        }
    }
    let mut kv
}

// keys/net_changes.rs
seed! { in add:
    mutant!(M355, { known.before = before });
    known.after = after;
}

// keys/old_range.rs
seed! { in new: NetChanges::new(mutant!(M38f, at, at - 1), current) }
seed! { in was_there: mutant!(M38f, since <= at, since < at) }
seed! { in count_before: mutant!(M356, change.after.is_some(), true) }

// keys/response.rs
seed! { in new: mutant!(M38g, !request.keys_only || is_sorted_by_value, true) }
seed! { in direction_to_limit: _ => mutant!(M38a, None, Some(Direction::Forward)), }
seed! { in direction_to_limit: Some(mutant!(M513, Direction::Backward, Direction::Forward)) }
seed! { in passes: mutant!(M38c, revision >= min, revision > min) }
seed! { in respond: kvs.truncate(mutant!(M38e, limit, limit - 1)); }
seed! { in respond: mutant!(M38g, kv.value = Bytes::new(), ()) }
seed! { in respond: let count = mutant!(M38b, found.count, kvs.len() as i64); }
seed! { in sort: kvs.sort_by(|a, b| mutant!(M38d, compare(b, a), compare(a, b))); }

// keys/txn.rs
seed! { in step: return Ok(Some(mutant!(M68, holds, holds || kv.version == 0))); }

// read/renewals.rs
seed! { in responses: entry.commands.iter().filter(|_| mutant!(M340, at > index, false)) }
seed! { in responses: mutant!(M342, self.reader.shared.lessor().postpone(id, now), ()) }
seed! { in renewed: Obstacle::Revocation => mutant!(M341, true, false), }

// lease/timing.rs
seed! { in extend: Some(stamp) if mutant!(M344, timed.is_extended, false) }
seed! { in tick: mutant!(M87, self.extend(now), self.stamp_new(now)) }
seed! { in tick: if mutant!(M97, !leads, false) }
seed! { in remaining: mutant!(M102, stamp.expiry.saturating_since(now), lease.time_to_live()) }
seed! { in tick: mutant!(M307, commands.extend(self.checkpoint(now)), ()) }

// snapshot/reader.rs
seed! { in rows_block:
    added! {
        if table == crate::SESSIONS {
            mutant!(M52, { continue });
        }
    }
    let mut builder
}
seed! { in rows_block: builder.add(&key, &mutant!(M16, value, self.as_promised(&key, value))); }

// store.rs
seed! { in apply_run: mutant!(M02, batch.put(META, HEAD_KEY, head.encode()), ()) }
seed! { in apply_run:
    mutant!(M01, { self.engine().write(&mutations::head_alone(&head))? });
    self.write_run(batch, exclusion)?;
}
seed! { in apply_run:
    mutant!(M02, { self.engine().write(&mutations::head_alone(&head))? });
    self.shared.lessor().notify(&leases, self.leases.count());
}
seed! { in publish_run: mutant!(M211, self.shared.wake_watches(), ()) }
seed! { in install:
    mutant!(M206, { derived.cluster.auth = std::mem::take(&mut self.cluster.auth) });
    self.shared.reveal_with(&derived.cluster.auth.state);
}
seed! { in install: mutant!(M64, self.sessions = derived.sessions, ()) }
seed! { in install: mutant!(M86, self.leases = derived.leases, ()) }
seed! { in install: mutant!(M04, self.headers.clear(), ()) }
seed! { in install: mutant!(M65, self.shared.publish(&self.head), ()) }
seed! { in load:
    mutant!(M09, Head::read(|key| view.get(META, key))?,
        mutations::at_newest(Head::read(|key| view.get(META, key))?, view)?)
}
seed! { in open: mutant!(M313, take_back_parts(&shared, &derived.head, &mut derived.leases)?, ()) }

// history/differences.rs
seed! { in content: mutant!(M217, kv.lease, 0) }
seed! { in is_bookkeeping: mutant!(M251, is_marked || is_position || is_failed_key(key), false) }

// history/holds.rs
seed! { in strictest: floor.max(mutant!(M219, position - 1, position)) }

// history/holds/hold.rs
seed! { in is_idle: mutant!(M253, position >= last, false) }
seed! { in add_changes: mutant!(M257, self.is_idle(), true) }

// usage/accounts.rs
seed! { in end_command: if mutant!(M218, !is_applied, false) }

// apply/changeset.rs
seed! { in drain: headers.set(key, mutant!(M79, header, header.or(headers.get(key).flatten()))); }
seed! { in keep_value: mutant!(M216, old.is_single_copy, false) }

// v2/board.rs
seed! { in replace: mutant!(M143, self.lessor.replace(v2.timers.leases()), ()) }

// v2/change.rs
seed! { in remove: mutant!(M138, self.timers.remove_all(&below(&key)), ()) }

// read/v2_events.rs
seed! { in v2_update: mutant!(M144, wait.index < head.oldest, false) }
seed! { in v2_update:
    mutant!(M145, wait.wants(&event), {
        wait.wants(&V2Event { is_refresh: false, ..event.clone() })
    })
}
seed! { in queries: let span = match (mutant!(M141, wait.recursive, false), key.is_empty()) }
seed! { in queries:
    added! { let above = above.filter(|_| mutant!(M142, true, false)); }
    std::iter::once(WatchQuery::new(span, from)).chain(above)
}

// v2/paths.rs
seed! { in below: let end = mutant!(M139, after(key), [key, &[0xff]].concat().into()); }

// read/v2_nodes.rs
seed! { in walk: mutant!(M140, is_hidden || !self.is_recursive, !self.is_recursive) }

// v2/timers.rs
seed! { in set: mutant!(M137, self.ids.remove(node), None) }

// watch/announcer.rs
seed! { in reset:
    mutant!(M06,
        mutant!(M15, from.max(announced + 1), from.max(announced + 1).min(head.revision + 1)),
        head.compact_revision.max(1))
}
seed! { in register: mutant!(M36, from.revision <= state.revision, false) }

// read/watch.rs
seed! { in watch_now:
    mutant!(M05, {
        let revision = self.shared().announcer().outlook(query.from, 0).revision;
        return Ok(BatchBuilder::new(query, self.limits).finish(query.from, revision));
    });
    let mut query = query.clone();
}
seed! { in watch_part:
    Ok(BatchBuilder::new(query, self.limits).finish(mutant!(M14, from,
        WatchPosition::at(revision + 1)), revision))
}
seed! { in read_history:
            added! { let end = mutant!(M07, end, collector.repeating(last, end)); }
    Ok(collector.finish(end, last))
}
seed! { in check_compacted:
    mutant!(M08, Err(refusal), Ok(WatchPosition::at(compact_revision.max(0))))
}

// expiry.rs
seed! { in tick: let deadline_ms = mutant!(M430, tick.time_ms, tick.previous_ms).saturating_add }
seed! { in end_command: if mutant!(M431, !is_applied, false) }

// expiry/records.rs
seed! { in layout_at: Some(first) if mutant!(M518, revision >= first, first > 0) }

// keys/turns.rs
seed! { in wait: mutant!(M432, wait_behind(ahead, key), None) }

// apply/group.rs
seed! { in group:
    mutant!(M450, with_source_revisions(grouped, &results), {
        let mut request = grouped.request;
        request.txn.compare.drain(..grouped.sources.len());
        Some(request)
    })
}

// apply/idempotency.rs
seed! { in extended_once: mutant!(M433, self.first_result(receipt, &home)?, None) }
seed! { in owned_key: mutant!(M451, handle.user().is_some(), false) }

// apply/jobs.rs
seed! { in step_job: mutant!(M434, header.attributes.create_revision == request.token, true) }
seed! { in claimed_keys: mutant!(M507, self.jobs.is_labelled(folder, id), false) }

// apply/job_groups.rs
seed! { in settle_job: mutant!(M508, label.has_steps, false) }

// apply/job_groups/restored.rs
seed! { in make_whole: mutant!(M509, states.into_iter(), Vec::new().into_iter()) }

// apply/labelled_jobs.rs
seed! { in settle_jobs: mutant!(M480, self.revision(), 1) }

// apply/job_groups/admission.rs
seed! { in review_job: mutant!(M491, self.has_key(LATER, &job.id)?, false) }

// keys/indexes/tracker.rs
seed! { in note_value: mutant!(M492, keys.is_live(&joined(&layout.marks, name))?, false) }

// apply/follow_up.rs
seed! { in settle: mutant!(M484, self.follow_up(marks), Ok::<(), RequestError>(())) }

// keys/fronts.rs
seed! { in note: mutant!(M488, front.insert(key, KEYS_MAX), ()) }

// keys/absences.rs
seed! { in reaches_back: mutant!(M489, self.slot(key).load(Ordering::SeqCst), 0_i64) }

// keys/index_states.rs
seed! { in note: mutant!(M490, key.contains(&b'%'), false) }

// usage/turnover.rs
seed! { in need:
    mutant!(M494, if is_trade { RoomNeed::Rest } else { RoomNeed::Nothing },
        RoomNeed::Room)
}

// usage/reserve.rs
seed! { in repay: mutant!(M495, self.current.saturating_sub(size), self.current) }

// apply/extended.rs
seed! { in check_permanent: mutant!(M520, self.timer(key, &current)?.is_some(), false) }

// history/differences.rs
seed! { in has_other_expiry: Ok(mutant!(M521, one != other, one.is_some() != other.is_some())) }

// members/jumps.rs
seed! { in jump_distance: mutant!(M529, time_us - from, 0) }

// auth/decide.rs
seed! { in check_lease: mutant!(M530, !is_owner, false) }
