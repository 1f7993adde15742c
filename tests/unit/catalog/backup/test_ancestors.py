"""A cluster that was restored from another continues it, and its backups say so."""

import pytest

from rostra.common.backup.archive import CONSUL, read_meta

from ...common.backup.consul_files import NODE, consuls_file
from ..helpers import load, save
from .secure_state import FORMATS, THEIRS, Cluster, lived

pytestmark = pytest.mark.ci


def lineage(cluster, **more):
    return read_meta([cluster.backup(**more)]).lineage


@FORMATS
async def test_an_open_cluster_remembers_every_loss(in_consuls_format):
    file = consuls_file((0, NODE))
    for name in "abc":
        cluster = Cluster(name, None)
        await cluster.restore(file)
        await cluster.restore(cluster.backup())
        cluster.state = load(save(cluster.state))
        file = cluster.backup(in_consuls_format=in_consuls_format)
    assert read_meta([file]).lineage == (CONSUL, "a", "b", "c")


async def test_a_secure_cluster_keeps_its_open_past_also_in_a_plain_file():
    secure, heir = Cluster("b"), Cluster("c")
    await secure.restore(Cluster("a", None).backup())
    await heir.restore(secure.backup())
    assert lineage(heir, has_secrets=False) == ("a", "b", "c")


async def test_a_cluster_that_cannot_take_the_members_over_does_not_continue():
    for other in (Cluster("b", THEIRS), Cluster("b", None)):
        await other.restore(lived().backup())
        assert lineage(other) == ("b",)
