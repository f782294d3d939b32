//! Tests of the reflection service, for clients without descriptions of the messages.

use tokio_stream::once;
use tonic_reflection::pb::{v1, v1alpha};

use crate::TestGateway;

const SERVICES: [&str; 9] = [
    "etcdserverpb.Auth",
    "etcdserverpb.Cluster",
    "etcdserverpb.KV",
    "etcdserverpb.Lease",
    "etcdserverpb.Maintenance",
    "etcdserverpb.Watch",
    "grpc.health.v1.Health",
    "v3electionpb.Election",
    "v3lockpb.Lock",
];

/// Requests all services, and the file that describes a message, from one version of the service.
macro_rules! check {
    ($served:expr, $version:ident) => {{
        use $version::server_reflection_client::ServerReflectionClient;
        use $version::server_reflection_request::MessageRequest;
        use $version::server_reflection_response::MessageResponse;
        let mut client = ServerReflectionClient::new($served.connect());
        let mut ask = |request: MessageRequest| {
            let request = $version::ServerReflectionRequest {
                host: String::new(),
                message_request: Some(request),
            };
            $served.runtime.block_on(async {
                let responses = client.server_reflection_info(once(request)).await;
                let response = responses.expect("it is served").into_inner().message().await;
                response.expect("it is answered").and_then(|it| it.message_response)
            })
        };
        match ask(MessageRequest::ListServices(String::new())) {
            Some(MessageResponse::ListServicesResponse(list)) => {
                let names: Vec<String> = list.service.into_iter().map(|it| it.name).collect();
                for service in SERVICES {
                    assert!(names.iter().any(|name| name == service), "{service}: {names:?}");
                }
            }
            other => panic!("{other:?}"),
        }
        match ask(MessageRequest::FileContainingSymbol("etcdserverpb.TxnRequest".to_owned())) {
            Some(MessageResponse::FileDescriptorResponse(files)) => {
                assert!(!files.file_descriptor_proto.is_empty());
            }
            other => panic!("{other:?}"),
        }
    }};
}

#[test]
fn services_and_messages_are_described() {
    let served = TestGateway::new();
    check!(served, v1);
    check!(served, v1alpha);
}
