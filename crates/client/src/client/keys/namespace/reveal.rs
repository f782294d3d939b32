//! Responses from a namespace: the prefix is removed from their keys.

use bytes::Bytes;
use quorate_kv_api::group::GroupedResult;
use quorate_kv_api::{
    CommandResponse, DeleteRangeResponse, KeyValue, OpResponse, Response, TxnResponse,
};

/// Removes the prefix from every key of a response.
pub(super) fn response(prefix: &Bytes, response: &mut Response) {
    match response {
        Response::Command(response) => command(prefix, response),
        Response::Range(range) => values(prefix, &mut range.kvs),
        Response::LeaseTimeToLive(found) => lease_keys(prefix, &mut found.keys),
        Response::Watch(reply) => {
            for event in &mut reply.batch.events {
                values(prefix, std::slice::from_mut(&mut event.kv));
                values(prefix, &mut event.prev_kv);
            }
        }
        Response::History(page) => {
            for change in &mut page.changes {
                key(prefix, &mut change.key);
                values(prefix, change.before.iter_mut().chain(&mut change.after));
            }
        }
        Response::Diff(page) => {
            page.next.iter_mut().for_each(|next| key(prefix, next));
            for difference in &mut page.differences {
                key(prefix, &mut difference.key);
                values(prefix, difference.before.iter_mut().chain(&mut difference.after));
            }
        }
        Response::Delivery(Some(state)) => {
            // A caller outside the namespace may have given it any prefix.
            state.prefix.take_if(|it| !it.starts_with(prefix));
            state.prefix.iter_mut().for_each(|it| key(prefix, it));
        }
        Response::Usage(all) => all.iter_mut().for_each(|it| key(prefix, &mut it.prefix)),
        Response::Unconfirmed(response) => self::response(prefix, response),
        // These have no keys.
        Response::Hash(_)
        | Response::Leases(_)
        | Response::V2Update(_)
        | Response::Auth(_)
        | Response::RevisionAt(_)
        | Response::Delivery(None)
        | Response::Ttl(_)
        | Response::TimeOfDay(_)
        | Response::Gateway(_)
        | Response::Done => {}
    }
}

fn command(prefix: &Bytes, response: &mut CommandResponse) {
    match response {
        CommandResponse::Put(put) => values(prefix, &mut put.prev_kv),
        CommandResponse::DeleteRange(deleted) => values(prefix, &mut deleted.prev_kvs),
        CommandResponse::Txn(response) => txn(prefix, response),
        CommandResponse::Extended(response) => {
            txn(prefix, &mut response.txn);
            response.yielded.iter_mut().for_each(|wait| key(prefix, &mut wait.key));
        }
        CommandResponse::Group(group) => {
            group.yielded.iter_mut().for_each(|wait| key(prefix, &mut wait.key));
            for result in &mut group.results {
                if let GroupedResult::Executed(response) = result {
                    txn(prefix, &mut response.txn);
                }
            }
        }
        // Only commands about keys have keys in their responses.
        CommandResponse::Compaction(_)
        | CommandResponse::LeaseGrant(_)
        | CommandResponse::LeaseRevoke(_)
        | CommandResponse::LeaseKeepAlive(_)
        | CommandResponse::Alarm(_)
        | CommandResponse::Members(_)
        | CommandResponse::V2(_)
        | CommandResponse::Restore(_)
        | CommandResponse::Header(_) => {}
    }
}

fn txn(prefix: &Bytes, response: &mut TxnResponse) {
    for op in &mut response.responses {
        match &mut op.response {
            Some(OpResponse::Range(range)) => values(prefix, &mut range.kvs),
            Some(OpResponse::Put(put)) => values(prefix, &mut put.prev_kv),
            Some(OpResponse::DeleteRange(DeleteRangeResponse { prev_kvs, .. })) => {
                values(prefix, prev_kvs);
            }
            Some(OpResponse::Txn(response)) => txn(prefix, response),
            None => {}
        }
    }
}

fn values<'a>(prefix: &Bytes, kvs: impl IntoIterator<Item = &'a mut KeyValue>) {
    for kv in kvs {
        key(prefix, &mut kv.key);
    }
}

fn key(prefix: &Bytes, key: &mut Bytes) {
    // The kept result of an idempotency key may have been copied from another namespace.
    if key.starts_with(prefix) {
        *key = key.slice(prefix.len()..);
    }
}

/// Removes the keys outside of the namespace. A lease may have such keys, because it is not
/// confined. The bare prefix would be an empty key inside, which cannot exist.
fn lease_keys(prefix: &Bytes, keys: &mut Vec<Bytes>) {
    keys.retain(|key| key.len() > prefix.len() && key.starts_with(prefix));
    for key in keys {
        *key = key.slice(prefix.len()..);
    }
}
