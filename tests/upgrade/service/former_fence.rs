// A write with a fence, as the releases before 0.2 have it.

fn passes_fence(db: &Client, guard: &quorate::recipes::Guard) -> Outcome<bool> {
    Ok(db.txn().when(guard.held()).then(put("fenced", "")).commit().wait()?.succeeded)
}
