package consulgo

import (
	"encoding/json"
	"sync"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/api/watch"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// watches runs a plan of each type that does not belong to the service mesh.
type watches struct {
	client *api.Client
	name   string // of the key prefix, node, service and event
	types  []string
	latest sync.Map // from the type of a plan to its last result, as JSON
}

func startWatches(t *testing.T, client *api.Client, name string) *watches {
	w := &watches{client: client, name: name}
	w.change("start") // agent_service needs an existing service
	for planType, parameters := range map[string]map[string]any{
		"key":           {"key": name + "/key"},
		"keyprefix":     {"prefix": name + "/"},
		"services":      {},
		"nodes":         {},
		"service":       {"service": name, "passingonly": true},
		"checks":        {"service": name},
		"event":         {"name": name},
		"agent_service": {"service_id": name},
	} {
		parameters["type"] = planType
		plan := must(watch.Parse(parameters))
		plan.HybridHandler = func(_ watch.BlockingParamVal, result any) {
			w.latest.Store(planType, string(must(json.Marshal(result))))
		}
		go plan.RunWithClientAndHclog(client, hclog.Default())
		t.Cleanup(plan.Stop)
		w.types = append(w.types, planType)
	}
	return w
}

// change writes a mark into the data of each plan.
func (w *watches) change(step string) (mark []byte) {
	mark = []byte(w.name + "-" + step)
	must(w.client.KV().Put(&api.KVPair{Key: w.name + "/key", Value: mark}, nil))
	must(w.client.Catalog().Register(&api.CatalogRegistration{Node: string(mark), Address: "127.0.0.9"}, nil))
	check(w.client.Agent().ServiceRegister(&api.AgentServiceRegistration{
		Name:  w.name,
		Tags:  []string{string(mark)},
		Check: &api.AgentServiceCheck{TTL: "1h", Status: api.HealthPassing, Notes: string(mark)},
	}))
	result(w.client.Event().Fire(&api.UserEvent{Name: w.name, Payload: mark}, nil))
	return mark
}

// requireChange changes the data of each plan, and waits until its handler has seen that.
func (w *watches) requireChange(t *testing.T, step string) {
	mark := w.change(step)
	for _, planType := range w.types {
		expected := string(mark)
		if planType == "key" || planType == "keyprefix" || planType == "event" {
			expected = string(must(json.Marshal(mark))) // values and payloads are in base64
		}
		eventually(t, func(t *assert.CollectT) {
			latest, _ := w.latest.Load(planType)
			require.Contains(t, latest, expected, planType)
		})
	}
}
