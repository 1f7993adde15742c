"""``/v1/connect/ca/roots``, from the files of a node."""

import asyncio
import itertools
from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path

import pytest

from rostra.agent.admission.authority_files import AuthorityFiles
from rostra.agent.tls.authority import make_authority, make_certificate
from rostra.agent.tls.material import utc_now
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.files.durable import replace_file
from tests.support.waiting import until

from ...conftest import World

ROOTS = "/v1/connect/ca/roots"
OLD, NEW = (make_authority(utc_now() - timedelta(days=1), 9) for _ in range(2))
CONSULS_FIELDS = """ID Name SerialNumber SigningKeyID ExternalTrustDomain NotBefore NotAfter RootCert IntermediateCerts Active
PrivateKeyType PrivateKeyBits CreateIndex ModifyIndex"""
"""As Consul 1.8.7 answers."""


@pytest.fixture
def directory(tmp_path: Path) -> AdmissionDirectory:
    found = AdmissionDirectory(tmp_path)
    found.path.mkdir()
    return found


@pytest.fixture
async def issuing(directory: AdmissionDirectory) -> AsyncIterator[World]:
    world = World()
    world.authorities = AuthorityFiles(directory, itertools.count().__next__).read
    await world.start()
    yield world
    await world.stop()


async def test_it_lists_each_authority_once_with_the_nodes_issuer_first(issuing: World, directory: AdmissionDirectory) -> None:
    directory.authority.write_bytes(OLD.certificate + NEW.certificate)
    directory.client_authorities.write_bytes(OLD.certificate)
    directory.certificate.write_bytes(make_certificate(NEW, "client", utc_now(), 1, ["n"]).certificate)
    found = (await issuing.get("/v1/agent/connect/ca/roots?pem=0")).json
    assert [(each["RootCert"].encode(), each["Active"]) for each in found["Roots"]] == [(NEW.certificate, True), (OLD.certificate, False)]
    first = found["Roots"][0]
    assert (list(first), first["ID"], first["SerialNumber"] < 2**64) == (CONSULS_FIELDS.split(), found["ActiveRootID"], True)
    pem = await issuing.get(f"{ROOTS}?pem=true")
    assert (pem.body, pem.headers["content-type"]) == (NEW.certificate + OLD.certificate, "application/pem-certificate-chain")
    assert [(await issuing.get(f"{ROOTS}?{query}")).status for query in ("pem=perhaps", "dc=dc2", "index=x")] == [400, 400, 400]


@pytest.mark.ci
async def test_a_blocking_query_ends_when_the_list_changes(issuing: World, directory: AdmissionDirectory) -> None:
    replace_file(directory.authority, OLD.certificate)
    index = (await issuing.get(ROOTS)).index
    replace_file(directory.authority, OLD.certificate)
    assert (await issuing.get(f"{ROOTS}?index={index}&wait=1ms")).index == index
    waiting = asyncio.ensure_future(issuing.get(f"{ROOTS}?index={index}&pem=true"))
    await until(lambda: issuing.blocked == 1)
    replace_file(directory.client_authorities, NEW.certificate)
    response = await waiting
    assert (response.body, response.index > index) == (OLD.certificate + NEW.certificate, True)


async def test_unknown_authorities_are_an_error_and_no_empty_list(issuing: World, directory: AdmissionDirectory) -> None:
    assert "no CA certificate is available yet" in (await issuing.get(f"{ROOTS}?pem=true")).text
    directory.authority.write_text("damaged")
    response = await issuing.get(ROOTS)
    assert (response.status, "cannot read the CA certificates" in response.text) == (500, True)
