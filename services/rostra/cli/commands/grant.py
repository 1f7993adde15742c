"""``rostra grant``: creates a token for a user or an application, and writes it to a file with the agent's address and the CA certificate.
For an application (``-program``), a ``Recipe`` supplies its ACL rules and the lines for its configuration file."""

import json
import os
import re
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from ipaddress import ip_address
from typing import Final

from rostra.cli.acl.granted_file import CA_DIRECTORY, Endpoint, script
from rostra.cli.acl.objects import POLICIES, TOKENS, AccessObjects, Object
from rostra.cli.acl.programs import FLAGS, LOCAL_AGENT, PLACEHOLDER, PROGRAMS, Recipe, listing, recipe_of
from rostra.cli.files import FOR_OWNER, text_of, write_new
from rostra.cli.flags import Namespace, Parser, add_http_flags
from rostra.cli.http_api import NOT_FOUND, OK, Api, Refused
from rostra.cli.output import print_error, print_line
from rostra.client.errors import BadSetting
from rostra.client.settings import AgentAddress
from rostra.common.text.durations import format_duration
from rostra.errors import BadRequest, Conflict, RostraError, Unavailable

READ_ONLY: Final = "people-read-only"
RULES: Final = """\
operator = "read"
agent_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
service_prefix "" { policy = "read" }
session_prefix "" { policy = "read" }
query_prefix "" { policy = "read" }
"""
"""The rules of the default read-only policy. They exclude the keyring, tokens, keys and events, which may contain secrets."""
HTTPS_PORT: Final = 8501
NOT_SERVED: Final = 501
PROBE_TIMEOUT_S: Final = 3.0
NO_HTTPS: Final = f"""\
No agent was found that serves HTTPS to other machines. Add these flags to the servers, and restart them one at a time:

    -https-bind 0.0.0.0 -https-port {HTTPS_PORT} -ui

If another agent or port serves it, specify it with -addr. To run commands on a cluster node, use -addr http://127.0.0.1:8500."""
_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----")


def run(arguments: Sequence[str]) -> None:
    options = _parser().parse(arguments)
    if options.program == "list":
        print_line(listing())
    elif options.program:
        _grant_to_application("".join(options.arguments), options)
    else:
        _grant_to_user("".join(options.arguments), options)


def _parser() -> Parser:
    parser = Parser(
        "grant",
        """
        Creates a token for a user, and writes it to NAME.env with an agent's address and the cluster's CA certificate. The file is a
        secret. The user loads it in a shell, and can then use rostra, Consul's commands, curl and rostra.client:

            rostra grant alice

            . ./alice.env && rostra members

        With -program, the token has the permissions that the application needs, in the policy program-PROGRAM-NAME. The address is the
        agent on the application's machine. The output includes the lines for the application's configuration:

            rostra grant shop-db -program patroni -for shop

        Use -program service for your own service. It may register itself, discover others, read the keys under its name, and acquire locks:

            rostra grant orders -program service -for orders

        To undo it, delete the token. The command for that is shown in the output and in the file.
        """,
        arguments="NAME",
        arguments_max=1,
    )
    add_http_flags(parser)
    parser.switch("read-only",
                  "Grant read access to nodes, services and the state of the cluster, but not to keys, tokens or gossip keys. This is the "
                  "default, unless -admin, -policy, -role or -program is given.")  # fmt: skip
    parser.switch("admin", "Grant full access, including to every cluster secret.")
    parser.values("policy", "Attach this policy; may be repeated.", metavar="name")
    parser.values("role", "Attach this role; may be repeated.", metavar="name")
    parser.duration("ttl", "Token lifetime, 1m to 24h. By default, the token is valid until it is deleted.")
    parser.value("addr",
                 f"The agent address for the user, as HOST:PORT. By default, the HTTPS port of this agent, or port {HTTPS_PORT} of a "
                 f"server. With -program, {LOCAL_AGENT}.",
                 metavar="address")  # fmt: skip
    parser.value("file", "The file to write, instead of NAME.env.", metavar="path")
    parser.value("program", 'Grant the permissions that this application needs. "list" shows the supported applications and their flags.',
                 metavar="name", choices=(*PROGRAMS, "list"))  # fmt: skip
    parser.value("for", "With -program: what the application owns, such as Patroni's scope or the path of Terraform's state.", default=None)
    parser.value("prefix", "With -program: Patroni's namespace, Vault's path or RabbitMQ's lock_prefix.", default=None, metavar="path")
    parser.value("nodes", "With -program service: allow sessions, and therefore locks, only on nodes whose names have this prefix.",
                 default=None, metavar="prefix")  # fmt: skip
    parser.switch("wide", "With -program: use the broader legacy rules for Nomad, Terraform and OpenTofu.")
    parser.switch("dry-run", "With -program: print the application's rules without creating anything.")
    return parser


