//! The model against the store on job groups and index marks, also in the states that only undos
//! and deletions by hand leave.

use quorate_kv_api::expiry::TickRequest;
use quorate_kv_api::extended::{ExtendedRequest, PutOptions, TxnDetails};
use quorate_kv_api::indexes::{IndexLayout, KeptIndex};
use quorate_kv_api::jobs::labels::{JobLabel, unique_key};
use quorate_kv_api::jobs::parts::owner_of;
use quorate_kv_api::jobs::steps::{StepKind, encode_value, step_key};
use quorate_kv_api::jobs::{self, JobRequest, JobStep, encode_state};
use quorate_kv_api::undo::{RevisionRange, UndoOptions};
use quorate_kv_api::{RestoreRequest, prefix_end};

use super::*;

const FOLDER: &str = "q/";

#[test]
fn store_and_model_agree_on_job_groups() {
    let reached = ["group/", "blocked/", "taken/", "later/", "dead/", "unique/", "ready/9"];
    compare(&reached, |model, stream| match stream.below(20) {
        0..5 => enqueue(stream),
        5..9 => claim_job(stream),
        9..14 => end_attempt(model, stream),
        14..17 => tick(model),
        17 => delete_any_key(model, stream),
        _ => restore_or_undo(model, stream),
    });
}

#[test]
fn store_and_model_agree_on_steps_and_wide_groups() {
    compare(&["seat/", "step/", "blocked/"], |model, stream| match stream.below(20) {
        0..6 => enqueue_with(stream, Some("wide"), 7),
        6..12 => claim_job(stream),
        12..15 => end_attempt(model, stream),
        15 | 16 => store_step(model, stream),
        17 => tick(model),
        _ => restore_or_undo(model, stream),
    });
}

#[test]
fn each_job_is_whole_or_absent_after_any_restore_or_undo() {
    compare(&["step/", "unique/", "seat/"], |model, stream| {
        assert_jobs_are_whole(model);
        match stream.below(20) {
            0..3 => enqueue(stream),
            3..6 => enqueue_with(stream, Some("wide"), 7),
            6..11 => claim_job(stream),
            11..14 => end_attempt(model, stream),
            14 => store_step(model, stream),
            15 => tick(model),
            _ => restore_or_undo(model, stream),
        }
    });
}

fn assert_jobs_are_whole(model: &Model) {
    let mut kinds_by_id = std::collections::BTreeMap::<_, Vec<_>>::new();
    for kv in model.keys() {
        if let Some((_, id)) = owner_of(&kv.key, &kv.value) {
            let kind = kv.key[FOLDER.len()..].split(|byte| *byte == b'/').next().unwrap();
            kinds_by_id.entry(id).or_default().push(str::from_utf8(kind).unwrap());
        }
    }
    for (id, kinds) in kinds_by_id {
        let states = ["ready", "taken", "later", "dead", "blocked"];
        let state_count = kinds.iter().filter(|kind| states.contains(kind)).count();
        let lacks_label = kinds.contains(&"step") && !kinds.contains(&"label");
        let is_whole = kinds.contains(&"job") && state_count == 1 && !lacks_label;
        let story = || {
            let own = model.history().iter().filter(|change| change.key.ends_with(id));
            Vec::from_iter(
                own.map(|change| (change.at.0, change.key.clone(), change.now.is_some())),
            )
        };
        assert!(is_whole, "{} has {kinds:?} after {:?}", id.escape_ascii(), story());
    }
}

#[test]
fn store_and_model_agree_on_index_marks() {
    compare(&["mark0/", "state0/marked", "state0/untidy"], |model, stream| {
        match stream.below(20) {
            0..3 => track_index(stream),
            3..14 => write_indexed(stream),
            14..16 => tick(model),
            16 | 17 => delete_any_key(model, stream),
            _ => restore_or_undo(model, stream),
        }
    });
}

