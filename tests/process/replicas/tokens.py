"""ACL settings and tokens for servers with replicas."""

ROOT = "secret of the management token"


def acl(**tokens):
    lines = " ".join(f'{name} = "{secret}"' for name, secret in tokens.items())
    return f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {lines} }} }}'


def token_with(server, name, rules):
    assert server.api.put("/v1/acl/policy", {"Name": name, "Rules": rules}).status_code == 200
    return server.api.put("/v1/acl/token", {"Policies": [{"Name": name}]}).json()["SecretID"]
