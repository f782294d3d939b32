//! Snapshots are read as they were written, and damaged ones are refused.

use std::io::{self, Cursor};

use quorate_etcd_files::{EtcdFile, FileError, Origin, SnapshotWriter, Summary};
use quorate_kv_api::{
    Access, AlarmMember, Event, KeyValue, Permission, Stored, StoredAuth, StoredChange,
    StoredLease, StoredRole, StoredRow, StoredUser,
};
use quorate_types::SplitMix64;

const PAGE: usize = 4096;

fn summary() -> Summary {
    let user = StoredUser { name: "app".into(), roles: vec!["all".into()], ..Default::default() };
    let permissions = vec![Permission::prefix("", Access::Read)];
    let roles = vec![StoredRole { name: "all".into(), permissions }];
    Summary {
        compact_revision: Some(2),
        alarms: vec![AlarmMember { member_id: 9, alarm: 1 }],
        auth: StoredAuth { is_enabled: true, revision: 7, users: vec![user], roles },
        origin: Some(Origin { cluster_id: 1, term: 2, index: 3, made_at: 4, format: 7 }),
    }
}

/// Returns puts with values of these sizes, a deletion, a lease and a row.
fn records(sizes: impl Iterator<Item = usize>) -> Vec<Stored> {
    let change = |r#type, kv| {
        Stored::Change(StoredChange { sub: 0, event: Event { r#type, kv, prev_kv: None } })
    };
    let kv = |mod_revision| KeyValue { key: "k".into(), mod_revision, ..KeyValue::default() };
    let put =
        |(revision, size)| change(0, KeyValue { value: vec![7; size].into(), ..kv(revision) });
    let mut records: Vec<Stored> = (2..).zip(sizes).map(put).collect();
    records.push(change(1, kv(1 << 40)));
    records.push(Stored::Lease(StoredLease { id: -1, ttl: 60, remaining_ttl: 30 }));
    records.push(Stored::Row(StoredRow { table: "nodes".into(), ..StoredRow::default() }));
    records
}

fn write(records: &[Stored]) -> io::Result<Vec<u8>> {
    let mut measuring = SnapshotWriter::measuring();
    records.iter().try_for_each(|record| measuring.add(record))?;
    let mut file = Vec::new();
    let mut writer = SnapshotWriter::new(&mut file, measuring.finish(&summary())?)?;
    records.iter().try_for_each(|record| writer.add(record))?;
    writer.finish(&summary())?;
    Ok(file)
}

fn read(file: &[u8]) -> Result<(Summary, Vec<Stored>), FileError> {
    let mut file = EtcdFile::open(Cursor::new(file))?;
    Ok((file.summary().clone(), file.records().collect::<Result<_, _>>()?))
}

#[test]
fn btrees_of_every_height_are_read_as_written() {
    // Each of these values has a leaf of its own, and a branch has 100 children.
    for count in [0, 1, 2, 99, 100, 101, 102, 103, 201, 202, 10_101, 10_202, 10_203] {
        let records = records(std::iter::repeat_n(3_900, count));
        assert!(read(&write(&records).unwrap()).unwrap() == (summary(), records), "{count}");
    }
}

#[test]
fn values_of_any_size_waste_little_space() {
    for size in [100, 2_100, 4_100, 9_000, 300_000] {
        let records = records(std::iter::repeat_n(size, 3_000_000 / size));
        let file = write(&records).unwrap();
        assert!(read(&file).unwrap().1 == records, "{size}");
        assert!(file.len() < records.len() * (size + 50) * 9 / 8 + 30 * PAGE, "{size}");
    }
}

#[test]
fn records_that_differ_from_the_measured_ones_give_no_snapshot() {
    let layout = SnapshotWriter::measuring().finish(&summary()).unwrap();
    let mut writer = SnapshotWriter::new(io::sink(), layout).unwrap();
    records([9_000].into_iter()).iter().for_each(|record| writer.add(record).unwrap());
    assert_eq!(writer.finish(&summary()).unwrap_err().kind(), io::ErrorKind::InvalidInput);
}

#[test]
fn refusals_name_the_location() {
    let file = write(&records([100, 100].into_iter())).unwrap();
    let size = file.len();
    let refusal = |file: &[u8]| read(file).unwrap_err().to_string();
    let changed = |offset: usize| {
        let mut file = file.clone();
        file[offset] ^= 0x10;
        refusal(&file)
    };
    let truncated = |at: usize, of: usize| format!("the file is truncated at byte {at} of {of}");
    assert_eq!(refusal(b""), "not a snapshot or database of etcd");
    assert_eq!(refusal(&file[..3 * PAGE]), truncated(3 * PAGE, size - 32));
    assert_eq!(refusal(&file[..size - 1]), truncated(size - 1, size));
    assert!(refusal(&[&file[..], b"\n"].concat()).ends_with("it follows the end"));
    // Page 3 has the changes: a header, three elements, and the first revision.
    assert!(changed(3 * PAGE).contains("page at byte 12288: it has the number of another page"));
    assert!(changed(3 * PAGE + 64 + 8).contains("malformed record in bucket key"));
    assert!(changed(3 * PAGE + 120).contains(&format!("SHA-256 at byte {}", size - 32)));
}

#[test]
fn a_database_with_one_torn_meta_page_is_read() {
    let records = records([100].into_iter());
    let file = write(&records).unwrap();
    let mut database = file[..file.len() - 32].to_vec();
    database[40] ^= 1;
    assert_eq!(read(&database).unwrap().1, records);
    database[PAGE + 40] ^= 1;
    assert!(matches!(read(&database), Err(FileError::Damaged { offset: 0, .. })));
}

/// Without its checksum, a damaged file reaches all of the parser.
#[test]
fn random_damage_is_refused_or_read_without_a_panic() {
    let file = write(&records([10, 3_900, 3_900, 5_000, 0, 3_900].into_iter())).unwrap();
    let database = &file[..file.len() - 32];
    let pages = (database.len() / PAGE) as u64;
    let mut random = SplitMix64::new(1);
    let mut refused = 0;
    for _ in 0..4_000 {
        let mut damaged = database.to_vec();
        for _ in 0..=random.draw() % 3 {
            let page = (random.draw() % pages) as usize;
            let offset = (random.draw() % [32, 128, 512][random.draw() as usize % 3]) as usize;
            let bytes = [0, 1, 0xff, (random.draw() % pages) as u8, random.draw() as u8];
            damaged[page * PAGE + offset] = bytes[random.draw() as usize % bytes.len()];
        }
        refused += usize::from(read(&damaged).is_err());
        if damaged != database {
            damaged.extend(&file[database.len()..]);
            assert!(read(&damaged).is_err(), "the checksum detects all damage");
        }
    }
    assert!(refused > 1_000, "{refused}");
}
