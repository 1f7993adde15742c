// Package consulgo tests Consul's Go libraries against servers that the Python tests in the parent directory start.
package consulgo

import (
	"flag"
	"net/http"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	layout    = flag.String("layout", "", "what serves the API: consul, replica, or another name for a rostra agent")
	address   = flag.String("address", "", "the address of the HTTP API")
	token     = flag.String("token", "", "a management token")
	node      = flag.String("node", "", "the node name of the server")
	gossipKey = flag.String("gossip-key", "", "the gossip encryption key")
	patience  = flag.Duration("patience", time.Minute, "how long to wait for a condition")
)

const unknownID = "7d1c1b0e-0000-4000-8000-000000000001"

// isConsul reports whether the server is the real Consul 1.8.7.
func isConsul() bool { return *layout == "consul" }

func isReplica() bool { return *layout == "replica" }

func newClient(t *testing.T, address, token string) *api.Client {
	t.Helper()
	require.NotEmpty(t, address, "the client would use its default address")
	transport := recordingTransport{&http.Transport{DisableCompression: isConsul()}} // it would buffer a compressed log stream
	client, err := api.NewClient(&api.Config{Address: address, Token: token, HttpClient: &http.Client{Transport: transport}})
	require.NoError(t, err)
	return client
}

// eventually repeats check until its assertions hold. Reads at a gateway and syncs of an agent are asynchronous.
func eventually(t *testing.T, check func(t *assert.CollectT)) {
	t.Helper()
	require.EventuallyWithT(t, check, *patience, 50*time.Millisecond)
}

// receive returns the next value of a channel.
func receive[T any](t *testing.T, channel <-chan T, what string) T {
	t.Helper()
	select {
	case value := <-channel:
		return value
	case <-time.After(*patience):
		require.FailNow(t, "timed out", what)
		panic("unreachable")
	}
}

// requireStatus checks the error of a refused request. Some methods return no api.StatusError, so it reads the text.
func requireStatus(t *testing.T, err error, status, text string) {
	t.Helper()
	require.ErrorContains(t, err, status)
	require.ErrorContains(t, err, text)
}

// The functions below unwrap the results of a call that must succeed.
// They panic, because Go cannot pass t together with several results; runScene turns the panic into a failure.

type callError struct{ error }

func check(err error) {
	if err != nil {
		panic(callError{err})
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// result drops the metadata of a response.
func result[T, M any](value T, _ M, err error) T {
	return must(value, err)
}

func pluck[T, F any](items []T, field func(T) F) []F {
	fields := make([]F, len(items))
	for i, item := range items {
		fields[i] = field(item)
	}
	return fields
}
