"""What ``deploy/release`` refuses, the list of licences, and when the package restarts a node. tests/deployment installs the package."""

import json
import os
import re
import subprocess
import sys
from importlib.metadata import distribution
from pathlib import Path
from typing import Final

import pytest

from rostra.version import VERSION

ROOT: Final = Path(__file__).parents[3]
GIT: Final = {f"GIT_{who}_{what}": "test" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")}
COMMIT: Final = "git commit -qam change --allow-empty"
RELEASED: Final = f"echo '## {VERSION}' > CHANGELOG.md; {COMMIT}"


def run(directory: Path, script: str) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": os.environ["PATH"], "ROOT": str(ROOT), **GIT}
    return subprocess.run(["sh", "-ec", script], cwd=directory, env=environment, capture_output=True, text=True, check=False)


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A repository with the script, and the files that state the version."""
    files = ("deploy/release", "deploy/helm/Chart.yaml", "services/rostra/version.py", "CHANGELOG.md")
    subprocess.run(["cp", "--parents", *files, tmp_path], cwd=ROOT, check=True)
    run(tmp_path, f"git init -q; git add .; {COMMIT}").check_returncode()
    return tmp_path


def test_the_versions_agree_and_only_a_tag_gives_the_package_the_final_one(checkout: Path) -> None:
    preview = run(checkout, "deploy/release -check")
    assert preview.stdout.startswith(f"{VERSION}~git"), preview.stderr
    assert run(checkout, f"{RELEASED}; git tag v{VERSION}; deploy/release -check").stdout == f"{VERSION}\n"


@pytest.mark.parametrize(
    ("before", "options", "message"),
    [
        (f"echo '## 9.9.9' > CHANGELOG.md; {COMMIT}", "", "CHANGELOG.md is '9.9.9'"),
        (f"sed -i 's/^version:.*/version: 9/' deploy/helm/Chart.yaml; {COMMIT}", "", "version in deploy/helm/Chart.yaml is '9'"),
        (f"sed -i '/^appVersion/d' deploy/helm/Chart.yaml; {COMMIT}", "", "appVersion in deploy/helm/Chart.yaml is ''"),
        (f"{RELEASED}; git tag v9.9.9", "", "the tag of this commit is '9.9.9'"),
        (f"git tag v{VERSION}; {COMMIT}", "", "another commit is tagged"),
        (f"echo '## {VERSION}, not yet released' > CHANGELOG.md; {COMMIT}; git tag v{VERSION}", "", "not yet released"),
        ("touch new.py", "", "not clean"),
        ("mkdir -p out/old", "", "not an empty directory"),
        ("true", "-image rostra:1", "without a tag"),
        ("true", "-maintainer nobody", "NAME <ADDRESS>"),
        ("true", "-repository", "-repository requires a value"),
    ],
)
def test_a_refusal_names_the_reason_and_writes_nothing(checkout: Path, before: str, options: str, message: str) -> None:
    done = run(checkout, f"{before}; deploy/release out {options}")
    assert done.returncode == 1
    assert message in done.stderr
    assert not list(checkout.glob("out/*.*"))


@pytest.mark.parametrize(
    ("field", "file", "error"),
    [
        ("License-Expression: ISC", "LICENSE", ""),
        ("License: a whole\n text\nClassifier: License :: OSI Approved :: ISC", "COPYING", ""),
        ("License: UNKNOWN", "LICENSE", "lib does not declare its licence\n"),
        ("License: ISC", "README", "lib does not include the text of its licence\n"),
    ],
)
def test_a_library_needs_the_name_and_the_text_of_its_licence(tmp_path: Path, field: str, file: str, error: str) -> None:
    info = tmp_path / "lib-1.dist-info"
    info.mkdir()
    (info / "METADATA").write_text(f"Name: lib\nVersion: 1\n{field}\n")
    (info / "RECORD").write_text(f"{info.name}/{file},,\n")
    (info / file).write_text("The terms.")
    done = run(tmp_path, f'"{sys.executable}" "$ROOT/deploy/debian/licenses.py" . .')
    assert (done.stderr, done.returncode) == (error, 1 if error else 0)
    assert error or " ".join(done.stdout.split()).endswith(f"lib 1 ISC ==> {info.name}/{file} <== The terms.")


def test_the_licence_of_pyrage_is_named_although_its_metadata_lacks_it(tmp_path: Path) -> None:
    [info] = Path(distribution("pyrage").locate_file("")).glob("pyrage-*.dist-info")
    (tmp_path / info.name).symlink_to(info)
    done = run(tmp_path, f'"{sys.executable}" "$ROOT/deploy/debian/licenses.py" . .')
    assert (done.stderr, done.returncode) == ("", 0)
    assert " MIT ==> " in " ".join(done.stdout.split())
    assert "The MIT License" in done.stdout


@pytest.mark.parametrize(("file", "error"), [("licenses/COPYING", ""), ("about.json", "lib does not include the text of its licence\n")])
def test_a_conda_package_needs_the_text_of_its_licence(tmp_path: Path, file: str, error: str) -> None:
    record = {"name": "lib", "version": "1", "license": "ISC", "extracted_package_dir": str(tmp_path)}
    for name, text in {"conda-meta/lib-1-0.json": json.dumps(record), f"info/{file}": "The terms."}.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
    done = run(tmp_path, f'"{sys.executable}" "$ROOT/deploy/debian/licenses.py" . .')
    assert (done.stderr, done.returncode) == (error, 1 if error else 0)
    assert error or re.search(r"(?s)\nlib +1 +ISC\n.*==> lib-1-0/COPYING <==\n\nThe terms", done.stdout)


@pytest.mark.parametrize(
    ("old_version", "statuses", "restarts"),
    [
        ("1", ["Serving catalog-1 in dc1: gossip, local, dns, gateway"], True),
        ("1", ["Serving a in dc1: gossip", "Serving a in dc1: local"], True),
        ("1", ["Serving a in dc1: gossip, consensus, catalog, local, dns, gateway"], False),
        ("1", ["Serving a in dc1: gossip", "Serving a in dc1: consensus"], False),
        ("1", ["Waiting for admission"], False),
        ("1", [], False),
        ("", ["Serving a in dc1: gossip"], False),
    ],
)
def test_only_an_upgrade_of_a_known_client_restarts_it(tmp_path: Path, old_version: str, statuses: list[str], restarts: bool) -> None:
    """The script finds only stand-ins for the programs of systemd. Each unit is a file with its status."""
    (tmp_path / "units").mkdir()
    for number, status in enumerate(statuses):
        (tmp_path / "units" / str(number)).write_text(status)
    programs = {
        "postinst": (ROOT / "deploy/debian/postinst").read_text().replace("/run/systemd/system", "units"),
        "systemctl": "case $1 in list-units) /bin/ls units ;; show) /bin/cat units/$4 ;; esac",
        "deb-systemd-invoke": 'echo "$@"',
        "systemd-sysusers": "",
        "runuser": "",
        "id": "",
        "cut": '/usr/bin/cut "$@"',
    }
    for name, script in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    done = run(tmp_path, f"PATH=. ./postinst configure '{old_version}'")
    assert (done.returncode, done.stderr) == (0, "")
    assert ("try-restart 0" in done.stdout) == restarts
