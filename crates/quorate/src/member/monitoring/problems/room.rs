//! The texts of the problems about room.

use std::time::Duration;

use quorate_client::monitoring::ProblemKind;
use quorate_types::ByteSize;

use super::Problem;

pub(super) fn describe(problem: &Problem) -> String {
    match problem {
        Problem::MemoryShort { size, limit, others, kept, time_left } => {
            let mut text = format!(
                "the state takes {} of memory, and has room for {}",
                rounded(*size),
                rounded(*limit)
            );
            if let Some(others) = others {
                text += &format!(
                    " beside the {} that the rest of the container uses",
                    rounded(*others)
                );
            }
            text += &describe_time_left(*time_left);
            if kept > size {
                text += &format!("; the allocator keeps {} of deleted rows", rounded(*kept));
            }
            text
        }
        Problem::SpaceShort { size, limit, time_left, is_of_disk } => format!(
            "the state takes {}, and has room for {} {}{}",
            rounded(*size),
            rounded(*limit),
            if *is_of_disk { OF_DISK } else { "by its quota" },
            describe_time_left(*time_left)
        ),
        Problem::HistoryShortened { revision } => {
            format!("the history before revision {revision} was given up for room")
        }
        Problem::HoldsReleased { revision } => format!(
            "deliveries that are behind revision {revision} held too much history, and may miss \
             changes"
        ),
        Problem::NoRoomForSnapshot => {
            "the state of the other members does not fit on this member's disk".to_owned()
        }
        Problem::DiskFull => {
            "a member's disk is full, apart from the room to rewrite its data".to_owned()
        }
        Problem::HistoryGrows { percent } => {
            format!("space is running out, and {percent} % of the store is history")
        }
        Problem::DataAsideFillsDisk { folders, size } => {
            let folders = Vec::from_iter(folders.iter().map(|path| path.display().to_string()));
            format!(
                "data that were put aside take {} MiB of the disk, in {}",
                size.bytes().div_ceil(1 << 20),
                folders.join(", ")
            )
        }
        _ => unreachable!("the other problems are not about room"),
    }
}

/// Returns the remedy for the kind of room that is short, also once that is used up.
pub(super) fn remedy(problem: &Problem) -> &'static str {
    match problem {
        Problem::MemoryShort { size, kept, .. } if kept > size => {
            "restart the process, or give it more memory"
        }
        Problem::MemoryShort { .. } => ProblemKind::MemoryShort.row().remedy,
        Problem::SpaceShort { is_of_disk: true, .. } => {
            "delete keys, or enlarge the disk or free space on it"
        }
        _ => "delete keys, or raise space_quota",
    }
}

fn describe_time_left(time: Option<Duration>) -> String {
    if time == Some(Duration::ZERO) {
        return "; it is full, and refuses writes that add data".to_owned();
    }
    let Some(seconds) = time.map(|time| time.as_secs()) else { return String::new() };
    let time = match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} minutes", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    };
    format!("; at the present growth it is full in {time}")
}

/// Returns a size in whole MiB, or in KiB if it is small.
fn rounded(size: ByteSize) -> String {
    match size.bytes() >> 20 {
        0..10 => format!("{} KiB", size.bytes() >> 10),
        mib => format!("{mib} MiB"),
    }
}

const OF_DISK: &str = "on a disk, which also keeps room for its log and for copies of the state";
