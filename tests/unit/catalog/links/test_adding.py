"""``link add`` and the reports, against an admission port that the test controls. TLS and the catalog are real."""

import asyncio
import ssl
from datetime import timedelta
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from rostra.agent.admission import exchange
from rostra.agent.admission.environment import REAL_ENVIRONMENT, Environment
from rostra.agent.admission.exchange import AdmissionResponse, AdmitLink, Request, ShowAuthority
from rostra.agent.admission.keys import certify_member, new_authority, with_new_authority
from rostra.agent.admission.link_dialler import LinkDialler
from rostra.agent.admission.link_session import send_to_any
from rostra.agent.tls.authority import make_key, public_part
from rostra.agent.tls.connector import CertificateNames
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.catalog.backup.recovery_mark import recovery_mark
from rostra.catalog.links.outgoing import OutgoingLinks
from rostra.catalog.links.reader import LinkReader
from rostra.common.admission.invitation import LinkInvite
from rostra.common.model.admission import MAX_FORMER, ClusterSecrets
from rostra.common.model.links import LinkState
from rostra.common.model.servers import Datacenter
from rostra.errors import BadRequest, Conflict, NotFound, PermissionDenied, Unavailable
from tests.support.virtual_time import in_virtual_time

from ..acl.acl_catalog import check_rules, start
from ..conftest import ADMISSION, stop

LIFETIME = timedelta(days=10)


def new_secrets() -> ClusterSecrets:
    authority = new_authority()
    return ClusterSecrets(authority.certificate.decode(), authority.key.decode(), (bytes(32),), "consul.")


class Provider:
    """``changes`` replaces fields in the responses to admissions and reports."""

    def __init__(self, file: Path) -> None:
        self.changes, self.requests = {}, []
        self.now = REAL_ENVIRONMENT.date()
        self._file = file
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.use(new_secrets())

    async def __aenter__(self):
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0, ssl=self._tls)
        self.address = f"127.0.0.1:{self._server.sockets[0].getsockname()[1]}"
        return self

    async def __aexit__(self, *_):
        self._server.close()

    def use(self, secrets: ClusterSecrets) -> None:
        self.secrets, key = secrets, make_key()
        self._file.write_bytes(key + self._certify("server", public_part(key)))
        self._tls.load_cert_chain(self._file)

    def invite(self, **changes) -> LinkInvite:
        return replace(LinkInvite((self.address,), self.secrets.fingerprints[0], "secret", "east", 0, "West", "consul."), **changes)

    @property
    def uses(self) -> int:
        return sum(isinstance(each, AdmitLink) and not each.is_dry_run for each in self.requests)

    def _certify(self, kind: str, key: bytes) -> bytes:
        return certify_member(self.secrets, kind, CertificateNames.of("West", "consul"), "node", key, "", LIFETIME, self.now)

    async def _serve(self, reader, writer) -> None:
        try:
            if line := await reader.readline():
                writer.write(msgspec.json.encode(self._answer(msgspec.json.decode(line, type=Request))) + b"\n")
        except OSError:
            pass
        finally:
            writer.close()

    def _answer(self, request) -> AdmissionResponse:
        if isinstance(request, ShowAuthority):
            return AdmissionResponse(authority="".join((self.secrets.authority, *self.secrets.former_authorities)))
        self.requests.append(request)
        chain = self._certify("client", request.key.encode()).decode()
        response = AdmissionResponse(authority=self.secrets.authority, certificate=chain, member="link-east", server_ports=(self.address,))
        return replace(response, **self.changes)


@pytest.fixture
async def provider(tmp_path):
    async with Provider(tmp_path / "provider.pem") as provider:
        yield provider


@pytest.fixture
async def parts():
    secrets = new_secrets()
    world = await start(
        AccessSettings(check_rules=check_rules, denies_by_default=True), replace(ADMISSION, cluster_secrets=lambda: secrets)
    )
    await world.show_issuer()
    await world.until(lambda: world.role.driver.state.store.access.cluster_secrets is not None)
    yield world.role._parts
    await stop(world.task)


@pytest.fixture
async def reader(parts):
    """Its links are unknown to the router, so their state is that of the reports."""
    links = OutgoingLinks(lambda: parts.driver.state.store.access.links, LinkDialler)
    task = asyncio.create_task(links.run(lambda: False, parts.writes.write))
    yield LinkReader(parts, links, max_links=2)
    await stop(task)


async def redeem(provider, replaced=None, environment=REAL_ENVIRONMENT):
    return await LinkDialler(environment).redeem(provider.invite(), "west", (), replaced, lambda: asyncio.sleep(0))


async def test_adding_and_removing_change_the_list_and_the_recovery_mark(reader, provider, parts) -> None:
    status = await reader.add(provider.invite().text)
    assert (status.name, status.state, status.fingerprint) == ("west", LinkState.UP, provider.secrets.fingerprints[0].hex())
    mark = recovery_mark(parts)
    assert (await reader.remove("west")).member == "link-east"
    assert (await reader.list(), recovery_mark(parts) == mark) == ([], False)
    with pytest.raises(NotFound):
        await reader.remove("west")


