"""Certificates that end soon are reported while the process runs: in the log, as metrics and in a gossip tag."""

import logging
from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from prometheus_client import REGISTRY

from rostra.agent.tls.authority import KeyPair, make_authority
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tls.expiry_watch import ExpiryWatch
from rostra.agent.tls.material import etcd_lifetimes, utc_now
from rostra.common.telemetry.certificate_tags import ExpiringCertificate, expiring_certificates
from rostra.config.settings import Tls
from rostra.errors import Unavailable

from .pki import Pki, only

DAY_S = 86_400
OWN = "consul_agent_tls_cert_expiry"
BY_KEY = "rostra_tls_certificate_expiry_seconds"
SOON = "rostra_tls_certificate_ends_soon"


class Watched:
    """A process with a certificate for a year in all sections, a clock that the test sets, and the tags of its node."""

    def __init__(self, pki: Pki, caplog: pytest.LogCaptureFixture) -> None:
        self.now = utc_now()
        self.tags: dict[str, str] = {}
        self.is_gossip_down = False
        self.certificates = ProcessCertificates(Tls(https=pki.settings(), grpc=pki.settings(), internal_rpc=pki.settings()))
        self.watch = ExpiryWatch(lambda: self.certificates.lifetimes, self, "gateway", lambda: self.now)
        self._caplog = caplog

    async def set_tags(self, tags, remove=(), pool=None, timeout_s=0.0):
        if self.is_gossip_down:
            raise Unavailable("down")
        self.tags = {name: value for name, value in self.tags.items() if name not in remove} | tags

    async def after(self, **time: float) -> list[str]:
        """The levels of what is logged at the next check."""
        self.now += timedelta(**time)
        self._caplog.clear()
        with self._caplog.at_level(logging.WARNING, "rostra"):
            await self.watch.check()
        return [record.levelname for record in self._caplog.records]


@pytest.fixture
def lasting(pki: Pki) -> Pki:
    pki.authority = make_authority(utc_now(), 1000)
    pki.ca_file.write_bytes(pki.authority.certificate)
    pki.make(days=365)
    return pki


@pytest.fixture
async def process(lasting: Pki, caplog: pytest.LogCaptureFixture) -> AsyncIterator[Watched]:
    found = Watched(lasting, caplog)
    await found.watch.start()
    yield found
    await found.watch.stop()


async def test_the_warning_begins_30_days_before_is_repeated_and_becomes_an_error(process: Watched, caplog) -> None:
    assert (await process.after(days=334), process.tags) == ([], {})
    assert await process.after(days=1, minutes=1) == ["WARNING"]
    assert caplog.records[0].key == "tls.https.cert_file, tls.grpc.cert_file, tls.internal_rpc.cert_file"
    assert [await process.after(minutes=30) for _ in range(4)] == [[], ["WARNING"], [], ["WARNING"]]
    process.now = process.certificates.lifetimes[0].expires_at
    assert [await process.after(seconds=each) for each in (-1, 1, 59, 1)] == [["WARNING"], ["ERROR"], [], ["ERROR"]]


async def test_metrics_and_tag_follow_the_clock_and_a_reload(process: Watched, lasting: Pki) -> None:
    await process.after(days=355)
    assert round(REGISTRY.get_sample_value(OWN) / DAY_S) == 10
    assert round(REGISTRY.get_sample_value(BY_KEY, {"key": "tls.grpc.ca_file"}) / DAY_S) == 645
    assert [REGISTRY.get_sample_value(SOON, {"key": f"tls.grpc.{file}"}) for file in ("cert_file", "ca_file")] == [1, 0]
    assert expiring_certificates(process.tags) == [
        ExpiringCertificate(int(process.certificates.lifetimes[0].expires_at.timestamp()), "internal_rpc")
    ]
    lasting.make(days=700)
    assert await process.after(days=11) == ["ERROR"]  # the new file is not loaded yet
    assert round(REGISTRY.get_sample_value(OWN) / DAY_S) == -1
    process.certificates.prepare()()
    assert (await process.after(hours=1), process.tags) == ([], {})
    assert round(REGISTRY.get_sample_value(BY_KEY, {"key": "tls.https.cert_file"}) / DAY_S) == 334
    assert REGISTRY.get_sample_value(SOON, {"key": "tls.grpc.cert_file"}) == 0


async def test_the_tag_comes_back_after_a_restart_of_gossip(process: Watched) -> None:
    await process.after(days=355)
    process.tags, process.is_gossip_down = {}, True
    await process.after(minutes=1)
    process.is_gossip_down = False
    await process.after(seconds=1)
    assert list(process.tags) == ["cert_gateway"]


async def test_the_tag_of_an_earlier_process_is_removed(process: Watched) -> None:
    process.tags = {"cert_gateway": "1:https", "cert_dns": "1:https"}
    await process.after(seconds=1)
    assert list(process.tags) == ["cert_dns"]


def test_without_tls_the_metric_has_no_value() -> None:
    assert REGISTRY.get_sample_value(OWN) is None


def test_a_new_certificate_with_a_short_life_ends_soon(lasting: Pki) -> None:
    lasting.make(days=10)
    assert notes(lasting) == [("certificate expires soon", "tls.https.cert_file")]


def authority(ago_days: int, days: int) -> KeyPair:
    return make_authority(utc_now() - timedelta(days=ago_days), days)


def notes(pki: Pki) -> list[tuple[str, str]]:
    return [(event, fields["key"]) for event, fields in ProcessCertificates(only("https", pki.settings())).notes]


def append(file: Path, certificate: bytes) -> None:
    file.write_bytes(file.read_bytes() + certificate)


@pytest.mark.parametrize(("file", "key"), [("ca.pem", "tls.https.ca_file"), ("server.pem", "tls.https.cert_file")])
def test_authorities_and_intermediates_count(lasting: Pki, file: str, key: str) -> None:
    append(lasting.directory / file, authority(990, 1000).certificate)
    assert notes(lasting) == [("certificate expires soon", key)]


def test_an_authority_that_ended_long_ago_counts_only_if_it_is_needed(lasting: Pki) -> None:
    ended = authority(1010, 1000)
    append(lasting.ca_file, ended.certificate)
    assert notes(lasting) == []
    lasting.authority = ended
    lasting.make(ago_days=20, days=365)
    assert notes(lasting) == [("certificate has expired", "tls.https.ca_file")]


def test_an_authority_that_was_renewed_does_not_count(lasting: Pki) -> None:
    pair = authority(990, 1000)
    old, now = x509.load_pem_x509_certificate(pair.certificate), utc_now()
    renewed = x509.CertificateBuilder(old.subject, old.subject, old.public_key(), 2, now, now + timedelta(days=1000))
    lasting.ca_file.write_bytes(pair.certificate + renewed.sign(load_pem_private_key(pair.key, None), SHA256()).public_bytes(Encoding.PEM))
    assert notes(lasting) == []


def test_the_certificates_for_etcd_count(pki: Pki) -> None:
    found = etcd_lifetimes(SimpleNamespace(ca_file=str(pki.ca_file), cert_file=str(pki.directory / "server.pem")), utc_now())
    assert [(each.key, each.use) for each in found] == [("etcd.cert_file", "etcd"), ("etcd.ca_file", "etcd")]


def test_tags_of_another_form_are_ignored() -> None:
    assert expiring_certificates(
        {"cert_a": "soon", "cert_b": "9" * 400 + ":https", "cert_c": "5:https", "cert_d": "5:https", "x": "1:grpc"}
    ) == [ExpiringCertificate(5, "https")]
