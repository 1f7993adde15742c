"""What the processes that answer DNS are told."""

from __future__ import annotations

import json
import random
from pathlib import Path

from rostra.agent.config import load
from rostra.agent.config.effective import as_json
from rostra.agent.workers import DnsWorkers
from rostra.common.model.identity import Identity


async def test_workers_act_for_the_token_of_dns_and_know_no_other(tmp_path: Path) -> None:
    effective = json.loads(as_json(load(["-dev", '-hcl=acl { default_policy = "deny" tokens { dns = "s3cret" agent = "other" } }'], {})))
    effective["acl"]["enabled"] = True
    workers = DnsWorkers(1, Identity("n1", "", "dc1"), tmp_path, [], random.Random(1))
    workers.configure(effective, "s3cret")
    await workers.start()
    acl = json.loads((tmp_path / "dns-workers.json").read_text())["acl"]
    assert (acl["default_policy"], acl["tokens"]) == ("deny", {"dns": "s3cret"})
