package consulgo

import (
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// registerDatabases registers the service db on two external nodes: passing on db1, and critical on db2.
func registerDatabases(t *testing.T, client *api.Client) {
	for _, each := range []struct{ node, role, status string }{{"db1", "primary", api.HealthPassing}, {"db2", "standby", api.HealthCritical}} {
		registration := &api.CatalogRegistration{
			Node:     each.node,
			Address:  "127.0.0.9",
			NodeMeta: map[string]string{"rack": each.node},
			Service:  &api.AgentService{ID: "db", Service: "db", Port: 5432, Tags: []string{"sql", each.role}, Meta: map[string]string{"major": "17"}},
			Check:    &api.AgentCheck{CheckID: "ping", Name: "ping", ServiceID: "db", Status: each.status, Output: "pong"},
		}
		if isConsul() { // it refuses the newer fields that the library sends in a check
			c := registration.Check
			registration.Check = nil
			must(client.Catalog().Register(registration, nil))
			oldCheck := map[string]string{"Name": c.Name, "ServiceID": c.ServiceID, "Status": c.Status, "Output": c.Output}
			must(client.Raw().Write("/v1/catalog/register", map[string]any{"Node": each.node, "SkipNodeUpdate": true, "Check": oldCheck}, nil, nil))
		} else {
			must(client.Catalog().Register(registration, nil))
		}
		t.Cleanup(func() {
			_, err := client.Catalog().Deregister(&api.CatalogDeregistration{Node: each.node}, nil)
			assert.NoError(t, err)
		})
	}
}

func catalog(t *testing.T, client *api.Client) {
	registerDatabases(t, client)
	catalog := client.Catalog()
	nodesOf := func(found []*api.CatalogService) []string {
		return pluck(found, func(s *api.CatalogService) string { return s.Node })
	}
	require.Equal(t, []string{"dc1"}, must(catalog.Datacenters()))
	racked := result(catalog.Nodes(&api.QueryOptions{NodeMeta: map[string]string{"rack": "db2"}}))
	require.Equal(t, []string{"db2"}, pluck(racked, func(n *api.Node) string { return n.Node }))
	require.ElementsMatch(t, []string{"sql", "primary", "standby"}, result(catalog.Services(nil))["db"])
	require.Equal(t, []string{"db1", "db2"}, nodesOf(result(catalog.Service("db", "sql", nil))))
	require.Equal(t, []string{"db2"}, nodesOf(result(catalog.Service("db", "", &api.QueryOptions{Filter: "standby in ServiceTags"}))))
	require.Equal(t, []string{"db1"}, nodesOf(result(catalog.ServiceMultipleTags("db", []string{"sql", "primary"}, nil))))
	require.Equal(t, "17", result(catalog.Node("db1", nil)).Services["db"].Meta["major"])
	require.Equal(t, 5432, result(catalog.NodeServiceList("db1", nil)).Services[0].Port)

	must(catalog.Deregister(&api.CatalogDeregistration{Node: "db2", ServiceID: "db"}, nil))
	require.Equal(t, []string{"db1"}, nodesOf(result(catalog.Service("db", "", nil))))

	if isRostra() {
		eventually(t, func(t *assert.CollectT) {
			server, _, err := catalog.Node(*node, nil)
			require.NoError(t, err)
			require.Regexp(t, `^\d+\.\d+\.\d+$`, server.Node.Meta["consul-version"])
		})
	}
}

func health(t *testing.T, client *api.Client) {
	registerDatabases(t, client)
	health := client.Health()
	nodesOf := func(found []*api.ServiceEntry) []string {
		return pluck(found, func(e *api.ServiceEntry) string { return e.Node.Node })
	}
	require.Equal(t, []string{"db1", "db2"}, nodesOf(result(health.Service("db", "", false, nil))))
	require.Equal(t, []string{"db1"}, nodesOf(result(health.Service("db", "sql", true, &api.QueryOptions{UseCache: true}))))
	require.Equal(t, []string{"db2"}, nodesOf(result(health.ServiceMultipleTags("db", []string{"sql", "standby"}, false, nil))))
	require.Equal(t, api.HealthCritical, result(health.Checks("db", nil)).AggregatedStatus())
	require.Equal(t, "pong", result(health.Node("db1", nil))[0].Output)
	critical := result(health.State(api.HealthCritical, nil))
	require.Equal(t, []string{"db2"}, pluck(critical, func(c *api.HealthCheck) string { return c.Node }))
}

func preparedQueries(t *testing.T, client *api.Client) {
	registerDatabases(t, client)
	queries := client.PreparedQuery()
	query := &api.PreparedQueryDefinition{Name: "writable", Service: api.ServiceQuery{Service: "db", Tags: []string{"primary"}}}
	query.ID = result(queries.Create(query, nil))
	require.Equal(t, "db1", result(queries.Execute("writable", nil)).Nodes[0].Node.Node)

	query.Service.Tags, query.DNS.TTL = []string{"!primary"}, "10s"
	must(queries.Update(query, nil))
	require.Equal(t, "10s", result(queries.Get(query.ID, nil))[0].DNS.TTL)
	require.Empty(t, result(queries.Execute(query.ID, nil)).Nodes, "the standby is critical")
	require.Len(t, result(queries.List(nil)), 1)
	must(queries.Delete(query.ID, nil))
	require.Empty(t, result(queries.List(nil)))
}