def _grant_to_user(name: str, options: Namespace) -> None:
    if options.wide:
        raise BadRequest("-wide requires -program", field="wide")
    if misplaced_flag := "dry-run" if options.dry_run else next(iter(_parameters(options)), ""):
        raise BadRequest(f"-{misplaced_flag} needs -program", field=misplaced_flag)
    if not re.fullmatch(r"\w[\w.@+-]{0,63}", name):
        raise BadRequest("Specify the user's NAME: up to 64 letters, digits or . - _ + @, starting with a letter, digit or _", field="NAME")
    if options.admin and options.read_only:
        raise BadRequest("Cannot specify both -admin and -read-only", field="admin")
    path = _new_path(name, options)
    api = Api(options)
    endpoint = _find_endpoint(api, _parse_address(options.addr) if options.addr else None)
    policies = [*options.policy, *(["global-management"] if options.admin else [])]
    if options.read_only or not (policies or options.role):
        _ensure_read_only_policy(api)
        policies.append(READ_ONLY)
    facts = _issue(api, _token_request(name, policies, options), name, endpoint, path)
    print_line(f"Wrote {path}. It is a secret: send it to {name} over a secure channel.")
    _print_facts({"Address": endpoint.url, "Console": endpoint.console, **facts})


def _grant_to_application(name: str, options: Namespace) -> None:
    if options.admin or options.read_only:
        raise BadRequest("Cannot use -program with -admin or -read-only: add permissions with -policy or -role", field="program")
    if (name or not options.dry_run) and not re.fullmatch(r"\w[\w-]{0,63}", name, re.ASCII):
        raise BadRequest("Specify a NAME for the token and its policy: up to 64 letters, digits, - or _, not starting with -", field="NAME")
    agent = _parse_address(options.addr or LOCAL_AGENT)
    recipe = recipe_of(options.program, _parameters(options), agent, is_wide=options.wide)
    if options.dry_run:
        print_line(f"{recipe.rules}# Can also {recipe.extra_permissions}.")
        return
    path = _new_path(name, options)
    api = Api(options)
    endpoint = _find_endpoint(api, agent)
    policies, policy = AccessObjects(api, POLICIES), f"program-{options.program}-{name}"
    with ExitStack() as rollback:
        rules = _rules_of(policies, policy)
        if rules is None:
            created = policies.create({"Name": policy, "Description": "Created by rostra grant -program", "Rules": recipe.rules})
            rollback.callback(policies.delete, created["ID"])
        elif rules != recipe.rules:
            # The policy exists with other rules. It is still accepted if these are the wider rules.
            recipe = recipe_of(options.program, _parameters(options), agent, is_wide=True)
            if rules != recipe.rules:
                raise Conflict(
                    f"The policy {policy} already exists with different rules. Choose another NAME, or view the rules: "
                    "rostra acl policy read -name "
                    f"{policy}"
                )
            print_error(
                f"Warning: the existing policy {policy} has the broader legacy rules (as with -wide). "
                "For narrower rules, choose another NAME"
            )
        facts = _issue(api, _token_request(name, [policy, *options.policy], options), name, endpoint, path)
        rollback.pop_all()
    print_line(f"Wrote {path}. It is a secret.")
    _print_facts({"Address": endpoint.url, **facts, "Can also": recipe.extra_permissions})
    _print_settings(recipe, path)


