//! Records the time that has passed when a member closes. If all members close, they count on from
//! what the log says.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_mvcc::Lessor;
use quorate_types::Instant;

use super::Maintenance;
use super::expiry::ExpiryTicker;
use crate::client::Client;
use crate::client::base::background::before;
use crate::error::Error;
use crate::member::{Member, PendingCommand};

/// What measures the times to live of keys, leases and v2 nodes.
pub(crate) struct TtlClocks {
    ticker: Arc<Mutex<ExpiryTicker>>,
    lessors: [Lessor; 2],
}

/// The commands that a closing member awaits. Without a quorum it gives them up.
pub(crate) struct LastCommands {
    pending: Vec<PendingCommand>,
    deadline: Instant,
}

impl Maintenance {
    pub(crate) fn ttl_clocks(&self) -> TtlClocks {
        TtlClocks { ticker: self.expiry.clone(), lessors: self.lessors.clone() }
    }
}

impl LastCommands {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M456))]
    pub(crate) fn propose(member: &Member) -> Self {
        let clock = member.reader().ok().map(|reader| reader.expiry_clock());
        let now = member.now();
        let mut commands = Vec::new();
        if let Some(clock) = clock
            && member.driver.probe().leader.is_some()
            && member.takes_writes()
        {
            let TtlClocks { ticker, lessors } = &member.ttl_clocks;
            commands.extend(lessors.iter().flat_map(|lessor| lessor.commands_at_close(now)));
            commands.extend(ticker.lock().last_tick(now, clock).map(Into::into));
        }
        let timeout = TIMEOUT_MAX.min(TIMEOUT_MIN + member.driver.last_sync() * SYNCS);
        let pending = commands.iter().map(|command| member.propose(command, timeout)).collect();
        Self { pending, deadline: now + timeout }
    }

    pub(crate) async fn ended(self, client: &Client) -> Result<(), Error> {
        for pending in self.pending {
            before(client, self.deadline, pending).await?;
        }
        Ok(())
    }

    pub(crate) fn wait(self, member: &Member) {
        for mut pending in self.pending {
            let _ended = pending.wait_timeout(self.deadline.saturating_since(member.now()));
        }
    }
}

/// The fsync in flight, that of the commands, and one for a slower follower.
const SYNCS: u32 = 3;

const TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// A disk that hangs must not use up the grace period of the process.
const TIMEOUT_MAX: Duration = Duration::from_secs(8);
