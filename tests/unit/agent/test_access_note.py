"""The file from which a restarted consensus process learns that its catalog has access control."""

from pathlib import Path
from unittest.mock import Mock

from rostra.agent.listeners.authorizer import ACL_MARKER_FILE, ListenerAuthorizer


async def test_a_failed_write_is_repeated_at_the_next_poll(tmp_path: Path) -> None:
    process = Mock(path=tmp_path)
    process.settings.acl.enabled = False
    process.wiring.is_here = lambda role: role == "consensus"
    permissions = ListenerAuthorizer(process)
    (tmp_path / f"{ACL_MARKER_FILE}.new").mkdir(parents=True)
    await permissions._switch(is_on=True)
    assert permissions.is_on
    (tmp_path / f"{ACL_MARKER_FILE}.new").rmdir()
    await permissions._switch(is_on=True)
    assert ListenerAuthorizer(process).is_on