def _parameters(options: Namespace) -> dict[str, str]:
    return {flag: value for flag in FLAGS if (value := getattr(options, flag)) is not None}


def _new_path(name: str, options: Namespace) -> str:
    path = options.file or f"{name}.env"
    if os.path.lexists(path):
        raise Conflict(f"{path} already exists.")
    return path


def _issue(api: Api, token_request: Object, name: str, endpoint: Endpoint, path: str) -> dict[str, str]:
    """Creates both the token and its file, or neither. Returns the labelled lines to print."""
    tokens = AccessObjects(api, TOKENS)
    token = tokens.create(token_request)
    undo = f"rostra acl token delete -id {token['AccessorID']}"
    try:
        write_new(path, script(name, endpoint, token["SecretID"], undo).encode(), FOR_OWNER)
    except RostraError:
        tokens.delete(token["AccessorID"])
        raise
    permissions = ", ".join(link["Name"] for field in ("Policies", "Roles") for link in token.get(field) or ())
    until = f"{token['ExpirationTime'][:19].replace('T', ' ')} UTC" if "ExpirationTTL" in token_request else "the token is deleted"
    return {"Rights": permissions, "Valid until": until, "To undo": undo}


def _print_facts(facts: Mapping[str, str]) -> None:
    for label, text in facts.items():
        print_line(f"{label + ':':<13}{text}")


def _print_settings(recipe: Recipe, path: str) -> None:
    token = (
        f"Replace {PLACEHOLDER} with the value of CONSUL_HTTP_TOKEN in {path}"
        if PLACEHOLDER in recipe.settings
        else f"Load {path} before each run"
    )
    print_line(f"\nAdd these lines to {recipe.file}. {token}.\n\n{recipe.settings}")


def _token_request(name: str, policies: Sequence[str], options: Namespace) -> Object:
    return {
        "Name": name,
        "Description": f"Granted to {name}",
        "Policies": [{"Name": each} for each in policies],
        "Roles": [{"Name": each} for each in options.role],
        **({"ExpirationTTL": format_duration(options.ttl)} if options.ttl else {}),
    }


def _ensure_read_only_policy(api: Api) -> None:
    policies = AccessObjects(api, POLICIES)
    rules = _rules_of(policies, READ_ONLY)
    if rules is None:
        policies.create({"Name": READ_ONLY, "Description": "The default of rostra grant", "Rules": RULES})
    elif rules != RULES:
        print_error(
            f"Warning: the policy {READ_ONLY} has been modified. To see what it permits, run: rostra acl policy read -name {READ_ONLY}"
        )


def _rules_of(policies: AccessObjects, name: str) -> str | None:
    found = next((each for each in policies.all() if each["Name"].lower() == name.lower()), None)
    return None if found is None else str(policies.read(found["ID"])["Rules"])


def _parse_address(address: str) -> AgentAddress:
    try:
        agent = AgentAddress(address if "://" in address else f"https://{address}", is_tls_required=False)
    except BadSetting as error:
        raise BadRequest(str(error).replace("address", "-addr", 1), field="addr") from None
    if not agent.url.isprintable():
        raise BadRequest("-addr must not contain control characters", field="addr")
    if not (agent.is_tls or agent.socket_path or _is_loopback(agent.host)):
        raise BadRequest(f"-addr {address}: the token would be sent over the network in plain text: use https://", field="addr")
    return agent


