"""What a process believes of the facts that it has stored."""

import msgspec
import pytest

from rostra.agent.layout.identity_rules import NodeFacts
from rostra.agent.layout.identity_search import stored_facts
from rostra.common.model.identity import Identity
from rostra.config import load

NODE = Identity("n1", "the-id", "dc1", "10.0.0.1")
FACTS = NodeFacts(NODE, has_log=True)
LOG = {"consensus/log.mdb": ""}


@pytest.mark.parametrize(
    ("files", "found"),
    [
        (LOG, FACTS),
        ({}, NodeFacts(NODE)),
        ({"stored": '{"identity": '}, None),
        (LOG | {"gossip.lock": "", "node-id": "the-id\n"}, FACTS),
        (LOG | {"gossip.lock": "", "node-id": "another\n"}, None),
        (LOG | {"gossip.lock": ""}, None),
    ],
)
def test_stored_facts_count_only_with_the_node_id_and_the_log_that_they_belong_to(tmp_path, files, found):
    (tmp_path / "consensus").mkdir()
    for name, text in {"stored": msgspec.json.encode(FACTS).decode(), **files}.items():
        (tmp_path / name).write_text(text)
    assert stored_facts(tmp_path / "stored", load([f"-data-dir={tmp_path}"], {}, role="consensus").settings) == found
