//! The cluster with the API of etcd. `tests/stock` runs `etcd-client` on it.

use quorate::api::PutRequest;
use quorate_kv_api::PutResponse;
use quorate_testkit::{Sim, millis, secs};
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic_prost::ProstCodec;

use crate::sampling;

#[test]
fn a_channel_of_tonic_writes_to_etcd_under_faults() {
    let sim = Sim::new("app").etcd(3).workers(3, async |env| {
        let url = ["http://etcd:2379", "http://localhost:2379", "http://etcd-1:2379"][env.number()];
        let mut grpc = Grpc::new(Endpoint::from_static(url).timeout(secs(5)).connect_lazy());
        loop {
            let known = env.shared(|highest: &mut i64| *highest);
            let put = tonic::Request::new(PutRequest { key: "k".into(), ..Default::default() });
            let codec = ProstCodec::<PutRequest, PutResponse>::default();
            grpc.ready().await?;
            if let Ok(response) = grpc.unary(put, "/etcdserverpb.KV/Put".parse()?, codec).await {
                let revision = response.into_inner().header.revision;
                assert!(revision > known, "the revision went back");
                env.shared(|highest: &mut i64| *highest = revision.max(*highest));
                env.shared(|has_recovered: &mut [bool; 3]| {
                    has_recovered[env.number()] = env.faults_over()
                });
            }
            tokio::time::sleep(millis(500)).await;
        }
    });
    let sim = sim.check_end(async |env| {
        while env.shared(|has_recovered: &mut [bool; 3]| has_recovered.contains(&false)) {
            tokio::time::sleep(secs(1)).await;
        }
        Ok(())
    });
    sim.run_for(secs(10)).seeds(sampling::seeds(0..50)).run();
}
