//! The JSON format of messages, as etcd uses it.

use std::sync::LazyLock;

use http::StatusCode;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, SerializeOptions};
use serde_json::Value;
use serde_json::value::Serializer;

use super::{Failure, Outcome};

/// The types of the messages of a call.
pub(super) struct Form(MethodDescriptor);

impl Form {
    /// Returns the types for `Service/Method`.
    pub(super) fn of(name: &str) -> Self {
        let (service, method) = name.split_once('/').expect("names have this form");
        let service = DESCRIPTIONS.get_service_by_name(&format!("etcdserverpb.{service}"));
        let found = service.and_then(|it| it.methods().find(|it| it.name() == method));
        Self(found.expect("only calls that there are are called"))
    }

    pub(super) fn write(&self, request: &impl Message) -> String {
        let request = DynamicMessage::decode(self.0.input(), &request.encode_to_vec()[..]);
        written(&request.expect("our messages are etcd's")).to_string()
    }

    /// Checks that the fields of a response have the order of the schema.
    pub(super) fn check_order(&self, text: &str) -> Result<(), String> {
        let mut parser = serde_json::Deserializer::from_str(text);
        let message = DynamicMessage::deserialize(self.0.output(), &mut parser);
        let message = message.map_err(|error| format!("{text}: {error}"))?;
        let options = SerializeOptions::new().use_proto_field_name(true);
        let mut again = serde_json::Serializer::new(Vec::new());
        message.serialize_with_options(&mut again, &options).expect("every message can be JSON");
        // Some builds of etcd put a space after each comma.
        if text.trim().replace(", ", ",").as_bytes() != again.into_inner() {
            return Err(format!("{text} has not the order of the schema"));
        }
        Ok(())
    }

    pub(super) fn read<Response: Message + Default>(&self, value: &Value) -> Outcome<Response> {
        let message = DynamicMessage::deserialize(self.0.output(), value.clone());
        let message = message.map_err(|error| format!("{value}: {error}"))?;
        let again = written(&message);
        if again != *value {
            return Err(format!("{value} has not the form of {again}").into());
        }
        let message = Response::decode(&message.encode_to_vec()[..]);
        Ok(message.map_err(|error| error.to_string())?)
    }
}

fn written(message: &DynamicMessage) -> Value {
    let options = SerializeOptions::new().use_proto_field_name(true);
    message.serialize_with_options(Serializer, &options).expect("every message can be JSON")
}

/// Returns the error in a response or in a line of a stream.
pub(super) fn refused(status: StatusCode, error: &Value) -> Failure {
    let code = error.get("grpc_code").or_else(|| error.get("code")).and_then(Value::as_i64);
    let message = error.get("message").and_then(Value::as_str);
    match (code, message) {
        (Some(code), Some(message)) if fits(code, status) => {
            Failure::Refused(i32::try_from(code).unwrap_or_default(), message.to_owned())
        }
        _ => Failure::Broken(format!("{status}: {error}")),
    }
}

/// Returns whether a working server returns this HTTP status for this gRPC code.
fn fits(code: i64, status: StatusCode) -> bool {
    let allowed: &[u16] = match code {
        2 => &[500],
        3 | 11 => &[400],
        5 => &[404],
        8 => &[429],
        // 412 until etcd 3.4.
        9 => &[400, 412],
        12 => &[501],
        _ => &[],
    };
    allowed.contains(&status.as_u16())
}

/// The descriptions that the gateway is generated from.
static DESCRIPTIONS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let bytes = include_bytes!("../../../../crates/gateway/src/generated/descriptors.bin");
    DescriptorPool::decode(&bytes[..]).expect("they are whole")
});
