"""The client side of admission: a new node presents its invitation at the admission ports of the servers.

An invitation contains server addresses, the fingerprint of the cluster's CA ("authority") and a secret. The node first fetches a server's
CA certificate and compares the fingerprint. Only then does it send the secret, over a connection verified with that CA. The response has
the node's certificate and gossip keys or, for a server, the cluster secrets (the CA with its key, and the gossip keys). A server may have
``cluster.json`` instead, a file with these secrets and an invitation. The *node key* (``-node-key-file``) is a private key that all
processes of one server share; once one of them is admitted, the others need only that key.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from ssl import PEM_FOOTER, SSLContext
from typing import Final

from cryptography.x509 import InvalidVersion

from rostra.agent.admission.environment import REAL_ENVIRONMENT, Environment
from rostra.agent.admission.exchange import AdmissionResponse, Admit, Renew, ShowAuthority
from rostra.agent.admission.keys import NodeKeys
from rostra.agent.admission.servers import NoAnswer, admission_addresses, first_response, own_catalog_ports
from rostra.agent.admission.signatures import signed
from rostra.agent.tls.authority import fingerprint, first_certificate, public_part
from rostra.agent.tls.connector import CertificateNames
from rostra.common.admission.invitation import Invite
from rostra.common.admission.node_key import token_of
from rostra.common.model.addresses import host_port
from rostra.common.net.client_tls import client_context
from rostra.common.part import Part
from rostra.config import Settings
from rostra.errors import PermissionDenied, RostraError, Unavailable

log = logging.getLogger("rostra.agent")

RETRY_DELAY_S: Final = 2.0
RESTART_ADVICE: Final = "start this server with that file and an empty data directory"

type AdmitRequestFactory = Callable[[bytes], Admit]
"""A function that takes a server's certificate, and returns the admission request signed for that server."""


class OtherAuthority(Unavailable):
    """The server does not have the CA that the invitation names."""


