//! Two components share a store, and each reaches only its own keys. The audit shows what they did.
//!
//! ```sh
//! cargo run --release --example permissions
//! ```

use quorate::auth::{Access, AuditOutcome, Permission};
use quorate::{Config, MemoryData, Node};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    let audit = node.audit();

    let shop = node.restricted_to("orders/", Access::ReadWrite);
    shop.put("orders/17", "3 teapots").wait()?;

    let auth = node.auth();
    auth.add_role("invoicing").wait()?;
    auth.grant("invoicing", Permission::prefix("orders/", Access::Read)).wait()?;
    auth.grant("invoicing", Permission::prefix("invoices/", Access::ReadWrite)).wait()?;
    auth.add_user("billing", None).wait()?;
    auth.grant_role("billing", "invoicing").wait()?;

    let billing = node.as_user("billing");
    let order = billing.get("orders/17").wait()?.ok_or("the order is missing")?;
    billing.put("invoices/17", order.value).wait()?;
    // A cleanup with the wrong prefix.
    let cleanup = billing.delete_prefix("orders/").wait();
    assert!(cleanup.is_err_and(|error| error.is_permission_denied()));

    node.close().wait()?;
    for record in audit {
        let record = record?;
        let what = match record.outcome {
            AuditOutcome::Changed { keys, .. } => format!("changed {keys:?}"),
            AuditOutcome::Administered(change) => change,
            AuditOutcome::Denied(cause) => cause.to_string(),
            other => format!("{other:?}"),
        };
        println!("revision {}, {}: {what}", record.revision, record.caller);
    }
    Ok(())
}
