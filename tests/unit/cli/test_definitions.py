"""Service definitions in files, as ``services register`` sends them."""

import json
import os
from pathlib import Path

import pytest

from rostra.cli.definitions import read_services
from rostra.errors import ConfigError

WEB = '{"service": {"name": "web", "port": 80}}'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_is_read_however_it_was_saved(encoding: str, tmp_path: Path) -> None:
    file = tmp_path / "web.json"
    file.write_bytes(WEB.replace(" ", "\r\n").encode(encoding))
    assert read_services([str(file)]) == [{"Name": "web", "Port": 80}]


def test_null_is_not_given(tmp_path: Path) -> None:
    file = tmp_path / "web.json"
    check = '{"http": "http://x", "interval": "5s", "header": null}'
    file.write_text(
        f'{{"services": [null, {{"name": "web", "tags": null, "meta": {{"a": null}}, "check": null, "checks": [null, {check}]}}]}}'
    )
    assert read_services([str(file)]) == [{"Name": "web", "Meta": {}, "Checks": [{"HTTP": "http://x", "Interval": "5s"}]}]


def test_a_file_that_is_no_text_is_named_with_what_to_do(tmp_path: Path) -> None:
    file = tmp_path / "web.json"
    file.write_bytes(b'{"service": {"name": "caf\xe9"}}')
    with pytest.raises(ConfigError) as caught:
        read_services([str(file)])
    assert caught.value.problems == (f"{file}: not UTF-8 at byte 25 (line 1): save it as UTF-8",)


def test_a_directory_and_a_pipe_are_read_as_the_agent_reads_files(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "b.json").write_text('{"service": {"name": "web", "port": 8080.0}}')
    (tmp_path / "a.hcl").write_text('service { name = "db" check { id = "c" ttl = "5s" } }\ncheck { name = "disk" ttl = "5s" }')
    (tmp_path / "notes.txt").write_text("not a definition")
    reader, writer = os.pipe()
    os.write(writer, WEB.encode())
    os.close(writer)
    found = read_services([str(tmp_path), f"/dev/fd/{reader}"])
    os.close(reader)
    assert json.dumps(found) == json.dumps(
        [{"Name": "db", "Checks": [{"TTL": "5s", "CheckID": "c"}]}, {"Name": "web", "Port": 8080}, {"Name": "web", "Port": 80}]
    )
    assert "a.hcl:2: checks outside a service are ignored" in capsys.readouterr().err
