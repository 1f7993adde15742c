"""Checks with TLS reach the services that Consul's checks reach, and still refuse a wrong certificate."""

import asyncio
import contextlib
import ssl
import warnings
from collections.abc import AsyncGenerator
from pathlib import Path

import pytest

from rostra.common.model.catalog import CheckDefinition, HealthStatus
from rostra.local.checks.dialing import Dialer
from rostra.local.checks.kinds import runner_for

from .conftest import make_certificate
from .servers import OK, ponging, serving

PASSING, CRITICAL = HealthStatus.PASSING, HealthStatus.CRITICAL
pytestmark = [pytest.mark.ci, pytest.mark.parametrize("kind", ["http", "tcp", "h2ping"])]


@contextlib.asynccontextmanager
async def service(kind: str, files: tuple[Path, Path], ciphers: str = "ALL", version: str = "TLSv1_2") -> AsyncGenerator[int]:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(OK)

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_ciphers(f"{ciphers}:@SECLEVEL=0")
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        context.minimum_version = context.maximum_version = ssl.TLSVersion[version]
    context.load_cert_chain(*files)
    async with serving(ponging if kind == "h2ping" else answer, ssl=context) as port:
        yield port


async def status(kind: str, port: int, *, name: str = "", is_strict: bool = False) -> HealthStatus:
    """Without ``name``, the check does not verify."""
    target = {kind: f"{'https://' if kind == 'http' else ''}127.0.0.1:{port}"}
    definition = CheckDefinition(**target, tcp_use_tls=True, tls_skip_verify=not name, tls_server_name=name, timeout_s=30.0)
    runner = runner_for(definition, Dialer(is_strict=is_strict), 4096)
    assert runner is not None
    return (await runner.run()).status


@pytest.mark.parametrize(
    ("ciphers", "version"),
    [("ECDHE-RSA-AES128-SHA", "TLSv1_2"), ("AES128-GCM-SHA256", "TLSv1_2"), ("AES256-SHA", "TLSv1_1"), ("ECDHE-RSA-AES128-SHA", "TLSv1")],
)
async def test_old_ciphers_and_versions_are_for_checks_only(kind: str, tmp_path: Path, ciphers: str, version: str) -> None:
    async with service(kind, make_certificate(tmp_path, "localhost", valid_until_days=1, rsa_bits=2048), ciphers, version) as port:
        assert await status(kind, port) is PASSING
        if version != "TLSv1_2":  # which ciphers other connections have depends on how Python was built
            assert await status(kind, port, is_strict=True) is CRITICAL


async def test_a_short_key_is_verified(kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files = make_certificate(tmp_path, "localhost", valid_until_days=1, rsa_bits=1024)
    async with service(kind, files, "ECDHE-RSA-AES128-SHA") as port:
        assert await status(kind, port, name="localhost") is CRITICAL
        monkeypatch.setenv("SSL_CERT_FILE", str(files[0]))
        assert await status(kind, port, name="localhost") is PASSING


@pytest.mark.parametrize(
    ("certified", "valid", "invalid"),
    [
        ("*.lab.example", ["my_app.lab.example", "My_App.Lab.example", "app.lab.example."], ["my_app.other.example", "a_b.c.lab.example"]),
        ("my_app.lab.example", ["my_app.lab.example"], ["your_app.lab.example", "my-app.lab.example"]),
        ("*.example", [], ["my_app.example"]),
    ],
)
async def test_names_with_underscores_are_compared_like_others(
    kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, certified: str, valid: list[str], invalid: list[str]
) -> None:
    files = make_certificate(tmp_path, certified, valid_until_days=1)
    async with service(kind, files) as port:
        assert await status(kind, port, name="my_app.lab.example") is CRITICAL, "its authority is unknown"
        monkeypatch.setenv("SSL_CERT_FILE", str(files[0]))
        assert [name for name in (*valid, *invalid) if await status(kind, port, name=name) is PASSING] == valid
