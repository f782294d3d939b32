package main

import (
	"context"
	"errors"
	"io"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
	"go.etcd.io/etcd/mvcc/mvccpb"
)

func keys(ctx context.Context, client *clientv3.Client) {
	first := put(ctx, client, "kv/a", "1")
	put(ctx, client, "kv/b", "3")
	put(ctx, client, "kv/c", "2")
	put(ctx, client, "kv/a", "4")

	same(values(ctx, client, "kv/a", clientv3.WithRev(first)), []string{"1"})
	byValue := clientv3.WithSort(clientv3.SortByValue, clientv3.SortDescend)
	same(values(ctx, client, "kv/", clientv3.WithPrefix(), byValue), []string{"4", "3", "2"})
	same(values(ctx, client, "kv/a", clientv3.WithRange("kv/c")), []string{"4", "3"})
	same(values(ctx, client, "kv/b", clientv3.WithFromKey(), clientv3.WithLimit(1)), []string{"3"})
	same(values(ctx, client, "kv/", clientv3.WithLastRev()...), []string{"4"})
	got, err := client.Get(ctx, "kv/", clientv3.WithPrefix(), clientv3.WithCountOnly())
	check(err)
	same([]int64{got.Count, int64(len(got.Kvs))}, []int64{3, 0})

	deleted, err := client.Delete(ctx, "kv/", clientv3.WithPrefix(), clientv3.WithPrevKV())
	check(err)
	same([]int64{deleted.Deleted, int64(len(deleted.PrevKvs))}, []int64{3, 3})
}

func transactions(ctx context.Context, client *clientv3.Client) {
	inner := clientv3.OpTxn(
		[]clientv3.Cmp{clientv3.Compare(clientv3.LeaseValue("txn/a"), "=", 0)},
		[]clientv3.Op{clientv3.OpPut("txn/b", "2")}, nil)
	done, err := client.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision("txn/a"), "=", 0)).
		Then(clientv3.OpPut("txn/a", "1"), clientv3.OpGet("txn/a"), inner).
		Else(clientv3.OpDelete("txn/a")).Commit()
	check(err)
	same(done.Succeeded, true)
	same(string(done.Responses[1].GetResponseRange().Kvs[0].Value), "1")
	same(done.Responses[2].GetResponseTxn().Succeeded, true)

	ranged := clientv3.Compare(clientv3.Version("txn/"), ">", 1).WithPrefix()
	done, err = client.Txn(ctx).If(ranged).Else(clientv3.OpGet("txn/b")).Commit()
	check(err)
	same(done.Succeeded, false)
	same(string(done.Responses[0].GetResponseRange().Kvs[0].Value), "2")
}

func watches(ctx context.Context, client *clientv3.Client) {
	start := put(ctx, client, "watch/a", "1")
	_, err := client.Delete(ctx, "watch/a")
	check(err)
	stream := client.Watch(ctx, "watch/", clientv3.WithPrefix(), clientv3.WithRev(start),
		clientv3.WithPrevKV(), clientv3.WithFragment())
	put(ctx, client, "watch/b", "2")
	events := take(stream, 3)
	same(string(events[0].Kv.Value), "1")
	same(events[1].Type, mvccpb.DELETE)
	same(string(events[1].PrevKv.Value), "1")
	same(events[2].Kv.ModRevision, start+2)

	check(client.RequestProgress(ctx))
	progress := <-stream
	same(progress.IsProgressNotify() && progress.Header.Revision >= start+2, true)

	only := client.Watch(ctx, "watch/a", clientv3.WithRev(start), clientv3.WithFilterPut())
	same(take(only, 1)[0].Type, mvccpb.DELETE)

	_, err = client.Compact(ctx, start+1, clientv3.WithCompactPhysical())
	check(err)
	// The watch may reach any member. After a linearizable read, each has applied the compaction.
	for _, endpoint := range client.Endpoints() {
		one, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
		check(err)
		_, err = one.Get(ctx, "watch/a")
		check(err)
		one.Close()
	}
	late := <-client.Watch(ctx, "watch/a", clientv3.WithRev(start))
	same(late.Err(), rpctypes.ErrCompacted)
	same(late.CompactRevision, start+1)
}