def _find_endpoint(api: Api, given: AgentAddress | None) -> Endpoint:
    """Returns the first address that works with the settings that the user will have.

    An address from ``-addr`` may be unreachable from this machine, so its failure is only a warning.
    """
    if given is not None and not given.is_tls:
        return Endpoint(given.url)
    agent_info = api.get("/v1/agent/self", "reading the agent's addresses", dict)
    ca_certificates = _ca_certificates(api)
    servers_tls_name = (
        f"server.{agent_info['Config']['Datacenter']}.{agent_info['DebugConfig'].get('DNSDomain', 'consul').removesuffix('.')}"
    )
    reasons = []
    for url in [given.url] if given else dict.fromkeys(_candidates(api, agent_info)):
        try:
            return _probe(Endpoint(url, ca_certificates), ("", servers_tls_name, os.environ.get("CONSUL_TLS_SERVER_NAME", "")))
        except Unavailable as error:
            reasons.append(str(error))
    if given is None:
        raise Unavailable("\n".join([NO_HTTPS, "", *reasons]).strip())
    print_error(f"Warning: {reasons[0]}")
    return Endpoint(given.url, ca_certificates)


def _ca_certificates(api: Api) -> str:
    """Returns the cluster's CA certificates, plus those in ``-ca-file``.

    That file is skipped if an earlier grant wrote it, because it may contain a retired CA. Everything but certificates is removed, because
    the text goes into a shell script.
    """
    response = api.request("GET", "/v1/connect/ca/roots", "reading the CA certificates", accepted=(OK, NOT_FOUND, NOT_SERVED))
    texts = [each["RootCert"] for each in json.loads(response.body)["Roots"]] if response.status == OK else []
    if api.settings.ca_file and not (texts and f"/{CA_DIRECTORY}/authority-" in api.settings.ca_file):
        texts.append(text_of(f"@{api.settings.ca_file}", "ca-file"))
    return "".join(f"{each}\n" for each in dict.fromkeys(_CERTIFICATE.findall("".join(texts))))


def _candidates(api: Api, agent_info: Object) -> Iterator[str]:
    """Yields the URLs to try: the one that this command uses, this agent's HTTPS port, and the usual HTTPS port of each server."""
    configuration, used = agent_info["DebugConfig"], api.settings.agent
    advertised = configuration.get("AdvertiseAddrLAN", "")
    if used.is_tls and not _is_loopback(used.host):
        yield used.url
    for address in configuration.get("HTTPSAddrs") or ():
        if address.startswith("tcp://"):
            listener = AgentAddress(address.removeprefix("tcp://"), is_tls_required=True)
            if ip_address(listener.host).is_unspecified or listener.host == advertised:
                yield _url(advertised, listener.port)
            elif not _is_loopback(listener.host):
                yield listener.url
    for member in api.get("/v1/agent/members", "listing the servers", list):
        # a server (Consul's role tag) that is alive (status 1)
        if member["Tags"].get("role") == "consul" and member["Status"] == 1:
            yield _url(member["Addr"], HTTPS_PORT)


def _probe(endpoint: Endpoint, server_names: Sequence[str]) -> Endpoint:
    """Connects without a token. Returns the endpoint with the first server name that its certificate is valid for, and with the console's
    URL.

    Raises ``Unavailable``.
    """
    failures = []
    with tempfile.NamedTemporaryFile("w", delete=False) as file:
        file.write(endpoint.ca_certificates)
    try:
        for name in dict.fromkeys(server_names):
            api = Api(Namespace(http_addr=endpoint.url, ca_file=endpoint.ca_certificates and file.name, tls_server_name=name), {})
            try:
                api.request("GET", "/ui/", "testing HTTPS", timeout_s=PROBE_TIMEOUT_S)
            except Refused:
                return endpoint._replace(server_name=name, console="not available at /ui/: start that agent with -ui")
            except Unavailable as error:
                failures.append(error)
                if type(error.__cause__).__module__ != "ssl":
                    break
            else:
                return endpoint._replace(server_name=name, console=f"{endpoint.url}/ui/")
    finally:
        os.unlink(file.name)
    raise Unavailable(str(failures[0]).partition("; ")[0])


def _url(host: str, port: int) -> str:
    return f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
