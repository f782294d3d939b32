//! The service `Watch`: many watches in one stream.

mod round;
mod splits;
mod stream;
mod watches;

use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, unfold};
use tonic::{Request, Response, Status, Streaming};

use crate::calls::large_body::streamed;
use crate::proto::etcdserverpb::watch_server::Watch;
use crate::proto::etcdserverpb::{WatchRequest, WatchResponse};
use crate::services::access::MemberAccess;
pub(super) use splits::SplitCounts;
use stream::WatchStream;

#[tonic::async_trait]
impl Watch for MemberAccess {
    type WatchStream = BoxStream<'static, Result<WatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let settings = self.watch_settings(request.extensions());
        // As in etcd, each watch is refused, and not the stream.
        let (caller, requests) = self.identify(request).await?;
        let mut watching = WatchStream::new(caller.client, requests, settings, self.splits.clone());
        // etcd sends the head with its first response. So clients take the head for a sign that
        // their watch exists, and expect the event of their next write.
        watching.take_first().await;
        // The next response is created only when the client has received the last one. A slow
        // client therefore has one response in memory and does not delay others.
        let responses = unfold(watching, |mut watching| async move {
            watching.next().await.map(|response| (response, watching))
        });
        Ok(streamed(responses.boxed()))
    }
}
