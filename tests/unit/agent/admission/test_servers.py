"""The admission ports that a node finds without gossip."""

from pathlib import Path

from rostra.agent.admission.servers import admission_addresses
from rostra.config import load


async def test_every_host_to_join_is_named_once_with_the_own_admission_port_and_looked_up_anew(tmp_path: Path) -> None:
    listed = tmp_path / "servers"
    entries = ("127.0.0.2:9301", "127.0.0.2", "[::1]:9301", "localhost", f"exec=cat {listed}")
    flags = ["-bind=127.0.0.1", f"-data-dir={tmp_path}", "-admission-port=9303", "-join=127.0.0.3"]
    settings = load([*flags, *(f"-retry-join={each}" for each in entries)], {}).settings
    configured = ["127.0.0.3:9303", "127.0.0.2:9303", "[::1]:9303", "127.0.0.1:9303"]

    assert await admission_addresses(settings) == configured  # the lookup fails

    listed.write_text("127.0.0.4:8301 127.0.0.2 127.0.0.5:99999")
    assert await admission_addresses(settings) == [*configured, "127.0.0.4:9303"]
    assert (await admission_addresses(settings, ["localhost:1"]))[0] in ("127.0.0.1:1", "[::1]:1")
