//! Commands about the receipts of remote clients.

use quorate_kv_api::receipts::{ForgetClientsRequest, ReceiptFault, WithdrawRequest};
use quorate_kv_api::{KvError, ResponseHeader};

use crate::RequestError;
use crate::apply::execute::{Execute, Execution};

/// It is executed only if its write has no receipt, and its refusal becomes that receipt.
impl Execute for WithdrawRequest {
    fn execute(&self, _: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        Err(KvError::Receipt(ReceiptFault::Withdrawn).into())
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl Execute for ForgetClientsRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        execution.cluster.receipts.forget(self.last_index);
        Ok(execution.header())
    }

    fn changes_content(&self) -> bool {
        false
    }
}
