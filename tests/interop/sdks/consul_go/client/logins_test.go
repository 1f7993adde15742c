package consulgo

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/require"
)

const audience = "discovery"

var base64URL = base64.RawURLEncoding.EncodeToString

// provider is an OpenID Connect provider. It logs in everybody as ada, and takes the nonce as the authorization code.
type provider struct {
	*httptest.Server
	key *rsa.PrivateKey
}

func startProvider(t *testing.T) *provider {
	routes := http.NewServeMux()
	p := &provider{httptest.NewServer(routes), must(rsa.GenerateKey(rand.Reader, 2048))}
	t.Cleanup(p.Close)
	serve := func(path string, body func(*http.Request) map[string]any) {
		routes.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			check(json.NewEncoder(w).Encode(body(r)))
		})
	}
	serve("/.well-known/openid-configuration", func(*http.Request) map[string]any {
		return map[string]any{"issuer": p.URL, "jwks_uri": p.URL + "/keys", "authorization_endpoint": p.URL + "/login", "token_endpoint": p.URL + "/token"}
	})
	serve("/keys", func(*http.Request) map[string]any {
		return map[string]any{"keys": []map[string]string{{"kty": "RSA", "kid": "1", "e": "AQAB", "n": base64URL(p.key.N.Bytes())}}}
	})
	serve("/token", func(r *http.Request) map[string]any {
		return map[string]any{"token_type": "Bearer", "access_token": "unused", "id_token": p.idToken(r.FormValue("code"))}
	})
	return p
}

func (p *provider) idToken(nonce string) string {
	now := time.Now().Unix()
	claims := map[string]any{"iss": p.URL, "aud": audience, "sub": "ada", "nonce": nonce, "iat": now, "exp": now + 600}
	signed := base64URL([]byte(`{"alg":"RS256","kid":"1"}`)) + "." + base64URL(must(json.Marshal(claims)))
	digest := sha256.Sum256([]byte(signed))
	return signed + "." + base64URL(must(rsa.SignPKCS1v15(nil, p.key, crypto.SHA256, digest[:])))
}

func logins(t *testing.T, client *api.Client) {
	acl, issuer := client.ACL(), startProvider(t)
	method := result(acl.AuthMethodCreate(&api.ACLAuthMethod{Name: "ci", Type: "jwt", Config: map[string]any{
		"JWKSURL":        issuer.URL + "/keys",
		"BoundAudiences": []string{audience},
		"ClaimMappings":  map[string]string{"sub": "user"},
	}}, nil))
	method.MaxTokenTTL = time.Hour
	updated := result(acl.AuthMethodUpdate(method, nil))
	require.Equal(t, time.Hour, updated.MaxTokenTTL)
	require.Equal(t, issuer.URL+"/keys", result(acl.AuthMethodRead("ci", nil)).Config["JWKSURL"])
	require.Equal(t, "jwt", result(acl.AuthMethodList(nil))[0].Type)

	rule := result(acl.BindingRuleCreate(&api.ACLBindingRule{AuthMethod: "ci", BindType: api.BindingRuleBindTypeService, BindName: "job"}, nil))
	rule.Selector, rule.BindName = "value.user == ada", "job-${value.user}"
	rule = result(acl.BindingRuleUpdate(rule, nil))
	require.Equal(t, rule, result(acl.BindingRuleRead(rule.ID, nil)))
	require.Equal(t, []*api.ACLBindingRule{rule}, result(acl.BindingRuleList("ci", nil)))

	anonymous := newClient(t, *address, "").ACL()
	login := result(anonymous.Login(&api.ACLLoginParams{AuthMethod: "ci", BearerToken: issuer.idToken("")}, nil))
	require.Equal(t, "job-ada", login.ServiceIdentities[0].ServiceName)
	require.NotNil(t, login.ExpirationTime)
	must(anonymous.Logout(&api.WriteOptions{Token: login.SecretID}))
	_, _, err := acl.TokenRead(login.AccessorID, nil)
	require.ErrorContains(t, err, "ACL not found")

	must(acl.BindingRuleDelete(rule.ID, nil))
	require.Nil(t, result(acl.BindingRuleRead(rule.ID, nil)))
	must(acl.AuthMethodDelete("ci", nil))
	require.Nil(t, result(acl.AuthMethodRead("ci", nil)))
}

func oidcLogin(t *testing.T, client *api.Client) {
	issuer := startProvider(t)
	redirect := issuer.URL + "/callback"
	config := api.OIDCAuthMethodConfig{
		OIDCDiscoveryURL:    issuer.URL,
		OIDCClientID:        audience,
		OIDCClientSecret:    "secret",
		AllowedRedirectURIs: []string{redirect},
		ClaimMappings:       map[string]string{"sub": "user"},
	}
	result(client.ACL().AuthMethodCreate(&api.ACLAuthMethod{Name: "sso", Type: "oidc", Config: config.RenderToConfig()}, nil))
	result(client.ACL().BindingRuleCreate(&api.ACLBindingRule{AuthMethod: "sso", BindType: api.BindingRuleBindTypeService, BindName: "${value.user}"}, nil))

	anonymous := newClient(t, *address, "").ACL()
	page := result(anonymous.OIDCAuthURL(&api.ACLOIDCAuthURLParams{AuthMethod: "sso", RedirectURI: redirect, ClientNonce: "mine"}, nil))
	query := must(url.Parse(page)).Query()
	require.Equal(t, redirect, query.Get("redirect_uri"))
	callback := &api.ACLOIDCCallbackParams{AuthMethod: "sso", State: query.Get("state"), Code: query.Get("nonce"), ClientNonce: "mine"}
	require.Equal(t, "ada", result(anonymous.OIDCCallback(callback, nil)).ServiceIdentities[0].ServiceName)
}
