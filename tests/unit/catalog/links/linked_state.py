"""Link records, and a cluster that has one."""

from rostra.common.model.links import ClusterLink, SetLink

from ..backup.secure_state import Cluster


def record(name: str, link_id: str = "first") -> ClusterLink:
    return ClusterLink(name, link_id, "private", "link-east", "dc1", "server.dc1.consul", ("ca",), ("a:8303",), ("a:8300",))


def linked(cluster_id: str, *names: str) -> Cluster:
    cluster = Cluster(cluster_id, level=7)
    for name in names:
        cluster.ok(SetLink(record(name, cluster_id)))
    return cluster
