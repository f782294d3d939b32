//! Tests of the lock and election services of the servers.

use etcd_client::{Client, LockOptions, ProclaimOptions, ResignOptions};

use crate::Outcome;

/// Runs tasks that increment a number under a lock, with separate reads and writes.
pub async fn locks(client: &mut Client) -> Outcome {
    let workers: Vec<_> = (0..5).map(|_| tokio::spawn(add(client.clone()))).collect();
    for worker in workers {
        worker.await?.map_err(|text| text.to_string())?;
    }
    assert_eq!(client.get("sum", None).await?.kvs()[0].value_str()?, "20");
    Ok(())
}

async fn add(mut client: Client) -> Result<(), etcd_client::Error> {
    let lease = client.lease_grant(60, None).await?.id();
    for _ in 0..4 {
        let options = LockOptions::new().with_lease(lease);
        let held = client.lock("lock", Some(options)).await?;
        let got = client.get("sum", None).await?;
        let before = got.kvs().first().map_or("0", |kv| kv.value_str().unwrap_or("none"));
        let after = before.parse::<u32>().expect("it is a number") + 1;
        client.put("sum", after.to_string(), None).await?;
        client.unlock(held.key()).await?;
    }
    client.lease_revoke(lease).await.map(drop)
}

pub async fn elections(client: &mut Client) -> Outcome {
    let first = client.lease_grant(60, None).await?.id();
    let second = client.lease_grant(60, None).await?.id();
    let won = client.campaign("leader", "first", first).await?;
    let key = won.leader().ok_or("no key of a leader")?.clone();
    let mut seen = client.observe("leader").await?;
    assert_eq!(leader(seen.message().await?)?, "first");

    let options = ProclaimOptions::new().with_leader(key.clone());
    client.proclaim("first again", Some(options)).await?;
    assert_eq!(leader(seen.message().await?)?, "first again");

    let mut other = client.clone();
    let next = tokio::spawn(async move { other.campaign("leader", "second", second).await });
    client.resign(Some(ResignOptions::new().with_leader(key))).await?;
    next.await??;
    assert_eq!(leader(seen.message().await?)?, "second");
    client.lease_revoke(second).await?;
    assert!(client.leader("leader").await.is_err());
    Ok(())
}

fn leader(response: Option<etcd_client::LeaderResponse>) -> Outcome<String> {
    let response = response.ok_or("the stream has ended")?;
    Ok(response.kv().ok_or("there is no leader")?.value_str()?.to_owned())
}
