//! Runs the calls of the program `quorate` in that program, for a cluster without a gateway.

use quorate::Client;
use serde_json::Value;
use tonic::Status;

use super::inquiries::Inquiries;
use super::vantage::Vantage;
use super::visitor::Visitor;
use super::wire::parse;
use super::{operations, recipes};

/// Runs a call with the rights of a remote client. Applications must not use it.
///
/// # Errors
///
/// The status with which a gateway would respond.
#[doc(hidden)]
pub async fn operate(client: &Client, call: &str, request: &Value) -> Result<Value, Status> {
    let body = request.to_string().into_bytes();
    let visitor = Visitor::of(client.clone());
    let vantage = Vantage::Outside(client.clone());
    Ok(match call {
        "search" => recipes::search(&visitor, parse(&body)?).await?,
        _ => operations::run(&vantage, &Inquiries::default(), call, &visitor, &body).await?,
    })
}
