//! Conversion between JSON and gRPC messages, based on the protobuf descriptors.

use bytes::{BufMut as _, Bytes, BytesMut};
use http::Uri;
use prost::Message as _;
use prost_reflect::{
    DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions,
};

use crate::proto::DESCRIPTIONS;

/// A method that can be called with JSON.
#[derive(Clone)]
pub(super) struct JsonMethod {
    name: &'static str,
    method: MethodDescriptor,
}

impl JsonMethod {
    /// Returns the method with a name from the table of paths.
    pub(super) fn named(name: &'static str) -> Self {
        let (service, method) = name.split_once('/').expect("the table has names of this form");
        let service = DESCRIPTIONS.get_service_by_name(service);
        let mut methods = service.iter().flat_map(|service| service.methods());
        let found = methods.find(|it| it.name() == method);
        let method = found.expect("the table has methods that are described");
        Self { name, method }
    }

    pub(super) fn uri(&self) -> Uri {
        Uri::try_from(format!("/{}", self.name)).expect("the table has names that fit into a path")
    }

    pub(super) fn output(&self) -> MessageDescriptor {
        self.method.output()
    }

    /// Returns whether the method returns a stream of messages.
    pub(super) fn is_streaming(&self) -> bool {
        self.method.is_server_streaming()
    }

    /// Returns whether the method takes a stream of messages.
    pub(super) fn takes_stream(&self) -> bool {
        self.method.is_client_streaming()
    }

    /// Converts the first JSON object of a text into a gRPC frame. No object is an empty message.
    pub(super) fn read(&self, text: &[u8]) -> Result<Bytes, String> {
        let mut objects = serde_json::Deserializer::from_slice(text);
        let options = DeserializeOptions::new().deny_unknown_fields(false);
        let input = self.method.input();
        let message = match objects.end() {
            Ok(()) => Ok(DynamicMessage::new(input)),
            Err(_) => DynamicMessage::deserialize_with_options(input, &mut objects, &options),
        };
        let mut frame = BytesMut::new();
        put_frame(&message.map_err(|error| error.to_string())?, &mut frame)?;
        Ok(frame.freeze())
    }

    /// Converts a response message into JSON with etcd's field names, order and formats.
    pub(super) fn write(&self, message: Bytes) -> Result<String, String> {
        // Bytes are encoded with a third more characters.
        let mut text = Vec::with_capacity(message.len() / 2 * 3);
        let message = DynamicMessage::decode(self.method.output(), message);
        let message = message.map_err(|error| error.to_string())?;
        let options = SerializeOptions::new().use_proto_field_name(true);
        let mut serializer = serde_json::Serializer::new(&mut text);
        let written = message.serialize_with_options(&mut serializer, &options);
        written.map_err(|error| error.to_string())?;
        String::from_utf8(text).map_err(|error| error.to_string())
    }
}

fn put_frame(message: &DynamicMessage, frames: &mut BytesMut) -> Result<(), String> {
    let size = u32::try_from(message.encoded_len()).map_err(|error| error.to_string())?;
    frames.reserve(5 + size as usize);
    frames.put_u8(0);
    frames.put_u32(size);
    message.encode(frames).map_err(|error| error.to_string())
}
