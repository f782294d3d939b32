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

// member/maintenance/space/alarm.rs
seed! { in step: mutant!(M496, ended.push(facts.member), ()) }

// member/maintenance/space/giving_way.rs
seed! { in step: mutant!(M366, compaction_up_to(reader, Some(target))?, None) }

// member/room.rs
seed! { in admits: mutant!(M365, size <= bytes, size <= bytes.max(512)) }

// member/space_quota.rs
seed! { in lacks_room: mutant!(M116, command.space_cost(), command.space_cost().max(512)) }
seed! { in check_share: mutant!(M259, usage.old_bytes > limit, false) }

// member/staging.rs
seed! { in finish: mutant!(M393, reader.applied().index < position.index, false) }

// member/maintenance/expiry.rs
seed! { in step: mutant!(M435, now - since, (now - since) * 2) }

// member/maintenance/closing.rs
seed! { in propose: mutant!(M456, ticker.lock().last_tick(now, clock).map(Into::into), None) }

// member/archived.rs
seed! { in lacks_lease: mutant!(M504, reader.archive_lease(), None) }

// replica/process/archive.rs
seed! { in carry_out: mutant!(M502, archive.probe(draw_number()), archive.catalog().map(drop)) }

// replica/process/shipment.rs
seed! { in ship:
    mutant!(M505, archive.has_last_claim(shipment.cluster, shipment.generation)?, true)
}

// replica/archived.rs
seed! { in has_saved: mutant!(M506, last >= revision, last + 3 >= revision) }

// member/maintenance/downtime/counter.rs
seed! { in step: let is_current = mutant!(M522, !has_overdue_timers(clock, confirmed_ms), true) }
