package consulgo

import (
	"net/http"
	"reflect"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/require"
)

type scene struct {
	name string
	run  func(*testing.T, *api.Client)
	only func() bool // whether the target has the feature
}

func everywhere() bool { return true }

// isRostra is for features that Consul 1.8.7 lacks, and for requests with fields that it refuses.
func isRostra() bool { return !isConsul() }

func isAgent() bool { return !isReplica() }

// scenes run in this order against one target. The last one stops it.
var scenes = []scene{
	{"headers", headers, everywhere},
	{"raw", rawRequests, everywhere},
	{"status", status, everywhere},
	{"keys", keys, everywhere},
	{"transactions", transactions, everywhere},
	{"sessions", sessions, everywhere},
	{"lock", lock, everywhere},
	{"semaphore", semaphore, everywhere},
	{"catalog", catalog, everywhere},
	{"health", health, everywhere},
	{"queries", preparedQueries, isRostra},
	{"events", events, everywhere},
	{"coordinates", coordinates, everywhere},
	{"services", agentServices, everywhere},
	{"checks", agentChecks, everywhere},
	{"maintenance", maintenance, everywhere},
	{"description", agentDescription, everywhere},
	{"monitor", monitor, isAgent},
	{"policies", policies, everywhere},
	{"roles", roles, everywhere},
	{"tokens", tokens, everywhere},
	{"missing-records", missingRecords, everywhere},
	{"templates", templatedPolicies, isRostra},
	{"logins", logins, everywhere},
	{"oidc", oidcLogin, isRostra},
	{"agent-tokens", agentTokens, isAgent},
	{"deprecated", deprecatedMethods, everywhere},
	{"raft", raft, everywhere},
	{"autopilot", autopilot, everywhere},
	{"keyring", keyring, isAgent},
	{"refusals", refusals, isRostra},
	{"replica-refusals", replicaRefusals, isReplica},
	{"other-scopes", otherScopes, isRostra},
	{"members", members, everywhere},
	{"snapshot", snapshot, everywhere},
	{"leave", leave, isAgent},
}

// TestEveryMethod runs the scenes. Against rostra, it fails if the client has a method that none of them has called.
func TestEveryMethod(t *testing.T) {
	for _, each := range scenes {
		if each.only() {
			t.Run(each.name, func(t *testing.T) {
				defer failOnCallError(t)
				each.run(t, newClient(t, *address, *token))
			})
		}
	}
	if isRostra() {
		methods := allMethods()
		t.Logf("the client has %d methods", len(methods))
		require.Empty(t, slices.DeleteFunc(methods, isCalled), "no scene calls these methods")
	}
}

func failOnCallError(t *testing.T) {
	switch cause := recover().(type) {
	case nil:
	case callError:
		t.Fatalf("%v\n%s", cause, debug.Stack())
	default:
		panic(cause)
	}
}

// allMethods returns the methods of api.Client and of each handle that it returns, as "Type.Method".
// A method that returns a handle is represented by the methods of that handle.
func allMethods() []string {
	var names []string
	client := reflect.TypeFor[*api.Client]()
	for method := range client.Methods() {
		if method.Type.NumOut() == 0 || method.Type.Out(0).Kind() != reflect.Pointer {
			names = append(names, "Client."+method.Name)
			continue
		}
		handle := method.Type.Out(0)
		for method := range handle.Methods() {
			names = append(names, handle.Elem().Name()+"."+method.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// called is the set of methods that the scenes have called.
var called sync.Map

func isCalled(method string) bool {
	_, isFound := called.Load(method)
	return isFound
}

var (
	apiPackage = reflect.TypeFor[api.Client]().PkgPath() + "."
	methodName = regexp.MustCompile(`\(\*(\w+)\)\.(\w+)`)
)

func record(function string) {
	if match := methodName.FindStringSubmatch(function); match != nil {
		called.Store(match[1]+"."+match[2], true)
	}
}

// recordingTransport finds the method that a scene has called in the stack of each request.
// Only the outermost method counts, and not those that it calls.
type recordingTransport struct{ http.RoundTripper }

func (r recordingTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	stack := make([]uintptr, 64)
	frames := runtime.CallersFrames(stack[:runtime.Callers(0, stack)])
	var outermost string
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if strings.HasPrefix(frame.Function, apiPackage) {
			outermost = frame.Function
		} else if outermost != "" && frame.Function != "runtime.goexit" {
			record(outermost) // not reached in a goroutine that the library has started
			break
		}
	}
	return r.RoundTripper.RoundTrip(request)
}

// offline records a method that sends no request, and returns it.
func offline[F any](method F) F {
	record(runtime.FuncForPC(reflect.ValueOf(method).Pointer()).Name())
	return method
}
