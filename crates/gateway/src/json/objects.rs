//! Splits a request body into JSON objects while it arrives.

use axum::body::Body;
use bytes::{Buf as _, Bytes};
use http_body_util::BodyExt as _;
use tonic::Status;

/// The objects of a body. Each byte is examined once, however the body is divided.
pub(super) struct JsonObjects {
    body: Body,
    /// Received, and not examined yet.
    rest: Bytes,
    size_max: usize,
}

impl JsonObjects {
    pub(super) fn new(body: Body, size_max: usize) -> Self {
        Self { body, rest: Bytes::new(), size_max }
    }

    /// Returns the text of the next object, which may be malformed; `None` at the end of the body.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<u8>>, Status> {
        let mut text = Vec::new();
        let mut nesting = JsonDepth::default();
        loop {
            if text.is_empty() {
                self.rest.advance(self.rest.len() - self.rest.trim_ascii_start().len());
            }
            let last = self.rest.iter().position(|byte| nesting.ends_with(*byte));
            text.extend_from_slice(&self.rest.split_to(last.map_or(self.rest.len(), |it| it + 1)));
            if text.len() > self.size_max {
                return Err(too_large());
            }
            if last.is_some() {
                return Ok(Some(text));
            }
            match self.body.frame().await {
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => return Err(Status::cancelled(error.to_string())),
                None => return Ok(Some(text).filter(|text| !text.is_empty())),
            }
        }
    }
}

pub(super) fn too_large() -> Status {
    Status::resource_exhausted("request body is too large")
}

#[derive(Default)]
struct JsonDepth {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl JsonDepth {
    /// Takes the next byte, and returns whether no object is open after it.
    fn ends_with(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' => self.is_escaped = self.is_in_string,
            b'"' => self.is_in_string = !self.is_in_string,
            b'{' if !self.is_in_string => self.depth += 1,
            b'}' if !self.is_in_string => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        self.depth == 0
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt as _, stream};

    use super::*;

    #[test]
    fn objects_are_found_in_pieces_of_any_size() {
        let text = br#" {"a":{"b":"}\"\\"}}  {} {"too long to be accepted":1}"#;
        for size in 1..text.len() {
            let body = Body::from_stream(stream::iter(text.chunks(size).map(Ok::<_, Status>)));
            let mut objects = JsonObjects::new(body, 20);
            let mut next = || objects.next().now_or_never().unwrap();
            assert_eq!(next().unwrap().unwrap(), br#"{"a":{"b":"}\"\\"}}"#);
            assert_eq!(next().unwrap().unwrap(), b"{}");
            assert_eq!(next().unwrap_err().code(), too_large().code());
        }
    }
}
