//! What a command does to the current keys, and what it therefore needs of a store without room.

use quorate_kv_api::room::KeyPurpose;

/// The versions that a command has written and ended, by their purpose.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Turnover {
    pub(crate) claims: VersionFlow,
    pub(crate) records: VersionFlow,
    pub(crate) data: VersionFlow,
    /// Whether it stores the first step of a job.
    pub(crate) begins_job: bool,
}

/// Versions of one purpose. Each has the size of its key and value, and [`KEY_SIZE`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VersionFlow {
    pub(crate) written: u64,
    pub(crate) freed: u64,
    /// The number of written versions less that of the ended ones.
    pub(crate) added_count: i64,
}

/// What a command needs. The longer its additions may last, the less of the reserve it may use. So
/// no stream of one kind keeps the kinds above it out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RoomNeed {
    /// It leaves fewer current bytes, and no more data.
    Nothing,
    /// It adds claims, which end by themselves.
    Claim,
    /// It adds claims of a restricted caller.
    TenantClaim,
    /// It adds records, or a lease that may outlast its process for long.
    Record,
    /// It keeps a result, trades a claim for data, or stores the first step of a job. So jobs that
    /// have begun find room for their further steps.
    Rest,
    /// It writes data, and makes no room.
    Room,
}

impl RoomNeed {
    /// Returns whether such a command may leave `taken` bytes of a reserve of `size` taken.
    pub(crate) fn permits(self, taken: u64, size: u64) -> bool {
        let quarters = match self {
            Self::Nothing => return true,
            Self::Claim => 4,
            Self::TenantClaim => 3,
            Self::Record => 2,
            Self::Rest => 1,
            Self::Room => return false,
        };
        taken <= size * quarters / 4
    }
}

impl Turnover {
    pub(crate) fn of(&mut self, purpose: KeyPurpose) -> &mut VersionFlow {
        match purpose {
            KeyPurpose::Claim => &mut self.claims,
            KeyPurpose::Record => &mut self.records,
            KeyPurpose::Data => &mut self.data,
        }
    }

    pub(crate) fn written(&self) -> u64 {
        self.claims.written + self.records.written + self.data.written
    }

    pub(crate) fn freed(&self) -> u64 {
        self.claims.freed + self.records.freed + self.data.freed
    }

    /// Returns what the command needs. `keeps_result` says that it has an idempotency key.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M494))]
    pub(crate) fn need(&self, keeps_result: bool) -> RoomNeed {
        if self.written() == 0 {
            return RoomNeed::Nothing;
        }
        if self.freed() > self.written() {
            // Trading claims for data or results again and again would use up the reserve.
            let is_trade = self.data.written > self.data.freed
                || (keeps_result && self.data.written == self.data.freed);
            return if is_trade { RoomNeed::Rest } else { RoomNeed::Nothing };
        }
        let keeps_data = self.data.written > 0 && self.data.written >= self.data.freed;
        let is_only_result = keeps_result && self.freed() == 0 && self.claims.written == 0;
        if keeps_data || is_only_result {
            RoomNeed::Room
        } else if keeps_result || self.begins_job {
            RoomNeed::Rest
        } else if self.records.added_count > 0 {
            RoomNeed::Record
        } else {
            RoomNeed::Claim
        }
    }

    /// Returns whether the command frees enough for the history that it writes.
    pub(crate) fn pays_for_history(&self) -> bool {
        self.freed() >= 2 * self.written()
    }
}

impl VersionFlow {
    pub(crate) fn write(&mut self, size: usize) {
        self.written += size as u64 + KEY_SIZE;
        self.added_count += 1;
    }

    pub(crate) fn free(&mut self, size: usize) {
        self.freed += size as u64 + KEY_SIZE;
        self.added_count -= 1;
    }

    /// Returns whether there are more keys than before, or more bytes of keys and values.
    pub(crate) fn has_grown(&self) -> bool {
        let added_size = self.written as i64 - self.freed as i64;
        self.added_count > 0 || added_size > self.added_count * KEY_SIZE as i64
    }
}

/// About the space of a current key besides its name and value. A lease counts as much.
pub(crate) const KEY_SIZE: u64 = 128;
