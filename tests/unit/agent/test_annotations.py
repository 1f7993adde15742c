"""A server process frees the annotations that it never reads, and only those."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.ci

SCRIPT = """
from rostra.agent.annotations import drop_function_annotations
drop_function_annotations()
from rostra.client.values import Service
from rostra.common.model.catalog import Node, locality_of
from rostra.common.part import Part
from rostra.client.arguments import seconds
import asyncio.graph
for each in (locality_of, Part.start, Part.ready.fget, Node, seconds, asyncio.graph.capture_call_graph):
    print(bool(each.__annotations__))
print(Service("web", tags="a").tags)
"""


def test_functions_lose_their_annotations_but_fields_the_client_and_libraries_keep_theirs():
    printed = subprocess.check_output([sys.executable, "-c", SCRIPT], text=True).split()
    assert printed == ["False", "False", "False", "True", "True", "True", "('a',)"]
