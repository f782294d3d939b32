//! Which replica owns which shard, and what each should own. All replicas compute the same.

use std::collections::BTreeMap;

use quorate_kv_api::KeyValue;

use super::{Assignment, OWNERS, REPLICAS};
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::Range;

/// The keys of an assignment at one revision.
#[derive(Default)]
pub(super) struct ShardLayout {
    pub(super) revision: i64,
    count: u32,
    /// The leases of the replicas, oldest first.
    pub(super) replicas: Vec<i64>,
    pub(super) owners: BTreeMap<u32, KeyValue>,
}

impl ShardLayout {
    pub(super) async fn read(assignment: &Assignment) -> Result<Self, Error> {
        let Assignment { client, name, count, .. } = assignment;
        let prefix = assignment.key(OWNERS, "");
        let txn = client.txn().then(Range::prefix(assignment.key(REPLICAS, "")));
        let found = txn.then(Range::prefix(prefix.clone())).commit().await?;
        let mut replicas: Vec<_> = found.kvs(0).iter().filter(|kv| kv.lease != 0).collect();
        replicas.sort_by_key(|replica| replica.create_revision);
        let agrees = |replica: &&KeyValue| replica.value == count.to_string();
        if !replicas.first().is_none_or(agrees) {
            return Err(RecipeError::CountsDiffer { name: name.clone(), count: *count }.into());
        }
        let owner = |kv: &KeyValue| {
            let number: u32 = str::from_utf8(&kv.key[prefix.len()..]).ok()?.parse().ok()?;
            (number < *count).then(|| (number, kv.clone()))
        };
        Ok(Self {
            revision: found.header.revision,
            count: *count,
            replicas: replicas.into_iter().filter(agrees).map(|replica| replica.lease).collect(),
            owners: found.kvs(1).iter().filter_map(owner).collect(),
        })
    }

    /// Returns how many shards a replica should own. The oldest ones get the remainder, so no share
    /// grows when a replica joins, and none shrinks when one leaves.
    pub(super) fn share(&self, lease: i64) -> usize {
        let rank = self.replicas.iter().position(|replica| *replica == lease);
        rank.map_or(0, |rank| {
            (self.count as usize).saturating_sub(rank).div_ceil(self.replicas.len())
        })
    }

    /// Returns the free shards that a replica should take.
    pub(super) fn wanted(&self, lease: i64) -> impl Iterator<Item = u32> {
        let lacking = |lease: &i64| {
            let owned = self.owners.values().filter(|owner| owner.lease == *lease).count();
            self.share(*lease).saturating_sub(owned)
        };
        let of_older = self.replicas.iter().take_while(|it| **it != lease).map(lacking).sum();
        let free = (0..self.count).filter(|number| !self.owners.contains_key(number));
        free.skip(of_older).take(lacking(&lease))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(count: u32, replicas: impl Iterator<Item = i64>) -> ShardLayout {
        ShardLayout { count, replicas: replicas.collect(), ..ShardLayout::default() }
    }

    #[test]
    fn replicas_want_each_shard_once_and_lose_none_when_another_leaves() {
        for (count, size) in (1..40).flat_map(|count| (1..9).map(move |size| (count, size))) {
            let all = layout(count, 0..size);
            assert!((0..size).flat_map(|lease| all.wanted(lease)).eq(0..count));
            assert!(all.share(0) - all.share(size - 1) <= 1);
            for gone in 0..size {
                let rest = layout(count, (0..size).filter(|lease| *lease != gone));
                assert!(rest.replicas.iter().all(|lease| rest.share(*lease) >= all.share(*lease)));
            }
        }
    }
}