async def test_bad_input_is_refused_before_the_provider_is_asked(reader, provider, parts, monkeypatch) -> None:
    monkeypatch.setattr(parts.datacenters, "list", lambda: asyncio.sleep(0, [Datacenter("Federated")]))
    text = provider.invite().text
    for arguments, reason in (
        *(((text, name), "DNS label") for name in ("West", "a.b", "a_b", "-a", "a\n", "a" * 64)),
        *(((text, name), "keyword") for name in ("service", "query", "dc", "ns", "peer")),
        *(((text, "", [host]), "without a port") for host in ("localhost:1", "", "a b", "a..b")),
        ((text, "", ["localhost"] * 17), "at most 16"),
        ((text, parts.identity.datacenter), "own datacenter"),
        ((text, "federated"), "WAN"),
        ((text[:-5],), "incomplete"),
        ((provider.invite(fingerprint=parts.cluster_secrets().fingerprints[0]).text,), "own CA"),
        ((provider.invite(addresses=("nonsense",)).text,), "no valid address"),
        ((provider.invite(domain="a\0b").text,), "no valid address"),
    ):
        with pytest.raises(BadRequest, match=reason):
            await reader.add(*arguments)
    monkeypatch.setattr(parts.access, "_report_only", True)
    with pytest.raises(Conflict, match="report mode"):
        await reader.add(text)
    assert (provider.requests, await reader.list()) == ([], [])


@pytest.mark.ci
async def test_at_the_limit_a_link_can_only_be_replaced(reader, provider) -> None:
    for name in ("a", "b", "a"):
        await reader.add(provider.invite().text, name)
    with pytest.raises(Conflict, match="max_outgoing_links"):
        await reader.add(provider.invite().text, "c")
    assert provider.uses == len({each.key for each in provider.requests}) == 3


async def test_a_failed_write_leaves_the_invitation_unused_and_a_refusal_writes_nothing(reader, provider, parts, monkeypatch) -> None:
    async def refuse(command, **_):
        raise Unavailable("no quorum")

    monkeypatch.setattr(parts.writes, "write", refuse)
    with pytest.raises(Unavailable, match=r"no quorum.* was not used"):
        await reader.add(provider.invite().text)
    provider.changes = {"error": "it is\x1b[2J used up", "is_final": True}
    with pytest.raises(BadRequest, match=r"refused the invitation: it is \[2J used up"):
        await reader.add(provider.invite().text)
    assert provider.uses == 0


@pytest.mark.ci
async def test_a_failure_after_the_admission_says_that_the_invitation_may_be_spent(reader, provider) -> None:
    for provider.changes in ({"member": "s1"}, {"authority": "nonsense"}):
        with pytest.raises(Conflict, match="may have been used up"):
            await reader.add(provider.invite().text)
    assert await reader.list() == []


async def test_a_server_that_only_shows_the_ca_never_gets_the_secret(provider) -> None:
    provider.secrets = new_secrets()  # its own certificate is still from the earlier CA
    with pytest.raises(Conflict, match=r"certificate verification failed.* was not used"):
        await redeem(provider)
    assert provider.requests == []


async def test_another_cluster_cannot_replace_a_link_even_by_relaying_the_check(provider, tmp_path) -> None:
    link = await redeem(provider)
    async with Provider(tmp_path / "other.pem") as other:
        with pytest.raises(Conflict, match="rostra link remove west"):
            await redeem(other, link)
        path = iter((other, provider, other))
        with pytest.raises(Conflict, match="certificate changed"):
            await redeem(other, link, Environment(send=lambda _, *more: exchange.send_request(next(path).address, *more)))
        assert other.requests == []


@pytest.mark.ci
async def test_a_report_follows_six_ca_changes_and_then_distrusts_the_first_ca(provider) -> None:
    link, first, session = await redeem(provider), provider.secrets, LinkDialler().session(lambda: None)
    await session.report(link, is_quiet=True)
    for _ in range(MAX_FORMER):
        provider.use(with_new_authority(provider.secrets))
    assert (await redeem(provider, link)).id != link.id
    link = await session.report(link, is_quiet=True)
    assert (link.authorities, session.generation) == ((provider.secrets.authority,), 2)
    provider.use(first)
    with pytest.raises(Unavailable, match="certificate verification failed"):
        await session.report(link, is_quiet=True)


async def test_a_certificate_is_replaced_after_half_its_lifetime_or_a_clock_correction(provider) -> None:
    link, session, generations = await redeem(provider), LinkDialler().session(lambda: None), []
    for days in (0, 4, 2, 30, -1):
        provider.now += timedelta(days=days)
        await session.report(link, is_quiet=True)
        generations.append(session.generation)
    assert generations == [1, 1, 2, 3, 4]


async def test_malformed_responses_and_records_only_fail_the_report(provider) -> None:
    link, session = await redeem(provider), LinkDialler().session(lambda: None)
    for corrupt in (replace(link, private_key="x"), replace(link, authorities=("x",)), replace(link, issuers=())):
        with pytest.raises(Unavailable):
            await session.report(corrupt, is_quiet=True)
    for changes in ({"certificate": ""}, {"certificate": provider.secrets.authority}, {"authority": ""}, {"issuers": 3}):
        provider.changes = changes
        with pytest.raises(Unavailable):
            await session.report(link, is_quiet=True)
    assert session.generation == 0
    provider.changes = {"server_ports": ("unix:/nowhere", "a:0", "a:99999", "a/b:1", "::1:1", "")}
    assert await session.report(link, is_quiet=True) == link


@in_virtual_time
async def test_servers_that_hang_hide_no_refusal() -> None:
    async def ask(address: str) -> AdmissionResponse:
        await asyncio.sleep(0 if address == "g" else 3600)
        raise PermissionDenied("revoked")

    with pytest.raises(PermissionDenied):
        await send_to_any("abcdefg", ask)
    with pytest.raises(Unavailable, match="a: no response; b: no response"):
        await send_to_any("ab", ask)
