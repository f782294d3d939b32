//! The seeded bugs of this crate. `quorate-mutate` describes the notation.

use quorate_types::seed;

// buffer/engine.rs
seed! { in flush: mutant!(M214, buffer.freeze(&buffer.writer.lock()), ()) }
seed! { in commit:
    let active =
        mutant!(M215, buffer.current().active.successor(), buffer.current().active.clone());
}

// buffer/filter.rs
seed! { in complete: mutant!(M487, self.unread.is_empty(), true) }

// memory/engine.rs
seed! { in shown:
    Ok(mutant!(
        M16,
        &self.content,
        &*Box::leak(Box::new(self.shared.current.read().content.clone()))
    ))
}

// memory/log.rs
seed! { in crash_tearing:
    mutant!(M33, { content.forgotten = false });
    self.shared.latch.clear();
}
seed! { in sync:
    mutant!(M33, {
        if self.is_forgotten(content) {
            return Ok(());
        }
    });
    self.check(FaultPoint::Sync)?;
}
seed! { in append:
    added! {
        if let UndoEntries::Suffix { replaced, .. } = &entries
            && replaced.len() > batch.entries.len()
        {
            mutant!(M30, {
                let kept = replaced.iter().skip(batch.entries.len());
                self.entries.extend(kept.cloned());
            });
        }
    }
    self.note(UndoRecord { hard_state, start, entries });
}

// raft_engine_log/disk.rs
seed! { in create: mutant!(M164, self.guard.sync(&folder, || File::open(&folder)?.sync_all()), ()) }

// raft_engine_log/store.rs
seed! { in write: meta.synced = mutant!(M169, self.synced, self.meta.number); }
seed! { in write: if mutant!(M166, sync, true) }
seed! { in begin_at:
    mutant!(M159, { self.note_ahead()? });
    self.write(meta, true, |_| Ok(()))?;
}
seed! { in drop: let _ = mutant!(M160, self.note(), Ok(())); }
seed! { in begin_at: mutant!(M314, self.note()?, ()) }

// raft_engine_log/tail_check.rs
seed! { in run:
    let file = self.file.open()?;
    if mutant!(M165, !self.end.is_whole(), false)
}

// rocks/engine.rs
seed! { in open_folder: mutant!(M315, pointer.write(path)?, ()) }
