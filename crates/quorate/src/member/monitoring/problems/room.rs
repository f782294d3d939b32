//! The texts of the problems about room.

use std::fmt;
use std::time::Duration;

use quorate_types::ByteSize;

use super::Problem;

pub(super) fn describe(problem: &Problem, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match problem {
        Problem::MemoryShort { size, limit, others, kept, time_left } => {
            write!(
                f,
                "the state takes {} of memory, and has room for {}",
                rounded(*size),
                rounded(*limit)
            )?;
            if let Some(others) = others {
                write!(f, " beside the {} that the rest of the container uses", rounded(*others))?;
            }
            describe_time_left(*time_left, f)?;
            if kept > size {
                return write!(
                    f,
                    "; the allocator keeps {} of deleted rows, so restart the process, or give \
                     it more memory",
                    rounded(*kept)
                );
            }
            f.write_str(
                "; delete keys, give it more memory, or build with the feature rocksdb and set \
                 engine to rocksdb, which converts each replica at its next start",
            )
        }
        Problem::SpaceShort { size, limit, time_left } => {
            write!(f, "the state takes {}, and has room for {}", rounded(*size), rounded(*limit))?;
            describe_time_left(*time_left, f)?;
            f.write_str(
                "; delete keys, or raise space_quota or enlarge the disk, whichever is less",
            )
        }
        Problem::HistoryShortened { revision } => write!(
            f,
            "the history before revision {revision} was given up for room; keep less history, or \
             give the store more room; with compact_when_full off, writes are refused instead"
        ),
        Problem::HoldsReleased { revision } => write!(
            f,
            "deliveries that are behind revision {revision} held too much history, and may miss \
             changes; start their consumers, or remove them"
        ),
        Problem::NoRoomForSnapshot => f.write_str(
            "the state of the other members does not fit on this member's disk; free space, \
             or enlarge the disk",
        ),
        Problem::DiskFull => f.write_str(
            "a member's disk is full, apart from the room to rewrite its data; free space to \
             resume writes",
        ),
        Problem::HistoryGrows { percent } => write!(
            f,
            "space is running out, and {percent} % of the store is history; compact it, or set \
             compact_when_full or keep_history"
        ),
        _ => unreachable!("the other problems are not about room"),
    }
}

fn describe_time_left(time: Option<Duration>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if time == Some(Duration::ZERO) {
        return f.write_str("; it is full, and refuses writes that add data");
    }
    let Some(seconds) = time.map(|time| time.as_secs()) else { return Ok(()) };
    f.write_str("; at the present growth it is full in ")?;
    match seconds {
        0..120 => write!(f, "{seconds} s"),
        120..7_200 => write!(f, "{} minutes", seconds / 60),
        7_200..172_800 => write!(f, "{} hours", seconds / 3_600),
        _ => write!(f, "{} days", seconds / 86_400),
    }
}

/// Returns a size in whole MiB, or in KiB if it is small.
fn rounded(size: ByteSize) -> String {
    match size.bytes() >> 20 {
        0..10 => format!("{} KiB", size.bytes() >> 10),
        mib => format!("{mib} MiB"),
    }
}
