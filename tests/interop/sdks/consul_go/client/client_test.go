package consulgo

import (
	"bytes"
	"io"
	"net/http"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func headers(t *testing.T, _ *api.Client) {
	client := newClient(t, *address, "")
	pair := &api.KVPair{Key: "headers", Value: []byte("sent")}
	_, err := client.KV().Put(pair, nil)
	requireStatus(t, err, "403", "Permission denied")

	offline(client.AddHeader)("Authorization", "Bearer "+*token)
	require.Equal(t, "Bearer "+*token, offline(client.Headers)().Get("Authorization"))
	must(client.KV().Put(pair, nil))

	offline(client.SetHeaders)(http.Header{"X-Consul-Token": {unknownID}})
	_, err = client.KV().Put(pair, nil)
	requireStatus(t, err, "403", "ACL not found")
}

func rawRequests(t *testing.T, client *api.Client) {
	var isWritten bool
	must(client.Raw().Write("/v1/kv/raw", map[string]int{"size": 7}, &isWritten, nil))
	require.True(t, isWritten)

	var pairs api.KVPairs
	meta := must(client.Raw().Query("/v1/kv/raw", &pairs, nil))
	require.JSONEq(t, `{"size": 7}`, string(pairs[0].Value))
	require.Equal(t, pairs[0].ModifyIndex, meta.LastIndex)

	must(client.Raw().Delete("/v1/kv/raw", nil))
	require.Nil(t, result(client.KV().Get("raw", nil)))
}

func status(t *testing.T, client *api.Client) {
	here := &api.QueryOptions{Datacenter: "dc1"}
	leader := must(client.Status().Leader())
	require.Regexp(t, `^127\.[0-9.]+:\d+$`, leader)
	require.Equal(t, leader, must(client.Status().LeaderWithQueryOptions(here)))
	require.Equal(t, []string{leader}, must(client.Status().Peers()))
	require.Equal(t, []string{leader}, must(client.Status().PeersWithQueryOptions(here)))
}

func events(t *testing.T, client *api.Client) {
	id := result(client.Event().Fire(&api.UserEvent{Name: "deploy", Payload: []byte("v7")}, nil))
	index := offline(client.Event().IDToIndex)(id)
	if isReplica() {
		return // it fires events, but cannot list them
	}
	eventually(t, func(t *assert.CollectT) {
		listed, meta, err := client.Event().List("deploy", nil)
		require.NoError(t, err)
		require.Len(t, listed, 1)
		require.Equal(t, id, listed[0].ID)
		require.Equal(t, "v7", string(listed[0].Payload))
		require.Equal(t, index, meta.LastIndex)
	})
}

func snapshot(t *testing.T, client *api.Client) {
	must(client.KV().Put(&api.KVPair{Key: "snapshot", Value: []byte("saved")}, nil))
	stream, meta, err := client.Snapshot().Save(nil)
	require.NoError(t, err)
	defer stream.Close()
	archive := must(io.ReadAll(stream))
	require.GreaterOrEqual(t, meta.LastIndex, result(client.KV().Get("snapshot", nil)).ModifyIndex)

	must(client.KV().Put(&api.KVPair{Key: "snapshot", Value: []byte("changed")}, nil))
	check(client.Snapshot().Restore(nil, bytes.NewReader(archive)))
	eventually(t, func(t *assert.CollectT) {
		pair, _, err := client.KV().Get("snapshot", nil)
		require.NoError(t, err)
		require.Equal(t, "saved", string(pair.Value))
	})
}
