"""A random catalog, and what each read of it must give. It shares no selecting code with the product."""

import random
from dataclasses import dataclass
from urllib.parse import quote, urlencode

from rostra.common.model.catalog import Check, HealthStatus, Node, Registration, Service
from tests.unit.catalog.helpers import op

STATUSES = (HealthStatus.PASSING, HealthStatus.WARNING, HealthStatus.CRITICAL)
"""The worst comes last."""
PERMISSIONS = {
    "management": {"node": ("",), "service": ("",), "key": ("",)},
    "narrow": {"node": ("a", "A", "b", "B"), "service": ("web", "Mail"), "key": ("app/a", "app/B")},
    "anonymous": {"node": ("b", "B", "c", "C"), "service": ("web", "db"), "key": ("app/B", "app/c")},
}
"""The prefixes that each caller may read. Each sees something, so that no two empty lists are compared."""
FILTERS = {"instances": "Service.Port != 81", "nodes": "Meta.zone != z1", "checks": "Status != passing"}


@dataclass(frozen=True)
class Ask:
    """``kind``: instances (of the service ``name``), nodes, checks, names, directory or key."""

    kind: str
    name: str = ""
    tags: tuple[str, ...] = ()
    zone: str = ""
    passing: bool = False
    filtered: bool = False
    ignores_case: bool = False
    """In the order of the response."""

    @property
    def filter(self):
        return FILTERS[self.kind] if self.filtered else ""

    @property
    def node_meta(self):
        return {"zone": self.zone} if self.zone else {}

    def url(self, **more):
        paths = {"instances": "health/service/", "nodes": "catalog/nodes", "checks": "health/state/any", "names": "catalog/services"}
        given = {"node-meta": self.zone and f"zone:{self.zone}", "filter": self.filter, "passing": self.passing and "1"}
        given |= {"recurse": self.kind == "directory" and "1", **more}
        query = urlencode([*(("tag", tag) for tag in self.tags), *(pair for pair in given.items() if pair[1])], quote_via=quote)
        return f"/v1/{paths.get(self.kind, 'kv/')}{self.name}?{query}".removesuffix("?")


def rules(who):
    return " ".join(f'{kind}_prefix "{each}" {{ policy = "read" }}' for kind, prefixes in PERMISSIONS[who].items() for each in prefixes)


def sees(who, **names):
    return all(name.startswith(PERMISSIONS[who][kind]) for kind, name in names.items())


def registration(node, zone, service, tags, port, own, disk):
    checks = (Check(node, "disk", "disk", disk), Check(node, f"of-{service.lower()}", "up", own, service_id=service))
    return Registration(Node(node, "10.0.0.1", meta={"zone": zone}), service=Service(service, service, tags=tags, port=port), checks=checks)


class Model:
    """``commit`` puts a command into the log, and returns its index."""

    def __init__(self, commit):
        self._commit = commit
        self.instances, self.keys, self.index = [], {}, 0

    def fill(self, seed, count):
        rng = random.Random(seed)
        for number in rng.sample(range(count), count):
            node, zone = f"{rng.choice(('aA', 'bB', 'cC')[number % 3])}{number}", f"z{number % 2}"
            disk = rng.choices(STATUSES, (8, 1, 1))[0]
            for service in ("web", *(each for each in ("db", "Mail", f"Only{zone}") if number < 12)):
                tags = (rng.choice(("blue", "Blue", "green")), *rng.choice(((), ("V1",), ("v1",))))
                self.register(registration(node, zone, service, tags, rng.choice((80, 81)), rng.choices(STATUSES, (4, 1, 1))[0], disk))
        self.register(registration("b-sound", "z0", "web", ("Blue", "v1"), 80, STATUSES[0], STATUSES[0]))
        self.register(registration("B-ill", "z0", "web", ("Blue", "v1"), 80, STATUSES[1], STATUSES[0]))
        for name in rng.sample(["app/a", "app/B", "app/B/deep", "app/b", "app/c", "apple"], 6):
            self.put(name, rng.randbytes(4))

    def register(self, command):
        self.instances.append(command)
        self.index = self._commit(command)

    def put(self, key, value):
        self.index = self._commit(op("set", key.encode(), value))
        self.keys[key] = value

    def change(self, ask):
        """One write that changes the response for every caller."""
        if ask.kind in ("key", "directory"):
            self.put("app/B", str(self.index).encode())
        else:
            name = f"web{self.index}" if ask.kind == "names" else "web"
            own = STATUSES[ask.kind == "checks"]
            self.register(registration(f"Bnew{self.index}", "z0", name, ("BLUE", "v1"), 80, own, STATUSES[0]))

    def rows(self, ask, who):
        """The response, never empty. Capitals come first, except in the list of nodes and with ``ignores_case``."""
        rows = getattr(self, f"_{ask.kind}")(ask, who)
        assert rows, (ask, who)
        return sorted(rows, key=lambda row: row[0].lower()) if ask.ignores_case else rows

    def _on_nodes(self, ask, who):
        found = [each for each in self.instances if sees(who, node=each.node.name) and ask.zone in ("", each.node.meta["zone"])]
        return sorted(found, key=lambda each: (each.node.name, each.service.id))

    def _instances(self, ask, who):
        rows = []
        for each in self._on_nodes(ask, who):
            service, status = each.service, max((check.status for check in each.checks), key=STATUSES.index)
            is_asked = service.name.lower() == ask.name.lower() and {*map(str.lower, ask.tags)} <= {*map(str.lower, service.tags)}
            is_left_out = (ask.passing and status != STATUSES[0]) or (ask.filtered and service.port == 81)
            if is_asked and not is_left_out and sees(who, service=service.name):
                rows.append((each.node.name, service.id, service.port, service.tags, status.name.lower()))
        return rows

    def _nodes(self, ask, who):
        rows = dict.fromkeys((each.node.name, each.node.meta["zone"]) for each in self._on_nodes(ask, who))
        return sorted((row for row in rows if not (ask.filtered and row[1] == "z1")), key=lambda row: row[0].lower())

    def _checks(self, ask, who):
        rows = {
            (check.node, check.check_id, check.status.name.lower())
            for each in self._on_nodes(ask, who)
            for check in each.checks
            if not check.service_id or sees(who, service=each.service.name)
        }
        return sorted(row for row in rows if not (ask.filtered and row[2] == "passing"))

    def _names(self, ask, who):
        """Without a condition on nodes, the right to the service is enough."""
        tags = {}
        for each in self._on_nodes(ask, who) if ask.zone else self.instances:
            if sees(who, service=each.service.name):
                tags.setdefault(each.service.name, set()).update(each.service.tags)
        return [(name, tuple(sorted(tags[name]))) for name in sorted(tags)]

    def _directory(self, ask, who):
        return sorted(pair for pair in self.keys.items() if pair[0].startswith(ask.name) and sees(who, key=pair[0]))

    def _key(self, ask, who):
        return [pair for pair in self._directory(ask, who) if pair[0] == ask.name]
