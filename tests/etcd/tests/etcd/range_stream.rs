//! Tests of large ranges as a stream of parts, as supported by etcd since 3.7.

use quorate::KeyValue;
use quorate::api::{RangeRequest, RangeResponse, SortOrder, SortTarget};
use tonic::{Code, Status};

use crate::{TestGateway, call, schema, stream};

#[derive(Clone, PartialEq, prost::Message)]
struct Part {
    #[prost(message, tag = "1")]
    range_response: Option<RangeResponse>,
}

/// Returns all parts of a response.
fn parts(served: &TestGateway, request: RangeRequest) -> Result<Vec<RangeResponse>, Status> {
    served.runtime.block_on(async {
        let path = "/etcdserverpb.KV/RangeStream";
        let mut responses = stream::<Part>(served.connect(), path, request).await?;
        let mut parts = Vec::new();
        while let Some(part) = responses.message().await? {
            parts.push(part.range_response.expect("a part has an answer"));
        }
        Ok(parts)
    })
}

/// Checks that all parts together equal the response in one piece, and that only the last part
/// contains more than keys.
fn check(served: &TestGateway, request: RangeRequest, several: bool) {
    let whole = call(served.connect(), "/etcdserverpb.KV/Range", request.clone());
    let mut whole: RangeResponse = served.runtime.block_on(whole).expect("it is served");
    let mut parts = parts(served, request).expect("it is served");
    assert_eq!(parts.len() > 1, several, "{} parts", parts.len());
    let last = parts.pop().expect("there is one");
    for part in &parts {
        assert_eq!(*part, RangeResponse { kvs: part.kvs.clone(), ..RangeResponse::default() });
    }
    let kvs: Vec<KeyValue> =
        parts.into_iter().chain([last.clone()]).flat_map(|it| it.kvs).collect();
    assert!(kvs == whole.kvs, "{} keys instead of {}", kvs.len(), whole.kvs.len());
    whole.kvs.clone_from(&last.kvs);
    assert_eq!(last, whole);
}

#[test]
fn all_parts_together_equal_the_response_in_one_piece() {
    let served = TestGateway::new();
    for number in 0..300 {
        served.node.put(format!("row/{number:03}"), "x").wait().expect("it is served");
    }
    let rows = RangeRequest { key: "row/".into(), range_end: "row0".into(), ..Default::default() };
    check(&served, rows.clone(), true);
    check(&served, RangeRequest { limit: 100, ..rows.clone() }, true);
    check(&served, RangeRequest { limit: 300, keys_only: true, ..rows.clone() }, true);
    check(&served, RangeRequest { revision: 101, serializable: true, ..rows.clone() }, true);
    check(&served, RangeRequest { count_only: true, ..rows.clone() }, false);
    check(&served, RangeRequest::key("row/007"), false);
    check(&served, RangeRequest::key("none"), false);
    let refused = |request, code| {
        assert_eq!(parts(&served, request).expect_err("it is refused").code(), code);
    };
    let by_value = RangeRequest { sort_target: SortTarget::Value.into(), ..rows.clone() };
    served.node.put("row/150", "a").wait().expect("it is served");
    check(&served, by_value.clone(), false);
    check(&served, RangeRequest { limit: 200, ..by_value.clone() }, false);
    refused(RangeRequest { min_mod_revision: 3, ..by_value.clone() }, Code::Unimplemented);
    refused(RangeRequest { sort_order: 9, ..by_value.clone() }, Code::InvalidArgument);
    refused(RangeRequest { sort_target: 9, ..rows.clone() }, Code::InvalidArgument);
    refused(RangeRequest { min_mod_revision: 3, ..Default::default() }, Code::InvalidArgument);
    refused(RangeRequest { sort_order: SortOrder::Ascend.into(), ..by_value }, Code::Unimplemented);
    let backwards = RangeRequest { sort_order: SortOrder::Descend.into(), ..rows.clone() };
    refused(backwards, Code::Unimplemented);
    refused(RangeRequest { min_mod_revision: 3, ..rows.clone() }, Code::Unimplemented);
    refused(RangeRequest { revision: 999, ..rows }, Code::OutOfRange);
    refused(RangeRequest::default(), Code::InvalidArgument);
}

#[test]
fn only_the_last_part_has_a_header_and_it_names_the_revision_of_the_keys() {
    let served = TestGateway::new();
    let mut revision = 0;
    // More than the buffers of a connection hold, so the last part is read after the put below.
    for number in 0..80 {
        let put = served.node.put(format!("row/{number:02}"), vec![7; 400_000]);
        revision = put.wait().unwrap().header.revision;
    }
    let channel = served.connect();
    served.runtime.block_on(async {
        let rows = r#"{"key":"AA==","range_end":"AA=="}"#;
        let mut parts = schema::open(channel, "RangeStream", rows, None).await.unwrap();
        let mut last = parts.message().await.unwrap().unwrap();
        served.node.put("row/99", "later").await.unwrap();
        while let Some(part) = parts.message().await.unwrap() {
            assert_eq!(schema::shape(&last), "range_response(kvs(KV value))");
            last = part;
        }
        let last = last.transcode_to::<Part>().unwrap().range_response.unwrap();
        assert_eq!((last.header.revision, last.count), (revision, 80));
    });
}
