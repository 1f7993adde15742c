package consulgo

import (
	"encoding/base64"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/serf/coordinate"
	"github.com/hashicorp/serf/serf"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func coordinates(t *testing.T, client *api.Client) {
	registerDatabases(t, client)
	position := coordinate.NewCoordinate(coordinate.DefaultConfig())
	position.Vec[0] = 0.025
	must(client.Coordinate().Update(&api.CoordinateEntry{Node: "db1", Coord: position}, nil))
	eventually(t, func(t *assert.CollectT) {
		entries, _, err := client.Coordinate().Node("db1", nil)
		require.NoError(t, err)
		require.Len(t, entries, 1)
		require.Equal(t, position, entries[0].Coord)
	})
	require.Contains(t, pluck(result(client.Coordinate().Nodes(nil)), func(e *api.CoordinateEntry) string { return e.Node }), "db1")
	datacenters := must(client.Coordinate().Datacenters())
	require.Equal(t, "dc1", datacenters[0].Datacenter)
	require.Equal(t, *node, datacenters[0].Coordinates[0].Node)
}

func keyring(t *testing.T, client *api.Client) {
	operator := client.Operator()
	newKey := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("k", 32)))
	requireKeys := func(keys map[string]int) {
		pools := must(operator.KeyringList(nil))
		require.NotEmpty(t, pools)
		for _, pool := range pools {
			require.Equal(t, keys, pool.Keys)
		}
	}
	check(operator.KeyringInstall(newKey, nil))
	requireKeys(map[string]int{*gossipKey: 1, newKey: 1})
	check(operator.KeyringUse(newKey, nil))
	require.Error(t, operator.KeyringRemove(newKey, nil), "it is the primary key")
	check(operator.KeyringUse(*gossipKey, nil))
	check(operator.KeyringRemove(newKey, nil))
	requireKeys(map[string]int{*gossipKey: 1})
}

// startMember starts a gossip member that has the tags of a client agent.
func startMember(t *testing.T, name string) *serf.Serf {
	config := serf.DefaultConfig()
	config.NodeName = name
	config.Tags = map[string]string{"role": "node", "dc": "dc1"}
	config.LogOutput, config.MemberlistConfig.LogOutput = io.Discard, io.Discard
	config.MemberlistConfig.BindAddr, config.MemberlistConfig.BindPort = "127.0.0.1", 0
	config.MemberlistConfig.SecretKey = must(base64.StdEncoding.DecodeString(*gossipKey))
	member := must(serf.Create(config))
	t.Cleanup(func() { assert.NoError(t, member.Shutdown()) })
	return member
}

func members(t *testing.T, client *api.Client) {
	agent := client.Agent()
	requireMember := func(name string, statuses ...serf.MemberStatus) {
		eventually(t, func(t *assert.CollectT) {
			listed, err := agent.Members(false)
			require.NoError(t, err)
			status := serf.StatusNone
			if i := slices.IndexFunc(listed, func(m *api.AgentMember) bool { return m.Name == name }); i >= 0 {
				status = serf.MemberStatus(listed[i].Status)
			}
			require.Contains(t, statuses, status, name)
		})
	}
	requireMember(*node, serf.StatusAlive)
	require.Equal(t, *node+".dc1", must(agent.MembersOpts(api.MembersOpts{WAN: true}))[0].Name)
	if isReplica() {
		return
	}

	var peers []*serf.Serf
	for _, name := range []string{"plain", "opts", "prune", "options"} {
		peer := startMember(t, name)
		check(agent.Join(fmt.Sprintf("127.0.0.1:%d", peer.LocalMember().Port), false))
		requireMember(name, serf.StatusAlive)
		peers = append(peers, peer)
	}
	for _, peer := range peers {
		check(peer.Shutdown())
	}
	check(agent.ForceLeave("plain"))
	check(agent.ForceLeaveOpts("opts", api.ForceLeaveOpts{}))
	check(agent.ForceLeavePrune("prune"))
	check(agent.ForceLeaveOptions("options", api.ForceLeaveOpts{Prune: true}, &api.QueryOptions{Token: *token}))
	requireMember("plain", serf.StatusLeaving, serf.StatusLeft)
	requireMember("opts", serf.StatusLeaving, serf.StatusLeft)
	requireMember("prune", serf.StatusNone)
	requireMember("options", serf.StatusNone)
}

func leave(t *testing.T, client *api.Client) {
	check(client.Agent().Leave())
	eventually(t, func(t *assert.CollectT) {
		_, err := client.Status().Leader()
		require.ErrorContains(t, err, "connection refused")
	})
}
