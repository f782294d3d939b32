//! The same calls as scripts of `pgbench`.

use std::time::Duration;

use crate::workloads::Workload;

pub(crate) const SCHEMA: &str = "
    create table kv(k int primary key, v text);
    create table accounts(k int primary key, v bigint);
    create table stock(k int primary key, v bigint);
    create table orders(id bigint primary key, customer int, reference bigint unique, note text);
    create index on orders(customer);
    create table once(id bigint primary key, result bigint);
    create table shipping(id bigserial primary key, payload bigint);
    create table jobs(id bigserial primary key, payload bigint, claimed bool default false);
    create index on jobs(id) where not claimed;
    insert into accounts select generate_series(0, 9999), 0;
    insert into stock select * from accounts;
    insert into kv select k, lpad('', 256, '0') from accounts;
    analyze accounts, stock, kv;
    create procedure transfer(a int, b int) language plpgsql as $$ begin
        update accounts set v = v + sign(a - b) where k = least(a, b);
        update accounts set v = v - sign(a - b) where k = greatest(a, b);
    end $$;";

/// What the idempotency keys need in addition if they expire.
pub(crate) const EXPIRY: &str = "
    alter table once add created timestamptz default now();
    create index on once(created);";

/// Returns a script that deletes the idempotency keys that have expired, once a second.
pub(crate) fn cleanup(kept_for: Duration) -> String {
    let seconds = kept_for.as_secs();
    format!("delete from once where created < now() - interval '{seconds} s';\n\\sleep 1 s")
}

/// The start of each script. `n` is the number of keys.
pub(crate) const VARIABLES: &str = r"
\set r random(1, 9000000000000000000)
\set a :r % :n
\set b (:a + random(1, greatest(1, :n - 1))) % :n
\set c :r % 9973
\set low least(:a, :b)
\set high greatest(:a, :b)
";

/// Returns the form in which the application decides between statements, as a closure does.
pub(crate) fn usual(workload: Workload) -> Option<&'static str> {
    Some(match workload {
        Workload::CommandOrder(_)
        | Workload::BareOrder
        | Workload::CheckedOrder
        | Workload::BareJob => return None,
        Workload::Put => "update kv set v = lpad(:r::text, 256, '0') where k = :a;",
        Workload::Transfer => {
            "begin;
            select v from accounts where k = :low for update;
            select v from accounts where k = :high for update;
            update accounts set v = v - 1 where k = :a;
            update accounts set v = v + 1 where k = :b;
            commit;"
        }
        Workload::Order(_) => {
            "begin;
            insert into once values (:r, 0);
            insert into orders values (:r, :c, :r, lpad('', 200, '0'));
            insert into shipping(payload) values (:r);
            update stock set v = v - 1 where k = :a returning v;
            commit;"
        }
        Workload::Job => {
            r"insert into jobs(payload) values (:r);
            with job as (
                update jobs set claimed = true where id = (
                    select id from jobs where not claimed order by id for update skip locked limit 1
                ) returning id
            ) select coalesce(max(id), 0) as id from job \gset
            delete from jobs where id = :id;"
        }
    })
}

/// Returns the form with one round trip, unless each commit of the usual one has only one.
pub(crate) fn in_one(workload: Workload) -> Option<&'static str> {
    match workload {
        Workload::Put
        | Workload::Job
        | Workload::CommandOrder(_)
        | Workload::BareOrder
        | Workload::CheckedOrder
        | Workload::BareJob => None,
        Workload::Transfer => Some("call transfer(:a, :b);"),
        Workload::Order(_) => Some(
            "with taken as (update stock set v = v - 1 where k = :a returning v),
                stored as (insert into orders values (:r, :c, :r, lpad('', 200, '0'))),
                queued as (insert into shipping(payload) values (:r))
            insert into once select :r, v from taken returning result;",
        ),
    }
}