/// Applies drawn commands to both, and compares all keys after each command. Some keys must have
/// begun with each of the `reached` names.
fn compare(reached: &[&str], draw: fn(&Model, &mut Stream) -> Command) {
    let every = RangeRequest { range_end: "\0".into(), ..RangeRequest::key("\0") };
    let mut written = BTreeSet::new();
    for seed in 0..200 {
        let mut pair = Pair::new();
        let version = COMMANDS_VERSION;
        let member = Member { id: 1, name: "a".into(), version, ..Member::default() };
        pair.write(&bytes(MembersFoundRequest { members: vec![member], version }));
        let mut stream = Stream::new(seed, Purpose::Operations, 2, 0);
        for _ in 0..120 {
            let command = draw(&pair.model, &mut stream);
            pair.write(&command.to_payload());
            let found = pair.store.reader().range(&every).expect("the engine works");
            let expected: Vec<KeyValue> = pair.model.keys().cloned().collect();
            let differing = found.kvs.iter().zip(&expected).find(|(one, other)| one != other);
            assert!(found.kvs == expected, "seed {seed}: {differing:?} after {command:?}");
        }
        written.extend(pair.model.history().iter().map(|change| change.key.clone()));
    }
    for name in reached {
        let start = format!("{FOLDER}{name}");
        assert!(written.iter().any(|key| key.starts_with(start.as_bytes())), "no key in {start}");
    }
}

fn enqueue(stream: &mut Stream) -> Command {
    let group = [None, Some("a"), Some("a"), Some("b")][stream.index(4)];
    let concurrency = stream.between(1, 3) as u32;
    enqueue_with(stream, group, concurrency)
}

fn enqueue_with(stream: &mut Stream, group: Option<&str>, concurrency: u32) -> Command {
    let key = |kind| jobs::key(FOLDER.as_bytes(), kind, b"");
    let label = JobLabel {
        group: group.map(str::to_owned),
        concurrency,
        unique: (stream.below(4) == 0).then(|| "u".to_owned()),
        has_steps: false,
    };
    let next = PutOptions { is_next: true, ..PutOptions::default() };
    let with_id = PutOptions { is_job: true, ..next };
    let mut puts = vec![(PutRequest::new(key("job/"), "payload"), next)];
    if stream.below(4) == 0 {
        let delayed = PutOptions { ttl_ms: Some(10), ..with_id };
        puts.push((PutRequest::new(key("later/"), encode_state(0, "")), delayed));
    } else if label.group.is_none() {
        puts.push((PutRequest::new(key("ready/"), encode_state(0, "")), with_id));
    }
    let labelling = PutOptions { is_label: true, ..with_id };
    puts.push((PutRequest::new(key("label/"), label.to_value()), labelling));
    if let Some(unique) = &label.unique {
        let naming = PutOptions { is_label: true, ..PutOptions::default() };
        puts.push((PutRequest::new(unique_key(FOLDER.as_bytes(), unique), ""), naming));
    }
    let (success, options) = puts.into_iter().map(|(put, options)| (put.into(), options)).unzip();
    ExtendedRequest::new(TxnRequest { success, ..TxnRequest::default() }, options).into()
}

fn claim_job(stream: &mut Stream) -> Command {
    let request = JobRequest {
        folder: FOLDER.into(),
        step: Some(JobStep::Claim(stream.between(10, 500))),
        attempts_max: 3,
        claimant: stream.below(4) as u32,
        prefers_postponed: stream.below(2) == 0,
        resumes_after: ["", "0", "1"][stream.index(3)].to_owned(),
        ..JobRequest::default()
    };
    request.into()
}

fn end_attempt(model: &Model, stream: &mut Stream) -> Command {
    let taken: Vec<_> =
        model.keys().filter_map(|kv| Some((kv, jobs::split(&kv.key, "taken/")?.1))).collect();
    if taken.is_empty() {
        return claim_job(stream);
    }
    let (state, id) = taken[stream.index(taken.len())];
    let step = match stream.below(10) {
        4 => JobStep::Defer(10),
        5 => JobStep::Sleep(10),
        6 => JobStep::Withdraw(()),
        0 => JobStep::Release(()),
        1 => JobStep::Retry(10),
        2 => JobStep::Postpone(10),
        3 => JobStep::Bury("no hope".into()),
        _ => {
            let keys = [state.key.clone(), jobs::key(FOLDER.as_bytes(), "job/", id)];
            let success = keys.map(|key| DeleteRangeRequest::key(key).into()).into();
            return TxnRequest { success, ..TxnRequest::default() }.into();
        }
    };
    let request = JobRequest {
        folder: FOLDER.into(),
        id: state.key.slice_ref(id),
        token: state.create_revision,
        step: Some(step),
        dead_ttl_ms: (stream.below(2) == 0).then_some(100),
        claimant: stream.between(1, 3) as u32,
        ..JobRequest::default()
    };
    request.into()
}

