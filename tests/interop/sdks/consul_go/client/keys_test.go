package consulgo

import (
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func keys(t *testing.T, client *api.Client) {
	kv := client.KV()
	binary := []byte{0, 255, '\n'}
	must(kv.Put(&api.KVPair{Key: "shop/a b", Value: binary, Flags: 1<<64 - 1}, nil))
	must(kv.Put(&api.KVPair{Key: "shop/db/host", Value: []byte("db1")}, nil))
	pair, meta, err := kv.Get("shop/a b", nil)
	require.NoError(t, err)
	require.Equal(t, binary, pair.Value)
	require.Equal(t, uint64(1<<64-1), pair.Flags)
	require.True(t, meta.KnownLeader)
	require.Equal(t, []string{"shop/a b", "shop/db/"}, result(kv.Keys("shop/", "/", nil)))
	require.Len(t, result(kv.List("shop/", &api.QueryOptions{RequireConsistent: true})), 2)

	pair.Value = []byte("second")
	require.True(t, result(kv.CAS(pair, nil)))
	require.False(t, result(kv.CAS(pair, nil)), "the index is outdated")
	require.False(t, result(kv.DeleteCAS(pair, nil)))
	changed := result(kv.Get(pair.Key, &api.QueryOptions{WaitIndex: pair.ModifyIndex}))
	require.Equal(t, "second", string(changed.Value))
	require.True(t, result(kv.DeleteCAS(changed, nil)))

	must(kv.Delete("shop/db/host", nil))
	require.Nil(t, result(kv.Get("shop/db/host", nil)))
	must(kv.Put(&api.KVPair{Key: "shop/last"}, nil))
	must(kv.DeleteTree("shop/", nil))
	require.Empty(t, result(kv.List("shop/", nil)))
}

func transactions(t *testing.T, client *api.Client) {
	create := api.KVTxnOps{{Verb: api.KVCheckNotExists, Key: "txn"}, {Verb: api.KVSet, Key: "txn", Value: []byte("1")}}
	isApplied, _, _, err := client.KV().Txn(create, nil)
	require.NoError(t, err)
	require.True(t, isApplied)
	isApplied, refused, _, err := client.KV().Txn(create, nil)
	require.NoError(t, err)
	require.False(t, isApplied)
	require.Equal(t, 0, refused.Errors[0].OpIndex)

	host := api.Node{Node: "txn-host", ID: "7d1c1b0e-0000-4000-8000-000000000002", Address: "127.0.0.9"}
	isApplied, response, _, err := client.Txn().Txn(api.TxnOps{
		{Node: &api.NodeTxnOp{Verb: api.NodeSet, Node: host}},
		{Service: &api.ServiceTxnOp{Verb: api.ServiceSet, Node: host.Node, Service: api.AgentService{ID: "cache", Service: "cache", Port: 6379}}},
		{KV: &api.KVTxnOp{Verb: api.KVGet, Key: "txn"}},
	}, nil)
	require.NoError(t, err)
	require.True(t, isApplied, response.Errors)
	require.Equal(t, host.ID, response.Results[0].Node.ID)
	require.Equal(t, 6379, response.Results[1].Service.Port)
	require.Equal(t, "1", string(response.Results[2].KV.Value))

	if isRostra() { // it refuses the newer fields that the library sends in a check
		probe := api.HealthCheck{
			Node: host.Node, CheckID: "probe", Name: "probe", ServiceID: "cache", Status: api.HealthWarning,
			Definition: api.HealthCheckDefinition{TCP: "127.0.0.9:6379", IntervalDuration: time.Minute},
		}
		isApplied, response, _, err = client.Txn().Txn(api.TxnOps{{Check: &api.CheckTxnOp{Verb: api.CheckSet, Check: probe}}}, nil)
		require.NoError(t, err)
		require.True(t, isApplied, response.Errors)
		require.Equal(t, time.Minute, response.Results[0].Check.Definition.IntervalDuration)
	}

	isApplied, response, _, err = client.Txn().Txn(api.TxnOps{{Node: &api.NodeTxnOp{Verb: api.NodeDelete, Node: host}}}, nil)
	require.NoError(t, err)
	require.True(t, isApplied, response.Errors)
	require.Nil(t, result(client.Catalog().Node(host.Node, nil)))
}

func sessions(t *testing.T, client *api.Client) {
	session, kv := client.Session(), client.KV()
	id := result(session.Create(&api.SessionEntry{Name: "worker", TTL: "60s", LockDelay: time.Millisecond}, nil))
	entry := result(session.Info(id, nil))
	require.Equal(t, "worker", entry.Name)
	require.Equal(t, time.Millisecond, entry.LockDelay)
	require.Equal(t, "60s", result(session.Renew(id, nil)).TTL)
	require.Equal(t, []*api.SessionEntry{entry}, result(session.Node(entry.Node, nil)))

	other := result(session.CreateNoChecks(&api.SessionEntry{Node: *node, TTL: "60s", Behavior: api.SessionBehaviorDelete}, nil))
	require.Empty(t, result(session.Info(other, nil)).NodeChecks)
	require.ElementsMatch(t, []string{id, other}, pluck(result(session.List(nil)), func(s *api.SessionEntry) string { return s.ID }))

	require.True(t, result(kv.Acquire(&api.KVPair{Key: "owner", Session: id}, nil)))
	require.False(t, result(kv.Acquire(&api.KVPair{Key: "owner", Session: other}, nil)))
	require.True(t, result(kv.Release(&api.KVPair{Key: "owner", Session: id}, nil)))
	require.True(t, result(kv.Acquire(&api.KVPair{Key: "owner", Session: other}, nil)))
	must(session.Destroy(other, nil))
	require.Nil(t, result(kv.Get("owner", nil)), "the session deletes its keys")
	require.Nil(t, result(session.Renew(other, nil)))
	require.ErrorIs(t, session.RenewPeriodic("10ms", other, nil, nil), api.ErrSessionExpired)

	done := make(chan struct{})
	close(done)
	check(session.RenewPeriodic("60s", id, nil, done))
	require.Nil(t, result(session.Info(id, nil)), "the end of the renewals destroys the session")

	// The name of a replica is no node of the catalog.
	id, _, err := session.Create(&api.SessionEntry{Node: must(client.Agent().NodeName())}, nil)
	if isReplica() {
		requireStatus(t, err, "500", "Missing node registration")
		return
	}
	require.NoError(t, err)
	must(session.Destroy(id, nil))
}

func lock(t *testing.T, client *api.Client) {
	holder := must(client.LockKey("locks/leader"))
	lost := must(holder.Lock(nil))
	require.NotNil(t, lost)
	rival := must(client.LockOpts(&api.LockOptions{Key: "locks/leader", LockTryOnce: true, LockWaitTime: 100 * time.Millisecond}))
	require.Nil(t, must(rival.Lock(nil)))
	require.ErrorIs(t, rival.Destroy(), api.ErrLockInUse)

	check(holder.Unlock())
	receive(t, lost, "the holder's monitor sees the release")
	eventually(t, func(t *assert.CollectT) { require.NoError(t, holder.Destroy()) })
	require.Nil(t, result(client.KV().Get("locks/leader", nil)))
}

func semaphore(t *testing.T, client *api.Client) {
	first, second := must(client.SemaphorePrefix("slots", 2)), must(client.SemaphorePrefix("slots", 2))
	lost := must(first.Acquire(nil))
	require.NotNil(t, must(second.Acquire(nil)))
	options := &api.SemaphoreOptions{Prefix: "slots", Limit: 2, SemaphoreTryOnce: true, SemaphoreWaitTime: 100 * time.Millisecond}
	third := must(client.SemaphoreOpts(options))
	require.Nil(t, must(third.Acquire(nil)))
	require.ErrorIs(t, third.Destroy(), api.ErrSemaphoreInUse)

	check(first.Release())
	receive(t, lost, "the holder's monitor sees the release")
	check(second.Release())
	check(first.Destroy())
	require.Nil(t, result(client.KV().Get("slots/"+api.DefaultSemaphoreKey, nil)))
}
