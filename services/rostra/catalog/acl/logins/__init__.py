"""Logins with the credentials of other systems (https://developer.hashicorp.com/consul/docs/security/acl/auth-methods).

``settings``       the configuration of an auth method; ``addresses`` validates its URLs
``web_tokens``     verifies JSON Web Tokens, and extracts the identity from their claims
``keys``           parses public keys and key sets; ``key_sets`` fetches key sets, and keeps them fresh
``kubernetes``     has the API server verify a token
``oidc``           the login of a person in a browser; ``oidc_state`` is what the browser carries between its two requests
``oidc_requests``  sends requests to the provider; ``oidc_errors`` parses its errors
``fetch``          one HTTP request with strict limits, including redirects
``verifiers``      one verifier for each auth method; ``jwt_verifier`` is the one for web tokens
``bindings``       maps a verified identity to the policies, roles and identities of a token
``service``        combines all of this for AclService
"""
