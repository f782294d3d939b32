//! The user of `users_scenario.py`.

use std::fs::read;

use etcd_client::{Certificate, Client, ConnectOptions, Identity, TlsOptions};

use crate::Outcome;

/// Connects by `password` or by `certificate`.
pub(crate) async fn scenario(endpoints: &[&str], way: &str) -> Outcome {
    let options = if way == "password" {
        ConnectOptions::new().with_user("app", "app-password")
    } else {
        let tls = TlsOptions::new().ca_certificate(Certificate::from_pem(read("ca.pem")?));
        let own = Identity::from_pem(read("app.pem")?, read("app.key")?);
        ConnectOptions::new().with_tls(tls.identity(own))
    };
    let mut client = Client::connect(endpoints, Some(options)).await?;
    let held = client.lock("app/rust", None).await?;
    client.unlock(held.key()).await?;
    assert_eq!(client.user_get("app").await?.roles(), ["app"]);
    let refused = client.get("secret", None).await.err().ok_or("a foreign key was read")?;
    assert!(refused.to_string().contains("permission denied"), "{refused}");
    Ok(())
}
