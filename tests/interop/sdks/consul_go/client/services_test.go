package consulgo

import (
	"maps"
	"slices"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// registerWeb registers an instance of the service web, with a passing TTL check of the ID "service:" + id.
func registerWeb(t *testing.T, client *api.Client, id string) *api.AgentServiceRegistration {
	service := &api.AgentServiceRegistration{
		ID: id, Name: "web", Address: "127.0.0.9", Port: 8080, Tags: []string{id},
		Weights: &api.AgentWeights{Passing: 5, Warning: 1},
		Check:   &api.AgentServiceCheck{TTL: "10m", Status: api.HealthPassing},
	}
	check(client.Agent().ServiceRegister(service))
	return service
}

func idsOf[T any](records map[string]T) []string {
	return slices.Sorted(maps.Keys(records))
}

// requireWebStatus waits until the catalog has one instance of web, with this status.
func requireWebStatus(t *testing.T, client *api.Client, status string) {
	t.Helper()
	eventually(t, func(t *assert.CollectT) {
		found, _, err := client.Health().Service("web", "", false, nil)
		require.NoError(t, err)
		require.Len(t, found, 1)
		require.Equal(t, status, found[0].Checks.AggregatedStatus())
	})
}

func agentServices(t *testing.T, client *api.Client) {
	agent, options := client.Agent(), &api.QueryOptions{Token: *token}
	registerWeb(t, client, "blue")
	green := registerWeb(t, client, "green")
	green.Check = &api.AgentServiceCheck{CheckID: "replaced", Name: "replaced", TTL: "10m", Status: api.HealthWarning}
	check(agent.ServiceRegisterOpts(green, api.ServiceRegisterOpts{ReplaceExistingChecks: true}))

	require.Equal(t, []string{"blue", "green"}, idsOf(must(agent.Services())))
	require.Equal(t, []string{"blue"}, idsOf(must(agent.ServicesWithFilter("blue in Tags"))))
	require.Equal(t, []string{"green"}, idsOf(must(agent.ServicesWithFilterOpts("green in Tags", options))))
	service, meta, err := agent.Service("blue", nil)
	require.NoError(t, err)
	require.Equal(t, 5, service.Weights.Passing)
	require.NotEmpty(t, meta.LastContentHash)

	status, instance, err := agent.AgentHealthServiceByID("green")
	require.NoError(t, err)
	require.Equal(t, api.HealthWarning, status)
	require.Equal(t, []string{"replaced"}, pluck(instance.Checks, func(c *api.HealthCheck) string { return c.CheckID }))
	require.Equal(t, api.HealthPassing, result(agent.AgentHealthServiceByIDOpts("blue", options)))
	require.Equal(t, api.HealthWarning, result(agent.AgentHealthServiceByName("web")))
	require.Equal(t, api.HealthCritical, result(agent.AgentHealthServiceByNameOpts("absent", options)))

	check(agent.ServiceDeregister("green"))
	requireWebStatus(t, client, api.HealthPassing)
	check(agent.ServiceDeregisterOpts("blue", options))
	require.Empty(t, must(agent.Services()))
}

func agentChecks(t *testing.T, client *api.Client) {
	agent, options := client.Agent(), &api.QueryOptions{Token: *token}
	registerWeb(t, client, "blue")
	defer agent.ServiceDeregister("blue")
	ttlCheck := func(id string) *api.AgentCheckRegistration {
		return &api.AgentCheckRegistration{ID: id, Name: id, ServiceID: "blue", TTL: "10m"}
	}
	check(agent.CheckRegister(ttlCheck("disk")))
	check(agent.CheckRegisterOpts(ttlCheck("queue"), options))
	require.Equal(t, []string{"disk", "queue"}, idsOf(must(agent.ChecksWithFilter("Status == critical"))))
	require.Equal(t, []string{"service:blue"}, idsOf(must(agent.ChecksWithFilterOpts("Status == passing", options))))
	check(agent.CheckDeregisterOpts("queue", options))

	requireDisk := func(status, output string) {
		t.Helper()
		disk := must(agent.Checks())["disk"]
		require.Equal(t, []string{status, output}, []string{disk.Status, disk.Output})
		requireWebStatus(t, client, status)
	}
	check(agent.PassTTL("disk", "10 % used"))
	requireDisk(api.HealthPassing, "10 % used")
	check(agent.WarnTTL("disk", "90 % used"))
	requireDisk(api.HealthWarning, "90 % used")
	check(agent.FailTTL("disk", "full"))
	requireDisk(api.HealthCritical, "full")
	check(agent.UpdateTTL("disk", "cleaning", api.HealthWarning))
	requireDisk(api.HealthWarning, "cleaning")
	check(agent.UpdateTTLOpts("disk", "clean", api.HealthPassing, options))
	requireDisk(api.HealthPassing, "clean")

	check(agent.CheckDeregister("disk"))
	require.Equal(t, []string{"service:blue"}, idsOf(must(agent.Checks())))
}

func maintenance(t *testing.T, client *api.Client) {
	agent, options := client.Agent(), &api.QueryOptions{Token: *token}
	registerWeb(t, client, "blue")
	defer agent.ServiceDeregister("blue")

	check(agent.EnableServiceMaintenance("blue", "deploy"))
	requireWebStatus(t, client, api.HealthMaint)
	check(agent.DisableServiceMaintenance("blue"))
	requireWebStatus(t, client, api.HealthPassing)
	check(agent.EnableServiceMaintenanceOpts("blue", "rollback", options))
	require.Equal(t, "rollback", must(agent.Checks())[api.ServiceMaintPrefix+"blue"].Notes)
	check(agent.DisableServiceMaintenanceOpts("blue", options))
	requireWebStatus(t, client, api.HealthPassing)

	if isReplica() {
		return
	}
	check(agent.EnableNodeMaintenance("reboot"))
	requireWebStatus(t, client, api.HealthMaint)
	check(agent.DisableNodeMaintenance())
	requireWebStatus(t, client, api.HealthPassing)
}
