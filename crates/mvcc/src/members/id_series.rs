//! The series of the ids of jobs.
//!
//! An id is a revision, so it repeats in other clusters, and after the restore of a backup. With
//! the random name of its series it does not. The first job of each new cluster begins one.

/// The series of a cluster, and of the clusters whose data it continues.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct IdSeriesList {
    /// In the order of their revisions.
    #[prost(message, repeated, tag = "1")]
    all: Vec<IdSeries>,
    /// Whether the last one is that of this cluster.
    #[prost(bool, tag = "2")]
    pub(crate) is_open: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct IdSeries {
    /// It has the ids after this revision, up to the next series.
    #[prost(int64, tag = "1")]
    after: i64,
    #[prost(fixed64, tag = "2")]
    name: u64,
}

impl IdSeriesList {
    pub(crate) fn begin(&mut self, after: i64, name: u64) {
        if self.all.len() == SERIES_MAX {
            self.all.remove(0);
        }
        self.all.push(IdSeries { after, name });
        self.is_open = true;
    }

    /// Returns the name of the series of an id; `None` if it is older than all.
    pub(crate) fn name_at(&self, revision: i64) -> Option<u64> {
        self.all.iter().rfind(|series| series.after < revision).map(|series| series.name)
    }
}

/// A service that starts from its archive every day keeps those of eleven years, in 80 kB.
const SERIES_MAX: usize = 4_096;
