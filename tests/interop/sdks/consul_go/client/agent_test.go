package consulgo

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func agentDescription(t *testing.T, client *api.Client) {
	agent := client.Agent()
	self := must(agent.Self())
	require.Equal(t, "dc1", self["Config"]["Datacenter"])
	require.Equal(t, self["Config"]["NodeName"], must(agent.NodeName()))
	if isAgent() {
		require.Contains(t, must(agent.Host()), "Memory")
		check(agent.Reload())
	}
	eventually(t, func(t *assert.CollectT) {
		metrics, err := agent.Metrics()
		require.NoError(t, err)
		require.NotEmpty(t, metrics.Gauges)
	})
	if isRostra() {
		require.Contains(t, must(agent.Version())["HumanVersion"], self["Config"]["Version"])
		require.Equal(t, self["Config"]["Version"], self["Meta"]["consul-version"])
	}
}

// monitor finds a request in the debug log.
func monitor(t *testing.T, client *api.Client) {
	stop := make(chan struct{})
	defer close(stop)
	nextRequest := func(lines <-chan string) string {
		result(client.KV().Get("monitored", nil))
		for {
			line := receive(t, lines, "a log line")
			require.NotEmpty(t, line, "the stream has ended")
			if strings.Contains(line, "/v1/kv/monitored") {
				return line
			}
		}
	}
	require.Contains(t, nextRequest(must(client.Agent().Monitor("debug", stop, nil))), "[DEBUG]")
	var fields map[string]any
	check(json.Unmarshal([]byte(nextRequest(must(client.Agent().MonitorJSON("debug", stop, nil)))), &fields))
	require.Equal(t, "debug", fields["@level"])
}

type tokenUpdate = func(string, *api.WriteOptions) (*api.WriteMeta, error)

func agentTokens(t *testing.T, client *api.Client) {
	agent, anonymous := client.Agent(), newClient(t, *address, "")

	must(agent.UpdateDefaultACLToken(*token, nil))
	must(anonymous.KV().Put(&api.KVPair{Key: "by-default"}, nil))
	must(agent.UpdateDefaultACLToken("", nil))
	_, err := anonymous.KV().Put(&api.KVPair{Key: "by-default"}, nil)
	requireStatus(t, err, "403", "Permission denied")

	recovery := map[string]tokenUpdate{"recovery": agent.UpdateAgentRecoveryACLToken, "master": agent.UpdateAgentMasterACLToken}
	for secret, setRecovery := range recovery {
		must(setRecovery(secret, nil))
		require.Contains(t, must(newClient(t, *address, secret).Agent().Self()), "Config")
	}

	// These tokens have no effect that a client of one datacenter could see while they are valid.
	others := []tokenUpdate{agent.UpdateAgentACLToken, agent.UpdateReplicationACLToken}
	if isRostra() {
		others = append(others, agent.UpdateDNSToken, agent.UpdateConfigFileRegistrationToken)
	}
	for _, set := range others {
		must(set(*token, nil))
	}
}

// deprecatedMethods are from before Consul 1.4. The library refuses them without a request.
func deprecatedMethods(t *testing.T, client *api.Client) {
	agent, acl := client.Agent(), client.ACL()
	updates := []tokenUpdate{agent.UpdateACLToken, agent.UpdateACLAgentMasterToken, agent.UpdateACLAgentToken, agent.UpdateACLReplicationToken}
	for _, set := range updates {
		_, err := offline(set)(*token, nil)
		require.ErrorContains(t, err, "deprecated")
	}
	_, err := offline(acl.RulesTranslate)(strings.NewReader(`key "" { policy = "read" }`))
	require.ErrorContains(t, err, "deprecated")
	_, err = offline(acl.RulesTranslateToken)(unknownID)
	require.ErrorContains(t, err, "deprecated")
}