/// Stores a step of a claimed job, and marks its label.
fn store_step(model: &Model, stream: &mut Stream) -> Command {
    let ids: Vec<_> =
        model.keys().filter_map(|kv| Some(jobs::split(&kv.key, "taken/")?.1)).collect();
    if ids.is_empty() {
        return claim_job(stream);
    }
    let (folder, id) = (FOLDER.as_bytes(), ids[stream.index(ids.len())]);
    let name = stream.below(2).to_string();
    let step = PutRequest::new(step_key(folder, id, StepKind::Work, &name), encode_value(b"1"));
    let mut success = vec![step.into()];
    let label = model.label(folder, id).unwrap_or_default();
    if !label.has_steps {
        let value = JobLabel { has_steps: true, ..label }.to_value();
        success.push(PutRequest::new(jobs::key(folder, "label/", id), value).into());
    }
    TxnRequest { success, ..TxnRequest::default() }.into()
}

/// Returns one of two indexes of the same values.
fn draw_index(stream: &mut Stream) -> (Bytes, IndexLayout) {
    let name = stream.below(2);
    let layout = IndexLayout {
        values: "q/value/".into(),
        entries: format!("q/entry{name}/").into(),
        marks: format!("q/mark{name}/").into(),
    };
    (format!("q/state{name}/").into(), layout)
}

fn track_index(stream: &mut Stream) -> Command {
    let (record, layout) = draw_index(stream);
    let success = vec![PutRequest::new(record.clone(), "").into()];
    let index = KeptIndex { record, ops: Vec::new(), layout: Some(layout) };
    knowing(success, Vec::new(), vec![index])
}

/// Changes a value and an entry. All, some or none of these writes know the index.
fn write_indexed(stream: &mut Stream) -> Command {
    let (record, layout) = draw_index(stream);
    let mut success = Vec::new();
    for prefix in [layout.values, layout.entries] {
        let key = jobs::key(&prefix, &stream.below(3).to_string(), b"");
        match stream.below(4) {
            0 => {}
            1 => success.push(DeleteRangeRequest::key(key).into()),
            _ => success.push(PutRequest::new(key, stream.below(3).to_string()).into()),
        }
    }
    if stream.below(2) == 0 {
        success.reverse();
    }
    let is_put = |op: &RequestOp| matches!(op.request, Some(OpRequest::Put(_)));
    let expires = success.iter().any(is_put) && stream.below(4) == 0;
    let options = expires.then(|| PutOptions { ttl_ms: Some(10), ..PutOptions::default() });
    let ops = [None, Some(vec![]), Some(vec![0]), Some(vec![1])][stream.index(4)].clone();
    let index = ops.map(|ops| KeptIndex { record, ops, layout: None });
    knowing(success, Vec::from_iter(options), Vec::from_iter(index))
}

fn knowing(success: Vec<RequestOp>, options: Vec<PutOptions>, indexes: Vec<KeptIndex>) -> Command {
    let request = ExtendedRequest::new(TxnRequest { success, ..TxnRequest::default() }, options);
    let details = Some(Box::new(TxnDetails { indexes, ..TxnDetails::default() }));
    ExtendedRequest { details, ..request }.into()
}

fn tick(model: &Model) -> Command {
    let previous_ms = model.timers.time_ms;
    let serial_last = model.timers.serial_last;
    TickRequest { previous_ms, time_ms: previous_ms + 50, serial_last, ..Default::default() }.into()
}

fn delete_any_key(model: &Model, stream: &mut Stream) -> Command {
    let keys: Vec<_> = model.keys().map(|kv| kv.key.clone()).chain([FOLDER.into()]).collect();
    DeleteRangeRequest::key(keys[stream.index(keys.len())].clone()).into()
}

fn restore_or_undo(model: &Model, stream: &mut Stream) -> Command {
    let revision = (model.revision() - stream.below(8) as i64).max(1);
    let range = RevisionRange { after: revision, last: model.revision().min(revision + 1) };
    let conflicts = stream.between(1, 2) as i32;
    let undo = UndoOptions { ranges: vec![range], conflicts, overwritten: Vec::new() };
    let restore = RestoreRequest {
        key: FOLDER.into(),
        range_end: prefix_end(FOLDER.as_bytes()),
        revision,
        unchanged_since: None,
    };
    let undo = (stream.below(4) > 0).then(|| Box::new(undo));
    GuardedRestoreRequest { restore, undo, ..GuardedRestoreRequest::default() }.into()
}
