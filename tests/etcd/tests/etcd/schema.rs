//! Every response has the fields that etcd's has, and no others.
//!
//! The messages here are built from the `.proto` files, not from the types of the gateway. So an
//! absent message differs from an empty one, as it does for generated clients.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Instant;

use http::uri::PathAndQuery;
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, ReflectMessage as _, Value,
};
use quorate::hub::Hub;
use quorate::members::NewMember;
use quorate::{ByteSize, Cluster, Config, MemoryData, Node};
use quorate_etcd_tests::etcd::{Etcd, Version};
use quorate_etcd_tests::gateway::TestServer;
use quorate_gateway::{AuthSettings, Gateway, GrpcChannel};
use tokio::runtime::{Builder, Runtime};
use tokio_stream::StreamExt as _;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::{ProstCodec, ProstEncoder};

use crate::{TIMEOUT, WORKS, connect, peers};

#[test]
fn every_response_has_the_fields_that_etcd_sends() {
    let served = TestServer::open_as(config());
    run(served.unwrap().url(), None);
    for peer in peers() {
        let etcd = Etcd::start_with(&peer, &["--bcrypt-cost=4"]).unwrap();
        run(etcd.url(), Some(peer.version));
    }
}

#[test]
fn every_method_has_the_same_responses_through_the_channel() {
    let node = Node::open(config()).unwrap();
    let quick = AuthSettings::default().bcrypt_cost(4).unwrap();
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    run_through(&Gateway::builder(&node).auth(quick).into_channel(), &runtime, None);
}

#[test]
fn a_promotion_has_the_fields_of_other_changes_of_members() {
    let hub = Hub::new();
    let config = |name| config().named(name).in_process(&hub);
    let served = TestServer::open_as(config("a").cluster(Cluster::of_names("c", ["a"]))).unwrap();
    let added = served.node().add_member(NewMember::at("b").learner()).wait().unwrap();
    let _learner = Node::open(config("b").join("a")).unwrap();
    let request = format!(r#"{{"ID":"{}"}}"#, added.id);
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let channel = connect(served.url(), &runtime);
    let deadline = Instant::now() + TIMEOUT;
    let responses = loop {
        let mut noted = SavedValues::default();
        match runtime.block_on(noted.call(channel.clone(), "MemberPromote", &request, 1)) {
            Ok(responses) => break responses,
            Err(refusal) => assert!(Instant::now() < deadline, "{refusal}"),
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    };
    let expected = "header(cluster_id member_id raft_term) members(ID name peerURLs clientURLs)";
    assert_eq!(shape(&responses[0]), expected);
}

#[test]
fn the_script_calls_every_method() {
    let called: BTreeSet<_> =
        steps().map(|[name, ..]| method(name).full_name().to_owned()).collect();
    let services = SCHEMA.services().filter(|it| it.name() != "Health");
    let all = services.flat_map(|it| it.methods().collect::<Vec<_>>());
    assert_eq!(called, all.map(|it| it.full_name().to_owned()).collect());
}

/// Returns the configuration of a member with a quota, lasting alarms and a URL, as an etcd has.
fn config() -> Config {
    let config = Config::in_memory(&MemoryData::new()).space_quota(ByteSize::gib(2));
    config.compact_when_full(false).client_urls(["http://127.0.0.1:3"])
}

/// Returns the method, the requests and the responses of each line of the script.
fn steps() -> impl Iterator<Item = [&'static str; 3]> {
    let lines = include_str!("schema.txt").lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| {
        let (call, responses) = line.split_once(" => ").expect(WORKS);
        let (name, requests) = call.split_once(' ').expect(WORKS);
        [name, requests, responses]
    })
}

/// Runs the script on Quorate, or on this version of etcd.
fn run(url: &str, etcd: Option<Version>) {
    let runtime = Builder::new_current_thread().enable_all().build().expect(WORKS);
    run_through(&connect(url, &runtime), &runtime, etcd);
}

fn run_through(channel: &GrpcChannel, runtime: &Runtime, etcd: Option<Version>) {
    let mut noted = SavedValues::default();
    let mut wrong = Vec::new();
    for [name, requests, expected] in steps() {
        let count = expected.split(" | ").count();
        let deadline = Instant::now() + TIMEOUT;
        // etcd never responds to a change of members that follows another one too closely.
        let timeout =
            if etcd.is_some() && name.starts_with("Member") { TIMEOUT / 4 } else { TIMEOUT };
        let found = loop {
            let call = noted.call(channel.clone(), name, requests, count);
            match runtime.block_on(async { tokio::time::timeout(timeout, call).await }) {
                // Changes of members are refused for a moment after a start or another change.
                Ok(Err(it)) if it.code() == Code::Unavailable && Instant::now() < deadline => {
                    std::thread::sleep(std::time::Duration::from_millis(100));
                }
                Err(_) if Instant::now() < deadline => {}
                other => break other.unwrap_or_else(|_| panic!("{name} of {etcd:?} hangs")),
            }
        };
        let found = match found {
            Ok(all) => all.iter().map(shape).collect::<Vec<_>>().join(" | "),
            Err(it) if it.code() == Code::Unimplemented && etcd.is_some() => continue,
            Err(_) => "refused".to_owned(),
        };
        // Fields with a plus may be missing in the responses of older versions.
        let older: Vec<_> = expected.split(' ').filter(|field| !field.starts_with('+')).collect();
        let older = if older.is_empty() { "-".to_owned() } else { older.join(" ") };
        if found != expected.replace('+', "") && (etcd.is_none() || found != older) {
            wrong.push(format!("{name} {requests} => {found}"));
        }
    }
    assert!(wrong.is_empty(), "etcd {etcd:?}:\n{}", wrong.join("\n"));
}

/// Values of responses that later requests need.
#[derive(Default)]
struct SavedValues {
    token: Option<String>,
    /// The text in JSON for each `$name` of the script.
    values: Vec<(&'static str, String)>,
}

impl SavedValues {
    async fn call(
        &mut self,
        channel: GrpcChannel,
        name: &str,
        requests: &str,
        count: usize,
    ) -> Result<Vec<DynamicMessage>, Status> {
        let fill = |text: String, (name, value): &(&str, String)| text.replace(name, value);
        let requests = self.values.iter().fold(requests.to_owned(), fill);
        let mut stream = open(channel, name, &requests, self.token.as_deref()).await?;
        let mut responses = Vec::new();
        while responses.len() < count
            && let Some(response) = stream.message().await?
        {
            let json = serde_json::to_value(&response).expect(WORKS);
            let noted = match name {
                "Status" => Some(("$own", "/leader")),
                "MemberAdd" => Some(("$added", "/member/ID")),
                "Campaign" => Some(("$leader", "/leader")),
                "Lock" => Some(("$key", "/key")),
                _ => None,
            };
            let value = |path| json.pointer(path).expect(WORKS).to_string();
            self.values.extend(noted.map(|(name, path)| (name, value(path))));
            self.token = json["token"].as_str().map(str::to_owned).or(self.token.take());
            responses.push(response);
        }
        Ok(responses)
    }
}

/// Calls a method with one request in JSON, or with several that `|` separates.
pub(crate) async fn open(
    channel: GrpcChannel,
    name: &str,
    requests: &str,
    token: Option<&str>,
) -> Result<Streaming<DynamicMessage>, Status> {
    let method = method(name);
    let parse = |text| {
        DynamicMessage::deserialize(method.input(), &mut serde_json::Deserializer::from_str(text))
    };
    let requests: Result<Vec<_>, _> = requests.split(" | ").map(parse).collect();
    let silence = tokio_stream::pending().take(method.is_client_streaming().into());
    let mut request = Request::new(tokio_stream::iter(requests.expect(WORKS)).chain(silence));
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.parse().expect(WORKS));
    }
    let path = PathAndQuery::try_from(format!("/{}/{name}", method.parent_service().full_name()));
    let mut client = Grpc::new(channel).max_decoding_message_size(usize::MAX);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let responses = client.streaming(request, path.expect(WORKS), DynamicCodec(method.output()));
    Ok(responses.await?.into_inner())
}

