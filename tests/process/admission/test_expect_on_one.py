"""A secure cluster in which only one server has ``-bootstrap-expect``."""

from pathlib import Path

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.support.waiting import eventually

from .split_servers import SecureSplit, init


def test_a_whole_and_a_split_server_without_the_flag_take_part_in_the_bootstrap(tmp_path: Path) -> None:
    with site_in(tmp_path, "-retry-interval=1s") as site:
        one, two, split = site.machine("s1"), site.machine("s2"), SecureSplit(site, "s3")
        line = (init(site, one, two, split.catalog), f"-retry-join={one.host}")
        two.start(*line)
        split.start(*line)
        one.start(*line, "-bootstrap-expect=3")
        for each in (one, two, split.front):
            each.serves()
        eventually(lambda: len(two.api.get("/v1/status/peers").json()) == 3, SOON_S, "three servers")
