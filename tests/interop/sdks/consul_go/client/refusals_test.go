package consulgo

import (
	"context"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// refused maps the methods that rostra does not serve to the reason in its response.
var refused = map[string]string{
	`Connect\..*|DiscoveryChain\..*|(Agent|Catalog|Health)\.Connect.*`: "501.*the service mesh",
	`Catalog\.GatewayServices|Health\.Ingress|Internal\..*`:            "501.*the service mesh",
	`ConfigEntries\..*`:                            "501.*configuration entries",
	`Peerings\..*|Client\.(Ex|Im)portedServices`:   "501.*cluster peering",
	`Operator\.FeatureGate.*`:                      "501.*feature gates",
	`Debug\..*`:                                    "501.*Go's runtime profiles",
	`Agent\.MetricsStream`:                         "501.*metrics streaming",
	`ACL\.(Clone|Create|Destroy|Info|List|Update)`: "410.*before Consul 1.4",

	// Consul's free edition returns 404 for these, which the library reports as no error when it reads one record.
	`(Namespaces|Partitions)\.(Create|Delete|List|Update)`: "code: 404",
	`(Namespaces|Partitions)\.Read`:                        "^<nil>$",
	`Census\..*|Operator\.(Area|Audit|License|Segment).*`:  "code: 404",
}

// refusalOf returns a pattern for the error of a method, or an empty string if rostra serves it.
func refusalOf(method string) string {
	for methods, reason := range refused {
		if regexp.MustCompile("^(" + methods + ")$").MatchString(method) {
			return reason
		}
	}
	return ""
}

// refusals calls each of these methods.
func refusals(t *testing.T, client *api.Client) {
	for _, name := range allMethods() {
		reason := refusalOf(name)
		if reason == "" {
			continue
		}
		method := methodOf(client, name)
		var arguments []reflect.Value
		for parameter := range method.Type().Ins() {
			arguments = append(arguments, sampleOf(parameter))
		}
		results := method.Call(arguments)
		assert.Regexp(t, reason, results[len(results)-1].Interface(), name)
	}
}

func methodOf(client *api.Client, name string) reflect.Value {
	handleName, methodName, _ := strings.Cut(name, ".")
	handle := reflect.ValueOf(client)
	if handleName != "Client" {
		handle = handle.MethodByName(handleName).Call(nil)[0]
	}
	return handle.MethodByName(methodName)
}

// samples are arguments that pass the library's own validation.
var samples = []any{
	api.ServiceDefaults,
	1,
	context.Background(),
	&api.ServiceConfigEntry{Kind: api.ServiceDefaults, Name: "web"},
	&api.Namespace{Name: "team"},
	&api.Partition{Name: "team"},
	&api.Intention{ID: unknownID, SourceName: "web", DestinationName: "db"},
	api.PeeringEstablishRequest{PeerName: "other"},
	api.PeeringGenerateTokenRequest{PeerName: "other"},
}

func sampleOf(parameter reflect.Type) reflect.Value {
	for _, sample := range samples {
		if reflect.TypeOf(sample).AssignableTo(parameter) {
			return reflect.ValueOf(sample)
		}
	}
	if parameter.Kind() == reflect.Pointer {
		return reflect.New(parameter.Elem())
	}
	return reflect.Zero(parameter)
}

// otherScopes checks that local results are never returned for another namespace, partition, peer or sameness group.
func otherScopes(t *testing.T, client *api.Client) {
	for reason, options := range map[string]*api.QueryOptions{
		"Namespaces":      {Namespace: "team"},
		"Partitions":      {Partition: "team"},
		"cluster peering": {Peer: "other"},
		"Sameness groups": {SamenessGroup: "all"},
	} {
		_, _, err := client.Health().Service("consul", "", false, options)
		requireStatus(t, err, "400", reason)
		_, _, err = client.Catalog().Service("consul", "", options)
		requireStatus(t, err, "400", reason)
	}
	sidecar := &api.AgentServiceConnect{SidecarService: &api.AgentServiceRegistration{}}
	err := client.Agent().ServiceRegister(&api.AgentServiceRegistration{Name: "meshed", Address: "127.0.0.9", Connect: sidecar})
	require.ErrorContains(t, err, "400")
}

// replicaRefusals calls the methods that need a node or gossip.
func replicaRefusals(t *testing.T, client *api.Client) {
	agent, operator := client.Agent(), client.Operator()
	_, _, listError := client.Event().List("", nil)
	errors := []error{
		listError,
		errorOf(agent.Host()),
		errorOf(agent.Monitor("info", nil, nil)),
		errorOf(agent.MonitorJSON("info", nil, nil)),
		agent.Reload(),
		agent.Leave(),
		agent.EnableNodeMaintenance("reboot"),
		agent.DisableNodeMaintenance(),
		agent.Join(*address, false),
		agent.ForceLeave("absent"),
		agent.ForceLeavePrune("absent"),
		agent.ForceLeaveOpts("absent", api.ForceLeaveOpts{}),
		agent.ForceLeaveOptions("absent", api.ForceLeaveOpts{}, nil),
		errorOf(operator.KeyringList(nil)),
		operator.KeyringInstall(*gossipKey, nil),
		operator.KeyringUse(*gossipKey, nil),
		operator.KeyringRemove(*gossipKey, nil),
	}
	for _, set := range []tokenUpdate{
		agent.UpdateDefaultACLToken, agent.UpdateAgentACLToken, agent.UpdateAgentRecoveryACLToken, agent.UpdateAgentMasterACLToken,
		agent.UpdateReplicationACLToken, agent.UpdateDNSToken, agent.UpdateConfigFileRegistrationToken,
	} {
		errors = append(errors, errorOf(set(*token, nil)))
	}
	for position, err := range errors {
		assert.Regexp(t, "501.*this gateway is a replica", err, "call %d", position)
	}
}

func errorOf[T any](_ T, err error) error { return err }
