//! The calls that the pages share with the program `quorate`, which makes them over gRPC.
//!
//! That program may be of another version, so requests and responses may only gain fields.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorate::gateway::GatewayHost;
use serde_json::Value;
use tonic::body::Body;
use tonic::server::{Grpc, NamedService};
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;
use tower::{Service, service_fn};

use super::failure::Failure;
use super::inquiries::Inquiries;
use super::vantage::Vantage;
use super::visitor::Visitor;
use super::wire::parse;
use super::{check_quorum, cluster, history, read_turn, undo};
use crate::services::access::MemberAccess;

/// The gRPC service. Each message has JSON text in field 1. A gateway has it even without a
/// console, because it changes nothing that its caller could not change through etcd's API.
#[derive(Clone)]
pub(crate) struct Operations {
    host: GatewayHost,
    access: MemberAccess,
    inquiries: Arc<Inquiries>,
    size_max: usize,
}

impl Operations {
    pub(crate) fn new(host: GatewayHost, access: MemberAccess, size_max: usize) -> Self {
        Self { host, access, inquiries: Arc::default(), size_max }
    }

    /// Runs a call with the rights of its visitor.
    pub(super) async fn run(
        &self,
        call: &str,
        visitor: &Visitor,
        body: &[u8],
    ) -> Result<Value, Failure> {
        run(&Vantage::Host(self.host.clone()), &self.inquiries, call, visitor, body).await
    }

    async fn serve(&self, call: &str, request: Request<Bytes>) -> Result<Response<String>, Status> {
        let (client, body) = self.access.admit(request).await?;
        check_quorum(&self.host, call)?;
        let _turn = read_turn(&self.host, &client, call).await?;
        Ok(Response::new(self.run(call, &Visitor::of(client), &body).await?.to_string()))
    }
}

pub(super) async fn run(
    vantage: &Vantage,
    inquiries: &Inquiries,
    call: &str,
    visitor: &Visitor,
    body: &[u8],
) -> Result<Value, Failure> {
    match call {
        "cluster" => cluster::describe(vantage, inquiries, &visitor.client).await,
        "revisions" => history::revisions(vantage, visitor, parse(body)?).await,
        "totals" => history::totals(visitor, parse(body)?).await,
        "diff" => history::diff(visitor, parse(body)?).await,
        "plan" => undo::plan(visitor, parse(body)?).await,
        "undo" => undo::undo(&visitor.client, parse(body)?).await,
        _ => Err(Failure::invalid("there is no such call")),
    }
}

impl NamedService for Operations {
    const NAME: &str = "quorate.Operations";
}

impl Service<http::Request<Body>> for Operations {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let operations = self.clone();
        let call = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
        let mut grpc = Grpc::new(ProstCodec::default()).max_decoding_message_size(self.size_max);
        Box::pin(async move {
            Ok(grpc.unary(service_fn(|request| operations.serve(&call, request)), request).await)
        })
    }
}
