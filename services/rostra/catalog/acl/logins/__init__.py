"""Logins with the credentials of other systems (https://developer.hashicorp.com/consul/docs/security/acl/auth-methods).

``settings``    the configuration of an auth method; ``addresses`` are the URLs that it may have
``web_tokens``  verifies JSON Web Tokens, and takes names from their claims
``keys``        public keys: given ones, and sets of keys; ``key_sets`` fetches these and keeps them fresh
``kubernetes``  has the API server verify a token
``oidc``        the login of a person in a browser; ``oidc_state`` is what the browser carries between its two requests
                ``oidc_requests`` asks the provider, and ``oidc_errors`` reads its errors
``fetch``       one HTTP request with narrow limits, and its redirects
``verifiers``   one verifier for each auth method; ``jwt_verifier`` is that for web tokens
``bindings``    from a verified identity to the links of a token
``service``     all of this, for AclService
"""
