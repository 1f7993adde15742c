"""What ``-init-from`` sets, by the content of its file."""

import gzip
import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from rostra.agent.admission.keys import with_new_authority
from rostra.agent.admission.startup import new_cluster_secrets
from rostra.common.admission import cluster_file
from rostra.common.admission.cluster_file import ClusterFile, FirstTokens
from rostra.common.model.admission import MAX_FORMER
from rostra.config.effective import as_text

from .admitted_node import admitted

type Load = Callable[..., Any]
FILE = ClusterFile("east", ("servers.example:8303",), new_cluster_secrets("example."), FirstTokens("for-all", "for-servers", "for-clients"))
FINGERPRINT = FILE.invite(for_servers=True).fingerprint


def flags(directory: Path, content: bytes = FILE.text.encode()) -> list[str]:
    (directory / "file").write_bytes(content)
    return [f"-data-dir={directory}", f"-init-from={directory}/file"]


@pytest.mark.parametrize(
    "content",
    [
        FILE.text.encode(),
        FILE.text.replace("\n", "\r\n").encode("utf-8-sig"),
        FILE.text.encode("utf-16"),
        json.dumps(json.loads(FILE.text), sort_keys=True).encode(),
    ],
    ids=["as written", "BOM and CRLF", "UTF-16", "by another program"],
)
def test_the_file_makes_a_server_of_its_cluster(loaded: Load, tmp_path: Path, content: bytes) -> None:
    found = loaded(*flags(tmp_path, content), "-bootstrap-expect=3")
    settings, admission = found.settings, found.settings.admission
    assert (settings.server.enabled, settings.identity.datacenter, settings.dns.domain) == (True, "east", "example.")
    assert (settings.server.voters_expected, found.warnings) == (3, ())
    assert (admission.cluster_file, admission.init, admission.init_from) == (FILE, False, "")
    assert "for-all" not in as_text(found) + repr(settings)


@pytest.mark.parametrize("content", [gzip.compress(b""), b"age-encryption.org/v1\n", None], ids=["plain", "sealed", "S3"])
def test_a_backup_implies_init(loaded: Load, tmp_path: Path, content: bytes | None) -> None:
    settings = loaded(*flags(tmp_path, content) if content else (f"-data-dir={tmp_path}", "-init-from=s3://bucket/key")).settings
    assert (settings.admission.init, settings.admission.cluster_file, settings.server.voters_expected) == (True, None, 1)
    assert settings.admission.init_from


@pytest.mark.ci
@pytest.mark.parametrize(
    ("content", "more", "problem"),
    [
        *(
            (content, [], "neither a backup nor a complete cluster.json")
            for content in (b"", b"[]", b"1", b"{}", b"\xff", b"[" * 60000, FILE.text.encode()[:-20])
        ),
        (FILE.text.replace("for-clients", "for-client5").encode(), [], "modified or corrupted"),
        (FILE.text.encode(), ["-init"], "remove init"),
        (FILE.text.encode(), ["-datacenter=west"], 'it is "east"'),
        (FILE.text.encode(), [f"-invite={FILE.invite(for_servers=True).text}"], "conflicts with init_from"),
        (FILE.text.encode(), ["-server=false"], "remove server:"),
        (replace(FILE, servers=()).text.encode(), ["-bootstrap-expect=3"], "add -retry-join"),
        (gzip.compress(b""), ["-bootstrap-expect=3"], "remove bootstrap_expect: -init-from names a backup"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_bad_file_or_flag_gets_one_message(problems: Load, tmp_path: Path, content: bytes, more: list[str], problem: str) -> None:
    (found,) = problems(*flags(tmp_path, content), *more)
    assert problem in found
    assert "for-all" not in found


def test_a_file_of_a_later_version_is_refused(problems: Load, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as later:
        later.setattr(cluster_file, "VERSION", 2)
        content = FILE.text.encode()
    assert "a later version of rostra" in problems(*flags(tmp_path, content))[0]


@pytest.mark.parametrize(("tokens", "expected"), [(FILE.tokens, 3), (FirstTokens(), 0)], ids=["has found no cluster", "was admitted"])
def test_a_later_start_needs_no_file_and_an_admitted_server_begins_no_log(
    loaded: Load, tmp_path: Path, tokens: FirstTokens, expected: int
) -> None:
    admitted(tmp_path, is_first=False, fingerprint=FINGERPRINT, first_tokens=tokens)
    line = [*flags(tmp_path), "-bootstrap-expect=3"]
    assert loaded(*line).settings.join.retry_join == ("servers.example",)
    for _ in range(2):
        settings = loaded(*line).settings
        assert (settings.server.voters_expected, settings.admission.first_tokens) == (expected, tokens)
        (tmp_path / "file").unlink(missing_ok=True)


def test_the_directory_of_another_cluster_or_of_a_client_is_refused(problems: Load, tmp_path: Path) -> None:
    admitted(tmp_path, authorities=(b"f" * 32,))
    assert "belong to different clusters" in problems(*flags(tmp_path))[0]
    admitted(tmp_path, is_server=False, is_first=False, fingerprint=FINGERPRINT)
    assert "the data directory of a client" in problems(*flags(tmp_path))[0]


@pytest.mark.parametrize("changes", [1, MAX_FORMER + 1])
@pytest.mark.parametrize("known", [(), (FINGERPRINT,)], ids=["directory of 0.3", "has reported"])
def test_a_server_that_was_off_starts_with_a_newer_file(loaded: Load, tmp_path: Path, changes: int, known: tuple[bytes, ...]) -> None:
    secrets = FILE.cluster_secrets
    for _ in range(changes):
        secrets = with_new_authority(secrets)
    admitted(tmp_path, is_first=False, fingerprint=FINGERPRINT, authorities=known)
    settings = loaded(*flags(tmp_path, replace(FILE, cluster_secrets=secrets).text.encode())).settings
    assert settings.admission.unknown_authority == secrets.fingerprints[0]


def test_a_pipe_is_named_as_the_cause(problems: Load, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    (problem,) = problems(f"-data-dir={tmp_path}", f"-init-from={tmp_path}/pipe", "-bootstrap-expect=3")
    assert "only a backup can be read from a pipe" in problem


def test_the_token_of_admin_env_is_a_first_token_and_no_configured_one(loaded: Load, tmp_path: Path) -> None:
    (tmp_path / "admin.env").write_text("export CONSUL_HTTP_TOKEN=first\n")
    settings = loaded(admitted(tmp_path)).settings
    assert (settings.admission.first_tokens, settings.acl.tokens.initial_management) == (FirstTokens("first"), "")
