"""Which servers the exported files name, and which token they keep on record."""

from types import SimpleNamespace

import pytest

from rostra.cli.acl.token_file import TO_CREATE, TOKEN_LINE_PREFIX
from rostra.cli.commands import secrets_directory
from rostra.cli.commands.secrets_directory import SecretsDirectory, current_servers

RUNNING = ("10.0.0.1:8303", "[fd00::2]:8303")
PEERS = ("10.0.0.1:8300", "[fd00::2]:8300", "10.0.0.3:8300")


@pytest.mark.parametrize("written", [(), ("rostra.example:8303",), ("10.0.0.1:8303", "10.0.0.3:8303"), ("[FD00:0::2]:8303",)])
def test_names_and_the_addresses_of_servers_stay_also_of_one_that_is_off(written):
    assert current_servers(written, RUNNING, PEERS) == written


@pytest.mark.parametrize("gone", ["10.9.9.9:8303", "[fd00::9]:8303", "10.0.0.1:9303"])
def test_the_running_servers_replace_an_address_that_no_server_has(gone):
    assert current_servers([gone], RUNNING, PEERS) == RUNNING
    kept = ("rostra.example:8303", "10.0.0.3:8303", "10.0.0.1:8303")
    assert current_servers([gone, *kept], RUNNING, PEERS) == (*kept, "[fd00::2]:8303")


@pytest.mark.parametrize(("accessor", "to_delete"), [("second", "first"), ("first", "")], ids=["new token", "same token"])
def test_an_export_keeps_the_old_token_of_an_interrupted_rotation_on_record(tmp_path, monkeypatch, accessor, to_delete):
    monkeypatch.setattr(secrets_directory, "with_token", lambda _, secret: secret)
    monkeypatch.setattr(secrets_directory, "token_of", {"old": {"AccessorID": "first"}, "new": {"AccessorID": accessor}}.get)
    (tmp_path / "admin.env").write_text(f"{TOKEN_LINE_PREFIX}old\n{TO_CREATE}new\n")
    assert SecretsDirectory(SimpleNamespace(arguments=[tmp_path]))._token_to_delete("new") == to_delete