class JoiningNode:
    """Requests admission at the addresses in the invitation and at the ``-retry-join`` hosts.

    The invitation's secret is sent only to a server whose certificate is verified by the invitation's CA.
    """

    def __init__(self, settings: Settings, invite: Invite, environment: Environment = REAL_ENVIRONMENT) -> None:
        self._settings = settings
        self._invite = invite
        self._environment = environment
        self._name = CertificateNames.of(invite.datacenter, invite.domain).server
        self._flag = "-invite" if settings.admission.invite else "-init-from"
        self._source = "the invitation" if settings.admission.invite else "this cluster.json"
        self._advice = (
            "run rostra invite to create a new one" if settings.admission.invite else "run rostra secrets export to write a current one"
        )
        self._last_logged_error = ""
        self._saw_bootstrapping_server = False
        """Whether a server has responded that its cluster has not bootstrapped yet."""

    async def request_admission(self, request: AdmitRequestFactory) -> AdmissionResponse:
        """Retries until a server admits this node, and returns its response. Raises ``RostraError`` if the node is refused."""
        while (response := await self.try_once(request)) is None:  # noqa: ASYNC110
            await asyncio.sleep(RETRY_DELAY_S)
        return response

    async def request_unless_bootstrapping(self, request: AdmitRequestFactory) -> AdmissionResponse | None:
        """Like ``request_admission``, but returns None if the only servers that respond are still waiting for their bootstrap."""
        while (response := await self.try_once(request)) is None:
            with suppress(OtherAuthority):
                if self._saw_bootstrapping_server and not await self.finds_cluster():
                    return None
            self._saw_bootstrapping_server = False
            await asyncio.sleep(RETRY_DELAY_S)
        return response

    async def try_once(self, request: AdmitRequestFactory) -> AdmissionResponse | None:
        """Tries each server once. Returns None if none can decide now, and raises ``RostraError`` if the node is refused."""
        addresses = await self._addresses()
        try:
            return await first_response(addresses, lambda address: self._request_at(address, request))
        except PermissionDenied as error:
            advice = "" if self._settings.admission.invite else f". If {self._source} is outdated, {self._advice}"
            raise RostraError(f"{self._flag}: {error}{advice}") from None
        except NoAnswer as failure:
            self._raise_if_hopeless(failure)
            if str(failure) != self._last_logged_error:
                self._last_logged_error = str(failure)
                about = {"reason": self._with_key_hint(self._last_logged_error)}
                log.warning("no server has admitted this node yet: trying again", extra=about | self._advice_to_bootstrap())
        return None

    def _advice_to_bootstrap(self) -> dict[str, str]:
        """Returns log fields that suggest ``-bootstrap-expect``, or an empty dict if that advice does not apply.

        Servers that all start from ``cluster.json`` without that flag would wait for each other forever.
        """
        settings = self._settings
        if (
            settings.admission.cluster_file is None
            or settings.server.voters_expected
            or settings.etcd.is_on
            or self._saw_bootstrapping_server
        ):
            return {}
        count = len(self._invite.addresses) if len(self._invite.addresses) > 1 else "COUNT"
        return {"advice": f"This server only joins an existing cluster. For a new one, restart the servers with -bootstrap-expect {count}"}

    def _with_key_hint(self, reason: str) -> str:
        """Adds advice on ``-node-key-file`` to a name conflict. To a server, a wrong node key is indistinguishable from another node."""
        node = self._settings.identity.node_name
        if self._settings.admission.node_key and f"rostra node remove {node}" in reason:
            return f"{node} was admitted with another key. If this process belongs to it, correct -node-key-file. Otherwise: {reason}"
        return reason

    async def finds_cluster(self) -> bool:
        """Whether a server of an already bootstrapped cluster responds.

        If none does, but a server without the invitation's CA was found, raises ``OtherAuthority``. That server may still belong to this
        cluster, if the CA has been rotated more often than the server remembers.
        """
        others: list[OtherAuthority] = []

        async def is_bootstrapped(address: str) -> bool:
            try:
                await first_response([address], self._fetch_authority)
            except NoAnswer as failure:
                others.extend(each for each in failure.reasons if isinstance(each, OtherAuthority))
                return False
            return True

        is_found = any(await asyncio.gather(*map(is_bootstrapped, await self._addresses())))
        if others and not is_found:
            raise OtherAuthority(f"{self._flag}: {others[0]}")
        return is_found

    async def fetch_by_node_key(self, epoch: int) -> AdmissionResponse | None:
        """Fetches the secrets from a cluster that already has a server with the key in ``-node-key-file``. Returns None if there is none.

        ``epoch`` is the generation number of the secrets that the caller already has.
        """

        async def report(address: str) -> AdmissionResponse | None:
            return await self._fetch_as_known_server(address, client_context(authorities=await self._fetch_authority(address)), epoch)

        for address in await self._addresses():
            with suppress(Unavailable):
                if response := await first_response([address], report):
                    return response
        return None

    async def _addresses(self) -> list[str]:
        known = (*self._invite.addresses, *self._settings.admission.known_ports)
        return list(dict.fromkeys([*await admission_addresses(self._settings, known), *await own_catalog_ports(self._settings)]))

    async def _fetch_as_known_server(self, address: str, context: SSLContext, epoch: int = 0) -> AdmissionResponse | None:
        """Fetches the secrets with the node key, which needs no invitation. Returns None without a key, or if no server has that key."""
        key, node = self._settings.admission.node_key, self._settings.identity.node_name
        if not key:
            return None
        report = Renew(node, public_part(key).decode(), token_of(key, node), epoch=epoch, quiet=True)
        try:
            response = await self._environment.send(address, context, self._name, partial(signed, report, key))
        except PermissionDenied:
            return None
        return response if response.cluster_secrets is not None else None

    async def _request_at(self, address: str, request: AdmitRequestFactory) -> AdmissionResponse:
        context = client_context(authorities=await self._fetch_authority(address))
        try:
            return await self._fetch_as_known_server(address, context) or await self._environment.send(
                address, context, self._name, request
            )
        except PermissionDenied:
            # another process of this server has just used up the invitation
            if response := await self._fetch_as_known_server(address, context):
                return response
            raise

    async def _fetch_authority(self, address: str) -> str:
        """Fetches the server's CA certificates, and returns the one with the invitation's fingerprint.

        The server is not verified yet. A forged response can only make this node try the next server, or keep it from bootstrapping a
        cluster.
        """
        response = await self._environment.send(address, client_context(is_verified=False), self._name, ShowAuthority())
        shown = authorities_in(response)
        if not shown:
            raise Unavailable(f"{address}: the server returned no CA certificate")
        authority = next((each for each in shown if fingerprint(each) == self._invite.fingerprint), None)
        if authority is None:
            outdated = f"{self._source} is outdated: that server does not recognize its CA; {self._advice}"
            raise OtherAuthority(f"{address} is a server of another cluster, or {outdated}")
        if response.is_new:
            self._saw_bootstrapping_server = True
            raise Unavailable(f"{address}: the cluster is not bootstrapped yet")
        return authority.decode()

    def _raise_if_hopeless(self, failure: NoAnswer) -> None:
        """Raises ``RostraError`` if retrying is pointless: the invitation has expired, or all servers have another CA.

        The second case does not apply with ``-retry-join``, because the next round may find other servers.
        """
        if not self._settings.join.retry_join and failure.reasons and all(isinstance(each, OtherAuthority) for each in failure.reasons):
            raise RostraError(f"{self._flag}: {failure}")
        if 0 < self._invite.expires_s < self._environment.date().timestamp():
            expired_at = f"{datetime.fromtimestamp(self._invite.expires_s, UTC):%Y-%m-%d %H:%M:%S} UTC"
            raise RostraError(f"{self._flag}: the invitation expired on {expired_at}, and no server responds: {failure}")