/// Lists the fields that are present. A list is shown by its first item, except for the responses
/// of a transaction. `H` is a complete header, and `KV` a key with its revisions and version.
pub(crate) fn shape(message: &DynamicMessage) -> String {
    assert_eq!(message.unknown_fields().count(), 0, "{}", message.descriptor().full_name());
    let field = |(field, value): (prost_reflect::FieldDescriptor, &Value)| {
        let items = value.as_list().unwrap_or(std::slice::from_ref(value));
        let mut inner: Vec<_> = items.iter().filter_map(Value::as_message).map(shape).collect();
        // The order of members depends on their ids.
        if field.name() == "members" {
            inner.sort_by_key(|it| std::cmp::Reverse(it.len()));
        }
        inner.truncate(if field.name() == "responses" { usize::MAX } else { 1 });
        inner.iter().fold(field.name().to_owned(), |text, it| format!("{text}({it})"))
    };
    let fields = message.fields().map(field).collect::<Vec<_>>().join(" ");
    let fields = fields.replace("header(cluster_id member_id revision raft_term)", "H");
    let fields = fields.replace("key create_revision mod_revision version", "KV");
    if fields.is_empty() { "-".to_owned() } else { fields }
}

fn method(name: &str) -> MethodDescriptor {
    let found = SCHEMA.services().find_map(|it| it.methods().find(|method| method.name() == name));
    found.unwrap_or_else(|| panic!("there is no method {name}"))
}

static SCHEMA: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let compiled = include_bytes!("../../../../crates/gateway/src/generated/descriptors.bin");
    DescriptorPool::decode(&compiled[..]).expect(WORKS)
});

/// Decodes responses by their description.
#[derive(Clone)]
struct DynamicCodec(MessageDescriptor);

impl Codec for DynamicCodec {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = ProstEncoder<DynamicMessage>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<DynamicMessage, ()>::default().encoder()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Decoder for DynamicCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let mut message = DynamicMessage::new(self.0.clone());
        message.merge(bytes).map_err(|error| Status::internal(error.to_string()))?;
        Ok(Some(message))
    }
}
