"""``rostra proto``, and the options of the files that it writes."""

import re
from pathlib import Path

import pytest
from grpc_tools import protoc

from rostra.cli.main import main
from rostra.common.listener.who_may_call import ListenerKind, offered

CONTRACTS = Path(__file__).parents[3] / "proto/rostra/v1"


def test_the_files_have_the_services_for_programs_and_all_that_they_import(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "rostra/v1").mkdir(parents=True)
    (tmp_path / "rostra/v1/keys.proto").write_text("of an older version")
    assert main(["proto", str(tmp_path)]) == 0
    paths = capsys.readouterr().out.splitlines()
    assert paths == sorted(map(str, tmp_path.rglob("*.*")))
    assert protoc.main(["protoc", f"-I{tmp_path}", f"-o{tmp_path}/all", *paths]) == 0
    written = {name for path in paths for name in re.findall(r"(?m)^service (\w+)", Path(path).read_text())}
    public = {path.split("/")[1].removeprefix("rostra.v1.") for path in offered(ListenerKind.GRPC_PORT) if path.startswith("/rostra.")}
    assert public - written == {"CatalogStreamService", "AclReplicationService"}


def test_a_directory_that_is_missing_or_cannot_be_made_is_named(capsys: pytest.CaptureFixture[str]) -> None:
    for arguments, text in (([], "Missing DIR"), ([""], "Missing DIR"), ([__file__], f"{__file__}/rostra/v1: Not a directory")):
        assert main(["proto", *arguments]) == 1
        assert text in capsys.readouterr().err


def test_each_contract_has_the_options_for_go_and_java() -> None:
    """Programs depend on these values."""
    for file in CONTRACTS.glob("*.proto"):
        assert dict(re.findall(r'(?m)^option (\w+) = "?([^"\n]+)"?;$', file.read_text())) == {
            "go_package": "rostra/v1;rostrav1",
            "java_multiple_files": "true",
            "java_outer_classname": f"{file.stem.title().replace('_', '')}Proto",
            "java_package": "rostra.v1",
        }, file.name
