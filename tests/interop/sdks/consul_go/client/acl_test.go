package consulgo

import (
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/require"
)

// createPolicy creates a policy that allows writes to the keys below name.
func createPolicy(client *api.Client, name string) *api.ACLPolicy {
	return result(client.ACL().PolicyCreate(&api.ACLPolicy{Name: name, Rules: `key_prefix "` + name + `/" { policy = "write" }`}, nil))
}

// requireWritesOnly checks that a token may write the keys below name, and no others.
func requireWritesOnly(t *testing.T, secret, name string) {
	t.Helper()
	kv := newClient(t, *address, secret).KV()
	must(kv.Put(&api.KVPair{Key: name + "/key"}, nil))
	_, err := kv.Put(&api.KVPair{Key: "elsewhere"}, nil)
	requireStatus(t, err, "403", "Permission denied")
}

func policies(t *testing.T, client *api.Client) {
	acl := client.ACL()
	policy := createPolicy(client, "billing")
	policy.Description = "for invoices"
	updated := result(acl.PolicyUpdate(policy, nil))
	require.Equal(t, "for invoices", updated.Description)
	require.Equal(t, updated, result(acl.PolicyRead(policy.ID, nil)))
	require.Equal(t, updated, result(acl.PolicyReadByName("billing", nil)))
	nameOf := func(p *api.ACLPolicyListEntry) string { return p.Name }
	require.Contains(t, pluck(result(acl.PolicyList(nil)), nameOf), "billing")
	must(acl.PolicyDelete(policy.ID, nil))
	require.NotContains(t, pluck(result(acl.PolicyList(nil)), nameOf), "billing")

	require.False(t, result(acl.Replication(nil)).Enabled)

	// The target has a management token already. TestServerBootstrap has the successful calls.
	_, _, err := acl.Bootstrap()
	requireStatus(t, err, "403", "ACL bootstrap no longer allowed")
	_, _, err = acl.BootstrapWithToken(unknownID)
	requireStatus(t, err, "403", "ACL bootstrap no longer allowed")
}

func roles(t *testing.T, client *api.Client) {
	acl := client.ACL()
	policy := createPolicy(client, "reports")
	role := result(acl.RoleCreate(&api.ACLRole{Name: "analyst", ServiceIdentities: []*api.ACLServiceIdentity{{ServiceName: "reports"}}}, nil))
	role.Policies = []*api.ACLRolePolicyLink{{Name: "reports"}}
	updated := result(acl.RoleUpdate(role, nil))
	require.Equal(t, policy.ID, updated.Policies[0].ID)
	require.Equal(t, updated, result(acl.RoleRead(role.ID, nil)))
	require.Equal(t, updated, result(acl.RoleReadByName("analyst", nil)))
	require.Equal(t, []*api.ACLRole{updated}, result(acl.RoleList(nil)))

	member := result(acl.TokenCreate(&api.ACLToken{Roles: []*api.ACLTokenRoleLink{{Name: "analyst"}}}, nil))
	requireWritesOnly(t, member.SecretID, "reports")
	must(acl.RoleDelete(role.ID, nil))
	require.Nil(t, result(acl.RoleRead(role.ID, nil)))
	require.Nil(t, result(acl.RoleReadByName("analyst", nil)))
}

func tokens(t *testing.T, client *api.Client) {
	acl := client.ACL()
	policy := createPolicy(client, "orders")
	created := result(acl.TokenCreate(&api.ACLToken{Policies: []*api.ACLTokenPolicyLink{{ID: policy.ID}}, ExpirationTTL: time.Hour}, nil))
	require.WithinDuration(t, created.CreateTime.Add(time.Hour), *created.ExpirationTime, time.Second)
	requireWritesOnly(t, created.SecretID, "orders")

	created.Description = "for the shop"
	require.Equal(t, "for the shop", result(acl.TokenUpdate(created, nil)).Description)
	require.Equal(t, created.SecretID, result(acl.TokenRead(created.AccessorID, nil)).SecretID)
	require.Equal(t, created.AccessorID, result(acl.TokenReadSelf(&api.QueryOptions{Token: created.SecretID})).AccessorID)
	clone := result(acl.TokenClone(created.AccessorID, "a copy", nil))
	requireWritesOnly(t, clone.SecretID, "orders")

	accessorOf := func(entry *api.ACLTokenListEntry) string { return entry.AccessorID }
	linked := result(acl.TokenListFiltered(api.ACLTokenFilterOptions{Policy: policy.ID}, nil))
	require.ElementsMatch(t, []string{created.AccessorID, clone.AccessorID}, pluck(linked, accessorOf))
	must(acl.TokenDelete(clone.AccessorID, nil))
	remaining := pluck(result(acl.TokenList(nil)), accessorOf)
	require.Contains(t, remaining, created.AccessorID)
	require.NotContains(t, remaining, clone.AccessorID)

	if isRostra() {
		expanded := result(acl.TokenReadExpanded(created.AccessorID, nil))
		require.Equal(t, policy.Rules, expanded.ExpandedPolicies[0].Rules)
		require.Equal(t, "deny", expanded.AgentACLDefaultPolicy)
	}
}

// missingRecords checks "read it, or else create it", and that only a token with acl:read learns what exists.
func missingRecords(t *testing.T, client *api.Client) {
	acl := client.ACL()
	status := "404"
	if isConsul() {
		status = "403" // until version 1.15
	} else {
		require.Nil(t, result(acl.PolicyReadByName("absent", nil)))
		_, _, err := acl.TokenReadExpanded(unknownID, nil)
		requireStatus(t, err, "403", "ACL not found")
	}
	_, _, err := acl.PolicyRead(unknownID, nil)
	requireStatus(t, err, status, "ACL not found")
	_, _, err = acl.TokenRead(unknownID, nil)
	requireStatus(t, err, "403", "ACL not found")

	powerless := result(acl.TokenCreate(&api.ACLToken{}, nil))
	for _, name := range []string{"absent", "global-management"} {
		_, _, err = acl.PolicyReadByName(name, &api.QueryOptions{Token: powerless.SecretID})
		requireStatus(t, err, "403", "Permission denied")
		_, _, err = acl.PolicyReadByName(name, &api.QueryOptions{Token: unknownID})
		requireStatus(t, err, "403", "ACL not found")
	}
	_, _, err = acl.TokenReadSelf(&api.QueryOptions{Token: unknownID})
	requireStatus(t, err, "403", "ACL not found")
}

func templatedPolicies(t *testing.T, client *api.Client) {
	acl := client.ACL()
	template := result(acl.TemplatedPolicyReadByName("builtin/service", nil))
	require.Contains(t, template.Template, "{{.Name}}")
	require.Equal(t, *template, result(acl.TemplatedPolicyList(nil))["builtin/service"])
	web := &api.ACLTemplatedPolicy{TemplateName: "builtin/service", TemplateVariables: &api.ACLTemplatedPolicyVariables{Name: "web"}}
	require.Contains(t, result(acl.TemplatedPolicyPreview(web, nil)).Rules, `service "web"`)
}
