"""A message names an old version of rostra only if a peer of that version was seen.

A timeout, a 404 or a missing field is no such evidence: the peer may be Consul, or down. There, say what was observed and what to do.
"""

import ast
import re

from tests.support.tiers import TESTS

VERSION = re.compile(r"(?i)\b(?:versions?|rostra|before|than) v?0\.\d+")
EVIDENCE = {
    # Each file whose strings name a version, and how its code knows that such a peer is present.
    "agent/layout/announced_port.py": "the build tag of a server, in reads_host_tags",
    "catalog/admission/secrets.py": "the build tag of a server, in is_before_reports",
    "cli/commands/rotate.py": "OlderClients, Older and RenewsBy, which the leader derives from build tags",
    "cli/commands/rotate_backup_key.py": "Older, which the leader derives from build tags",
    "common/role_clients/catalog_stream.py": "the catalog's Hello has no access mode, which every version after 0.2 sends",
    "common/rpc/status.py": "the peer's error quotes a size limit that only version 0.2 has",
    "consensus/raft/bootstrap.py": "the command level that a server reports in its status",
    "gateway/api/operator/secrets.py": "the build tag of a server, in is_before_reports",
    "gateway/console/backups.py": "the build tag of a server, in saves_only_by_clock",
    "gateway/console/split_servers.py": "the build tag of an agent, in reads_host_tags",
}


def names_a_version(source):
    """Whether a string other than a docstring names a version. Parses only a source that may, because parsing all would take seconds."""
    if not VERSION.search(re.sub(r'"\n +f?"', "", source)):
        return False
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    return any(VERSION.search(str(node.value)) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings)


def test_only_files_with_evidence_name_an_old_version():
    """Remove the version from the message, or add the file and its evidence to ``EVIDENCE``."""
    packages = [TESTS.parent / name / "rostra" for name in ("services", "gateway")]
    files = {path.relative_to(package).as_posix(): path for package in packages for path in package.rglob("*.py")}
    assert {name for name, path in files.items() if names_a_version(path.read_text())} == set(EVIDENCE)


def test_a_version_is_found_in_messages_and_help_texts_but_not_in_docstrings_or_comments():
    assert names_a_version('fail(f"{name}: use rostra "\n    "0.3 or later")')
    assert names_a_version('parser.switch("wait", "Version 0.4 ignores it.")')
    assert not names_a_version('"""As in version 0.4."""\nhost = "0.0.0.0"  # since rostra 0.3')
