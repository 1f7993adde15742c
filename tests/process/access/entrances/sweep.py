"""Sends all requests, and finds the responses that a caller without permissions must not get."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from typing import Final

from . import methods, routes
from .calls import GRPC_PORT, HTTP, SERVER_PORT, Caller, Connection, Listener, Outcome, Response, Sample, filled
from .expected import FILTERED, LACKING_RIGHT, MAY_NAME, OPEN_TO_AGENTS, OPEN_WITHOUT_TLS, PUBLIC
from .records import HIDDEN

THREADS: Final = 8
LOGINS: Final = (
    "POST /v1/acl/login", "POST /v1/acl/oidc/auth-url", "POST /v1/acl/oidc/callback",
    "AclService/LoginAcl", "AclService/BeginOidcLogin", "AclService/FinishOidcLogin",
)  # fmt: skip
"""Their credentials are wrong, so no token makes them succeed."""
EMPTY: Final = (
    "GET /v1/console/rights",
    "GET /v1/agent/refused",
    "AgentService/ListRefusedEntries",
    "ConsoleService/CountUnrunChecks",
    "GET /v1/console/dns",
)
"""Permissions and DNS results name no record, and these clusters have no refused entry and no runner.
``admission/test_services_in_files.py`` tests who sees an entry, and ``test_every_method_needs_a_permission.py`` a check that nobody
runs."""
ADMITTED: Final = (
    b"no running rostra agent",
    b"invitations require a secure cluster",
    b"invitation not found",
    b"managing cluster secrets requires a secure cluster",
    b"node admission requires a secure cluster",
    b"links require a secure cluster",
    b"/connect/ca/roots is not served",
    b"client agents are not members of the WAN pool",
    b"the change has not reached the server in the WAN pool",
    b"timed out waiting for a response",
)
"""Errors after the permissions were checked: of a cluster without ``-init``, of a client agent, of a node without an agent, and of the
keyring for a key that was never installed, or on a busy machine."""
BETWEEN_ROLES: Final = (
    "RaftService/",
    "AgentlessService/",
    "ConsensusService/",
    "GossipService/",
    "ProcessService/",
    "RoleService/",
    "BatchService/",
    "CatalogStreamService/CheckMembers",
    "CatalogStreamService/TrackReplicas",
    "CatalogStreamService/ListTopic",
)
MEMBERS: Final = (b"dc1-s", b"dc2-s", b"extend-cache", b"async-cache")
"""Parts of the names of agents."""

COUNTS: Final = {
    "GET /v1/console/history": (b'"passing":1',),
    "ConsoleService/GetServiceHistory": (b"passing: 1",),
    "GET /v1/console/status": (b'"pid":', b" free for "),
    "GET /v1/console/traffic": (b'"steps":[',),
    "GET /v1/console/dns": (b'"answered":',),
}
"""These responses have no names of records, only numbers: of instances, of processes, of free bytes."""

type Judge = Callable[[Connection, Sample, Response], str]
"""Returns what is wrong with a response, or nothing."""


def shown(connection: Connection, sample: Sample, response: Response) -> list[bytes]:
    """The hidden words that the response has, and the request has not. A refusal may name the agent that was asked."""
    asked = str(filled([sample.line, *sample.messages], connection.words)).encode() + connection.caller.secret.encode()
    asked += routes.DNS_QUESTION if "dns-query" in sample.name else b""
    names_members = sample.name in PUBLIC or response.outcome is not Outcome.ANSWERED
    words = HIDDEN if names_members else (*HIDDEN, *MEMBERS)
    content = LACKING_RIGHT.sub(b"", response.content)
    if sample.name in MAY_NAME:
        content = MAY_NAME[sample.name].sub(b"", content)
    return [word for word in (*words, *COUNTS.get(sample.name, ())) if word in content and (word in MEMBERS or word not in asked)]


def may_be_answered(sample: Sample) -> bool:
    return sample.is_filtered or sample.has_no_record or sample.name in FILTERED or sample.name in PUBLIC


def only_reads(sample: Sample) -> bool:
    return not sample.is_disruptive and (sample.name.startswith("GET ") or sample.name in FILTERED or sample.name in PUBLIC)


def without_permissions(connection: Connection, sample: Sample, response: Response) -> str:
    if words := shown(connection, sample, response):
        return f"shows {words}"
    if connection.listener.demands_certificate and connection.caller.certificate is None:
        return "" if response.outcome is Outcome.UNAVAILABLE else "gets in without a certificate"
    if response.outcome is Outcome.UNAVAILABLE:
        return "is not answered"
    return "" if response.outcome in (Outcome.REFUSED, Outcome.NOT_OFFERED) or may_be_answered(sample) else "is not refused"


def with_permissions(connection: Connection, sample: Sample, response: Response) -> str:
    """The control: the request is well formed, its record exists, and a filter that is missing would show."""
    if response.outcome is Outcome.NOT_OFFERED:
        is_promised = connection.listener.kind == GRPC_PORT and not sample.name.startswith(BETWEEN_ROLES)
        return "is not offered" if is_promised else ""
    if sample.name in LOGINS or any(words in response.content for words in ADMITTED):
        return ""
    if sample.has_no_record:
        return "is refused" if response.outcome is Outcome.REFUSED else ""
    if response.outcome is not Outcome.ANSWERED:
        return "fails"
    return "shows nothing" if sample.name in FILTERED and sample.name not in EMPTY and not shown(connection, sample, response) else ""


def sweep(
    listeners: Iterable[Listener],
    callers: Sequence[Caller],
    judge: Judge = without_permissions,
    *,
    only: Callable[[Sample], bool] = lambda sample: True,
    datacenter: str = "",
    threads: int = THREADS,
    limit_s: float = 0.0,
) -> None:
    """Sends each request to each listener for each caller. Fails with all wrong responses. What would disrupt the cluster is sent only if
    all other answers are right."""
    with ExitStack() as stack:
        connections = [
            stack.enter_context(closing(Connection(each, caller, datacenter, limit_s))) for each in listeners for caller in callers
        ]
        calls = [(each, sample) for each in connections for sample in _samples_for(each, judge) if only(sample)]
        assert calls
        pool = stack.enter_context(ThreadPoolExecutor(threads))
        for is_disruptive in (False, True):
            part = [call for call in calls if call[1].is_disruptive == is_disruptive]
            wrong: defaultdict[str, list[str]] = defaultdict(list)
            for (connection, sample), response in zip(part, pool.map(lambda call: call[0].ask(call[1]), part), strict=True):
                if problem := judge(connection, sample, response):
                    wrong[f"{sample}\n  {problem}"].append(f"{connection}: {response}")
            text = [f"{what}, {len(locations)} times, as at {locations[0]}" for what, locations in wrong.items()]
            assert not text, "\n" + "\n".join(text)


def _samples_for(connection: Connection, judge: Judge) -> Sequence[Sample]:
    listener = connection.listener
    samples = routes.SAMPLES if listener.kind == HTTP else methods.SAMPLES
    if judge is with_permissions:
        return (*samples, *filter(only_reads, methods.IN_BATCHES)) if listener.kind == SERVER_PORT else samples
    if listener.demands_certificate and connection.caller.certificate is None:  # no request gets past the handshake
        return [sample for sample in samples if sample.name in PUBLIC]
    exceptions = (OPEN_WITHOUT_TLS if listener.authority is None else OPEN_TO_AGENTS).get(listener.kind, ())
    if listener.kind == SERVER_PORT:
        samples = (*samples, *methods.IN_BATCHES)
    return [sample for sample in samples if not sample.name.startswith(exceptions)]
