package consulgo

import (
	"flag"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/sdk/testutil"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var certificates = flag.String("certificates", "", "a directory with ca.pem, and server.pem and server-key.pem for 127.0.0.1")

// startServer runs the command "consul" that is first on PATH.
func startServer(t *testing.T, configure testutil.ServerConfigCallback) *testutil.TestServer {
	server, err := testutil.NewTestServerConfigT(t, func(config *testutil.TestServerConfig) {
		config.ReadyTimeout, config.StopTimeout = *patience, *patience
		configure(config)
	})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, server.Stop()) })
	return server
}

func TestServerHelpers(t *testing.T) {
	defer failOnCallError(t)
	server := startServer(t, func(config *testutil.TestServerConfig) {
		config.NodeMeta = map[string]string{"rack": "7"}
		config.NodeLocality = &testutil.Locality{Region: "eu", Zone: "a"}
	})
	server.WaitForLeader(t)
	server.WaitForVoting(t)
	server.WaitForSerfCheck(t)

	server.SetKV(t, "app/binary", []byte{0, 255})
	server.SetKVString(t, "app/text", "blue")
	server.PopulateKV(t, map[string][]byte{"app/more": []byte("1")})
	require.Equal(t, []byte{0, 255}, server.GetKV(t, "app/binary"))
	require.Equal(t, "blue", server.Wrap(t).GetKVString("app/text"))
	require.Equal(t, []string{"app/binary", "app/more", "app/text"}, server.ListKV(t, "app"))

	server.AddService(t, "web", api.HealthPassing, []string{"blue"})
	server.AddAddressableService(t, "db", api.HealthWarning, "127.0.0.9", 5432, nil)
	server.AddCheck(t, "disk", "web", api.HealthCritical)
	client := newClient(t, server.HTTPAddr, "")
	require.Equal(t, api.HealthCritical, result(client.Agent().AgentHealthServiceByName("web")))
	eventually(t, func(t *assert.CollectT) {
		found, _, err := client.Health().Service("db", "", false, nil)
		require.NoError(t, err)
		require.Len(t, found, 1)
		require.Equal(t, api.HealthWarning, found[0].Checks.AggregatedStatus())
		require.Equal(t, 5432, found[0].Service.Port)
		require.Equal(t, "7", found[0].Node.Meta["rack"])
	})

	second := startServer(t, func(config *testutil.TestServerConfig) { config.Bootstrap = false })
	second.JoinLAN(t, server.LANAddr)
	second.WaitForLeader(t)
	require.Equal(t, "blue", second.GetKVString(t, "app/text"))

	remote := startServer(t, func(config *testutil.TestServerConfig) { config.Datacenter = "dc2" })
	remote.JoinWAN(t, server.WANAddr)
	remote.SetKVString(t, "app/text", "green")
	eventually(t, func(t *assert.CollectT) {
		pair, _, err := client.KV().Get("app/text", &api.QueryOptions{Datacenter: "dc2"})
		require.NoError(t, err)
		require.Equal(t, "green", string(pair.Value))
	})
}

func withACLs(config *testutil.TestServerConfig) {
	config.PrimaryDatacenter = "dc1"
	config.ACL.Enabled = true
	config.ACL.DefaultPolicy = "deny"
}

func TestServerWithACLs(t *testing.T) {
	defer failOnCallError(t)
	server := startServer(t, func(config *testutil.TestServerConfig) {
		withACLs(config)
		config.ACL.Tokens = testutil.TestTokens{InitialManagement: "root", Agent: "root", AgentRecovery: "recovery"}
	})
	server.WaitForLeader(t)
	server.WaitForSerfCheck(t)
	must(newClient(t, server.HTTPAddr, "root").KV().Put(&api.KVPair{Key: "guarded"}, nil))
	_, _, err := newClient(t, server.HTTPAddr, "").KV().Get("guarded", nil)
	requireStatus(t, err, "403", "Permission denied")
}

func TestServerBootstrap(t *testing.T) {
	defer failOnCallError(t)
	for _, secret := range []string{"", unknownID} {
		server := startServer(t, withACLs)
		server.WaitForLeader(t)
		acl := newClient(t, server.HTTPAddr, "").ACL()
		var created *api.ACLToken
		if secret == "" {
			created = result(acl.Bootstrap())
		} else {
			created = result(acl.BootstrapWithToken(secret))
			require.Equal(t, secret, created.SecretID)
		}
		require.Equal(t, "global-management", result(acl.TokenReadSelf(&api.QueryOptions{Token: created.SecretID})).Policies[0].Name)
	}
}

func TestServerWithTLS(t *testing.T) {
	defer failOnCallError(t)
	files := api.TLSConfig{
		CAFile:   filepath.Join(*certificates, "ca.pem"),
		CertFile: filepath.Join(*certificates, "server.pem"),
		KeyFile:  filepath.Join(*certificates, "server-key.pem"),
	}
	server := startServer(t, func(config *testutil.TestServerConfig) {
		config.CAFile, config.CertFile, config.KeyFile = files.CAFile, files.CertFile, files.KeyFile
		config.VerifyIncomingHTTPS = true
	})
	server.WaitForLeader(t)
	server.SetKVString(t, "secure", "yes")
	read := func(files api.TLSConfig) (*api.KVPair, *api.QueryMeta, error) {
		config := &api.Config{Address: "https://" + server.HTTPSAddr, HttpClient: must(api.NewHttpClient(&http.Transport{}, files))}
		return must(api.NewClient(config)).KV().Get("secure", nil)
	}
	require.Equal(t, "yes", string(result(read(files)).Value))
	_, _, err := read(api.TLSConfig{CAFile: files.CAFile})
	require.Error(t, err, "a client without a certificate")
}