func leases(ctx context.Context, client *clientv3.Client) {
	lease, err := client.Grant(ctx, 2)
	check(err)
	attached := clientv3.WithLease(lease.ID)
	_, err = client.Put(ctx, "lease/a", "1", attached)
	check(err)
	// It lives as long as it is renewed, and expires after that.
	renewing, stop := context.WithCancel(ctx)
	renewals, err := client.KeepAlive(renewing, lease.ID)
	check(err)
	for count := 0; count < 3; count++ {
		same((<-renewals).TTL, int64(2))
	}
	ttl, err := client.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys())
	check(err)
	same(string(ttl.Keys[0]), "lease/a")
	end := client.Watch(ctx, "lease/a")
	stop()
	same(take(end, 1)[0].Type, mvccpb.DELETE)

	lease, err = client.Grant(ctx, 60)
	check(err)
	_, err = client.Put(ctx, "lease/b", "1", clientv3.WithLease(lease.ID))
	check(err)
	all, err := client.Leases(ctx)
	check(err)
	same(all.Leases, []clientv3.LeaseStatus{{ID: lease.ID}})
	_, err = client.Revoke(ctx, lease.ID)
	check(err)
	same(values(ctx, client, "lease/", clientv3.WithPrefix()), []string{})
	_, err = client.KeepAliveOnce(ctx, lease.ID)
	same(err, rpctypes.ErrLeaseNotFound)
}

func cluster(ctx context.Context, client *clientv3.Client) {
	members, err := client.MemberList(ctx)
	check(err)
	same(len(members.Members), 3)
	for _, member := range members.Members {
		status, err := client.Status(ctx, member.ClientURLs[0])
		check(err)
		same([]uint64{status.Header.MemberId, status.Header.ClusterId},
			[]uint64{member.ID, members.Header.ClusterId})
	}
	check(client.Sync(ctx))

	backup, err := client.Snapshot(ctx)
	check(err)
	size, err := io.Copy(io.Discard, backup)
	check(err)
	same(size > 0, true)
}

func refusals(ctx context.Context, client *clientv3.Client) {
	_, err := client.Put(ctx, "", "1")
	same(err, rpctypes.ErrEmptyKey)
	_, err = client.Get(ctx, "a", clientv3.WithRev(1))
	same(err, rpctypes.ErrCompacted)
	_, err = client.Get(ctx, "a", clientv3.WithRev(1<<40))
	same(err, rpctypes.ErrFutureRev)
	_, err = client.Put(ctx, "a", "1", clientv3.WithLease(4711))
	same(err, rpctypes.ErrLeaseNotFound)
	_, err = client.Put(ctx, "none", "", clientv3.WithIgnoreValue())
	same(err, rpctypes.ErrKeyNotFound)
	_, err = client.Txn(ctx).Then(clientv3.OpPut("a", "1"), clientv3.OpPut("a", "2")).Commit()
	same(err, rpctypes.ErrDuplicateKey)
	_, err = client.MemberRemove(ctx, 4711)
	same(err, rpctypes.ErrMemberNotFound)
	// A name and a password are ignored where there are no users.
	named, err := clientv3.New(clientv3.Config{
		Endpoints: client.Endpoints(), Username: "root", Password: "1", DialTimeout: time.Minute,
	})
	check(err)
	put(ctx, named, "a", "1")
	check(named.Close())
	short, cancel := context.WithTimeout(ctx, 0)
	defer cancel()
	_, err = client.Get(short, "a")
	same(errors.Is(err, context.DeadlineExceeded), true)
}

// killed checks that a watch, a lease and writes survive a kill of each of the members in turn.
func killed(ctx context.Context, client *clientv3.Client) {
	lease, err := client.Grant(ctx, 10)
	check(err)
	renewals, err := client.KeepAlive(ctx, lease.ID)
	check(err)
	_, err = client.Put(ctx, "killed/lease", "1", clientv3.WithLease(lease.ID))
	check(err)
	stream := client.Watch(ctx, "killed/a", clientv3.WithCreatedNotify())
	<-stream
	for _, member := range []string{"0", "1", "2"} {
		order("kill/" + member)
		until(ctx, func() error {
			_, err := client.Put(ctx, "killed/a", member)
			return err
		})
		order("start/" + member)
		put(ctx, client, "killed/a", member+" is back")
		for last := ""; last != member+" is back"; {
			last = string(take(stream, 1)[0].Kv.Value)
		}
		<-renewals
	}
	same(values(ctx, client, "killed/lease"), []string{"1"})
}

// until repeats a write that the client itself must not repeat.
func until(ctx context.Context, call func() error) {
	for err := call(); err != nil; err = call() {
		check(ctx.Err())
	}
}

func put(ctx context.Context, client *clientv3.Client, key, value string) int64 {
	done, err := client.Put(ctx, key, value)
	check(err)
	return done.Header.Revision
}

func values(
	ctx context.Context, client *clientv3.Client, key string, options ...clientv3.OpOption,
) []string {
	got, err := client.Get(ctx, key, options...)
	check(err)
	found := []string{}
	for _, kv := range got.Kvs {
		found = append(found, string(kv.Value))
	}
	return found
}

// take waits for at least this number of events.
func take(stream clientv3.WatchChan, count int) []*clientv3.Event {
	var events []*clientv3.Event
	for len(events) < count {
		answer, open := <-stream
		same(open, true)
		check(answer.Err())
		events = append(events, answer.Events...)
	}
	return events
}