class LateAdmission(Part):
    """Keeps searching for an existing cluster after a server has started with the secrets in ``cluster.json``.

    The cluster may have been only temporarily unreachable, so the search continues until the server has a Raft log. Once admitted, the
    server fetches the current secrets like any member that was offline. This runs in the process that has consensus.
    """

    name = "admission"

    def __init__(self, settings: Settings, has_log: Callable[[], bool], environment: Environment = REAL_ENVIRONMENT) -> None:
        keys = NodeKeys(settings)
        credentials = keys.directory.read_credentials()
        assert credentials is not None, "the roles start after the admission"
        secret = credentials.first_tokens.server_invitation
        invite = Invite((), credentials.fingerprint, secret, True, 0, credentials.datacenter, credentials.domain)
        self._joining_node = JoiningNode(settings, invite, environment)
        request = Admit(secret, 0, credentials.node, keys.public_key().decode(), credentials.token)
        self._request = partial(signed, request, keys.directory.key.read_bytes())
        self._has_log = has_log

    async def run(self) -> None:
        """Raises ``RostraError`` if the cluster refuses this server."""
        has_warned = False
        while not self._has_log():
            try:
                if await self._joining_node.finds_cluster() and not self._has_log() and await self._joining_node.try_once(self._request):
                    log.info("admitted to the cluster", extra={"as": "server"})
                    break
            except OtherAuthority as error:
                if not has_warned:
                    log.warning("cannot join the discovered cluster", extra={"reason": error, "advice": RESTART_ADVICE})
                has_warned = True
            except RostraError as error:
                raise RostraError(f"{error}: {RESTART_ADVICE}") from None
            await asyncio.sleep(RETRY_DELAY_S)
        await asyncio.Event().wait()


def authorities_in(response: AdmissionResponse) -> list[bytes]:
    """Returns the CA certificates in the response to ``ShowAuthority``, in PEM. Returns an empty list if any of them is invalid."""
    try:
        return [first_certificate((each + PEM_FOOTER).encode()) for each in response.authority.split(PEM_FOOTER)[:-1]]
    except ValueError, InvalidVersion:
        return []


async def find_any_server(settings: Settings, environment: Environment) -> str:
    """Returns the admission port of another server, of any cluster, at the ``-retry-join`` hosts. Empty if none responds."""

    async def probe(address: str) -> str:
        if address in own:
            raise Unavailable(f"{address}: this is the local server's own catalog")
        await environment.send(address, client_context(is_verified=False), "server", ShowAuthority())
        return address

    async def address_if_responding(address: str) -> str:
        try:
            if settings.admission.is_apart:  # the gossip host of this server would redirect to its own catalog
                return await probe(address)
            return await first_response([address], probe)
        except RostraError:
            return ""

    own = await own_catalog_ports(settings)
    if settings.admission.node_key:  # containers share their machine's address, where the catalog's port is published
        own.append(host_port(settings.addresses.advertise, settings.ports.admission))
    return next(filter(None, await asyncio.gather(*map(address_if_responding, await admission_addresses(settings)))), "")
