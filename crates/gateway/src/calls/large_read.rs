//! Reads that may be large, at a replica without data. They take turns, because their responses
//! arrive whole. A member lets its reads wait itself.

use std::pin::pin;
use std::sync::Arc;

use http::Extensions;
use quorate::gateway::{GatewayHost, RemoteReadTurn};
use quorate::{Client, Error};
use quorate_kv_api::{OpRequest, RangeRequest, TxnRequest};

/// The turn of a read, if it needs one. It travels with the response until that is counted.
#[derive(Clone, Default)]
pub(crate) struct ReadTurn(Option<Arc<RemoteReadTurn>>);

/// Marks a call whose response is converted to JSON. It needs its turn until that is counted, too.
#[derive(Clone, Copy)]
pub(crate) struct ConvertedCall;

impl ReadTurn {
    /// Waits until a read may be sent, and returns its client with the time that is left.
    pub(crate) async fn take(
        host: &GatewayHost,
        client: Client,
        may_be_large: bool,
    ) -> Result<(Client, Self), Error> {
        let Some(mut turn) = may_be_large.then(|| host.remote_read_turn()).flatten() else {
            return Ok((client, Self::default()));
        };
        let left = Box::pin(turn.wait(client.timeout())).await?;
        Ok((client.with_timeout(left), Self(Some(Arc::new(turn)))))
    }

    /// Awaits the response, and keeps the turn however long that takes.
    pub(crate) async fn during<T>(&self, read: impl Future<Output = T>) -> T {
        let mut read = pin!(read);
        let Some(turn) = &self.0 else { return read.await };
        loop {
            match tokio::time::timeout(RemoteReadTurn::KEEPING_INTERVAL, &mut read).await {
                Ok(response) => return response,
                Err(_) => turn.keep(),
            }
        }
    }

    /// Leaves the turn to the extensions of its response.
    pub(crate) fn pass_on(self, extensions: &mut Extensions) {
        if self.0.is_some() {
            extensions.insert(self);
        }
    }
}

/// Returns whether the response to a range may have several keys.
pub(crate) fn reads_many(range: &RangeRequest) -> bool {
    !range.range_end.is_empty() && !range.count_only && range.limit != 1
}

/// Returns whether a transaction has such a range. Decoding has limited its depth.
pub(crate) fn txn_reads_many(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match &op.request {
        Some(OpRequest::Range(range)) => reads_many(range),
        Some(OpRequest::Txn(nested)) => txn_reads_many(nested),
        _ => false,
    })
}
