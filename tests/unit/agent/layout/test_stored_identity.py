"""When a process may start from what gossip has told it before."""

from __future__ import annotations

import msgspec
import pytest

from rostra.agent.config import load
from rostra.agent.layout.identity_file import usable_facts
from rostra.agent.layout.identity_rules import NodeFacts
from rostra.common.model.identity import Identity

NODE = Identity("n1", "the-id", "dc1", "10.0.0.1")
ACL = "-hcl=acl { enabled = true enable_token_persistence = true }"
LOG = {"consensus/log.mdb": ""}


@pytest.mark.parametrize(
    ("role", "facts", "files", "is_usable"),
    [
        ("dns", {}, {}, True),
        ("dns", {}, {"stored": '{"identity": '}, False),
        ("local", {}, {"gossip.lock": "", "node-id": "the-id\n"}, True),
        ("local", {}, {"gossip.lock": "", "node-id": "another\n"}, False),
        ("local", {}, {"gossip.lock": ""}, False),
        ("consensus", {"has_log": True}, LOG, True),
        ("consensus", {"has_log": True}, {}, False),
        ("consensus", {}, LOG, False),
        ("dns", {"token_slots": ("dns",)}, {}, False),
        ("dns", {"token_slots": ("dns",)}, {"acl-tokens.json": '{"dns": "secret"}'}, True),
    ],
)
def test_stored_facts_serve_only_with_the_node_id_log_and_tokens_that_they_belong_to(tmp_path, role, facts, files, is_usable):
    stored = NodeFacts(NODE, **facts)
    (tmp_path / "consensus").mkdir()
    for name, text in {"stored": msgspec.json.encode(stored).decode(), **files}.items():
        (tmp_path / name).write_text(text)
    settings = load([f"-data-dir={tmp_path}", ACL], {}, role=role).settings
    assert usable_facts(tmp_path / "stored", settings) == (stored if is_usable else None)
