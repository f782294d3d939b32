use std::task::{Context, Waker};

use quorate_types::SplitMix64;

use super::*;

const MIB: u64 = 1 << 20;
const START: Instant = Instant::ZERO;

fn pool() -> Arc<ResponsePool> {
    ResponsePool::new(ByteSize::mib(16))
}

fn is_signalled(turn: &ReadTurn) -> bool {
    turn.signal.poll(&Context::from_waker(Waker::noop())).is_ready()
}

fn unsent(pool: &Arc<ResponsePool>, size: u64) -> UnsentResponses {
    let mut unsent = UnsentResponses::new(pool.clone());
    unsent.set_size(size as usize, START);
    unsent
}

/// Time stands still, so a lost signal would leave a read waiting.
#[test]
fn all_reads_end_and_only_one_exceeds_the_pool() {
    for seed in 0..200 {
        let pool = pool();
        let mut random = SplitMix64::new(seed);
        let mut reads: Vec<(ReadTurn, u64, u64, bool)> = Vec::new();
        let mut sent: Vec<UnsentResponses> = Vec::new();
        for round in 0..20_000 {
            if round < 300 && random.below(10) == 0 {
                let mut turn = ReadTurn::new(pool.clone());
                let waits = !turn.reserve_step(0, START);
                reads.push((turn, 0, STEP_SIZE << random.below(6), waits));
            }
            sent.retain(|_| random.below(30) > 0);
            let index = random.below(reads.len().max(1) as u64) as usize;
            let Some((turn, size, end, waits)) = reads.get_mut(index) else { continue };
            if !*waits || is_signalled(turn) {
                *waits = !turn.reserve_step(*size, START);
                *size += if *waits { 0 } else { STEP_SIZE };
            }
            if size == end {
                sent.push(unsent(&pool, *size));
                reads.remove(index);
            }
            assert!(pool.usage().0 <= ByteSize::mib(16 + 8 + 64), "seed {seed}");
        }
        assert_eq!((reads.len(), pool.usage()), (0, (ByteSize::new(0), 0)), "seed {seed}");
        assert!(!pool.is_tight());
    }
}

#[test]
fn reads_that_are_not_polled_lose_their_turn() {
    let pool = pool();
    let [mut working, mut waiting, mut last] = [(); 3].map(|()| ReadTurn::new(pool.clone()));
    assert!(working.reserve_step(50 * MIB, START));
    assert!(!waiting.reserve_step(0, START) && !last.reserve_step(0, START));
    let later = START + ABANDONED_AFTER;
    assert!(last.reserve_step(0, later));
    assert!(working.reserve_step(52 * MIB, later) && !last.reserve_step(2 * MIB, later));
}

#[test]
fn a_read_keeps_its_turn_through_a_long_step() {
    let pool = pool();
    let [mut working, mut waiting] = [(); 2].map(|()| ReadTurn::new(pool.clone()));
    assert!(working.reserve_step(50 * MIB, START));
    working.keep(START + ASKING_INTERVAL);
    assert!(!waiting.reserve_step(0, START + ABANDONED_AFTER));
}

#[test]
fn a_moderate_read_passes_a_slow_caller_and_a_stalled_one_gives_way() {
    let pool = pool();
    let mut slow = unsent(&pool, 50 * MIB);
    let mut turn = ReadTurn::new(pool.clone());
    let later = START + STALLED_AFTER;
    assert!(turn.reserve_step(4 * MIB, later) && !slow.is_in_the_way(later));
    assert!(!turn.reserve_step(8 * MIB, later) && slow.is_in_the_way(later));
    slow.note_progress(later);
    assert!(!slow.is_in_the_way(later));
    drop(slow);
    assert!(is_signalled(&turn) && turn.reserve_step(8 * MIB, later));
}

#[test]
fn many_stalled_callers_give_way_although_no_read_waits() {
    let pool = pool();
    let mut all = Vec::from_iter((0..100).map(|_| unsent(&pool, MIB)));
    all.retain(|it| !it.is_in_the_way(START + STALLED_AFTER));
    assert_eq!(all.len(), 33);
}
