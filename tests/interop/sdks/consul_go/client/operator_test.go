package consulgo

import (
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// raft has one server, so changes are refused. They succeed in the tests of leader changes.
func raft(t *testing.T, client *api.Client) {
	operator := client.Operator()
	servers := must(operator.RaftGetConfiguration(nil)).Servers
	require.Len(t, servers, 1)
	require.Equal(t, *node, servers[0].Node)
	require.True(t, servers[0].Leader && servers[0].Voter)

	const notFound = "not found in the Raft configuration"
	requireStatus(t, operator.RaftRemovePeerByID(unknownID, nil), "500", notFound)
	requireStatus(t, operator.RaftRemovePeerByAddress("127.0.0.9:8300", nil), "500", notFound)
	if isConsul() {
		return
	}
	_, err := operator.RaftLeaderTransfer(unknownID, nil)
	requireStatus(t, err, "500", notFound)

	registerDatabases(t, client)
	usage := result(operator.Usage(nil)).Usage["dc1"]
	require.GreaterOrEqual(t, usage.Nodes, 3)
	require.Equal(t, 2, usage.BillableServiceInstances)
}

func autopilot(t *testing.T, client *api.Client) {
	operator := client.Operator()
	config := must(operator.AutopilotGetConfiguration(nil))
	config.MaxTrailingLogs = 500
	config.LastContactThreshold = api.NewReadableDuration(3 * time.Second)
	config.RedundancyZoneTag, config.UpgradeVersionTag = "zone", "build"
	check(operator.AutopilotSetConfiguration(config, nil))
	stored := must(operator.AutopilotGetConfiguration(nil))
	require.Equal(t, uint64(500), stored.MaxTrailingLogs)
	require.Equal(t, 3*time.Second, stored.LastContactThreshold.Duration())
	require.Equal(t, []string{"zone", "build"}, []string{stored.RedundancyZoneTag, stored.UpgradeVersionTag})

	require.False(t, must(operator.AutopilotCASConfiguration(config, nil)), "the index is outdated")
	require.True(t, must(operator.AutopilotCASConfiguration(stored, nil)))

	eventually(t, func(t *assert.CollectT) {
		health, err := operator.AutopilotServerHealth(nil)
		require.NoError(t, err)
		require.True(t, health.Healthy)
		require.Equal(t, *node, health.Servers[0].Name)
	})
	if isRostra() {
		state := must(operator.AutopilotState(nil))
		require.Equal(t, api.AutopilotServerLeader, state.Servers[state.Leader].Status)
		require.NotNil(t, state.Servers[state.Leader].Meta)
	}
}
