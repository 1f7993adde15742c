"""Each file of a data directory, cut short, empty or all zeros, is replaced or gives a message whose advice works.

Real agents write the directories. ``EXPECTED`` must have a row for each file that is found there, and so must
docs/reference/agent-lifecycle.md#data-directory.
"""

import json
import re
import shutil
import signal
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from fnmatch import fnmatch
from pathlib import Path

import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, Site, site_in
from tests.support.damage import DAMAGES
from tests.support.sizes import sized
from tests.support.waiting import eventually

from .split_servers import init

pytestmark = [pytest.mark.process, pytest.mark.timeout(sized(600, full=3600))]

PAGE = Path(__file__).parents[3] / "docs" / "reference" / "agent-lifecycle.md"
KEEPING = ("-hcl=acl { enable_token_persistence = true }", '-hcl=raft_snapshot_threshold = 40 raft_snapshot_interval = "1s"')
SERVER = ("-init-from=../secrets/cluster.json", "-bootstrap-expect=3")


class Node:
    """A machine that has something in each of its files."""

    def __init__(self, site: Site, name: str, *flags: str, roles=("agent",)) -> None:
        self.site = site
        self.flags = flags
        self.roles = roles
        self.machine = site.machine(name)
        self.data = self.machine.data
        self.id = ""
        self.contents: dict[str, bytes] = {}
        """The files that it has written, also those that are gone at times."""

    def start(self, *flags: str) -> Node:
        self.machine.processes.clear()
        self.machine.start("-log-level=info", *self.flags, *flags, roles=self.roles)
        return self

    def stop(self) -> None:
        self.machine.stop(signal.SIGUSR2)

    def fill(self) -> Node:
        api = self.machine.serves().api
        checks = [
            {"CheckID": "beat", "TTL": "1h"},
            {"CheckID": "port", "TCP": f"{self.machine.host}:{self.site.ports.http}", "Interval": "1s"},
        ]
        for path, body in (
            ("token/default", {"Token": self.site.token}),
            ("service/register", {"Name": "web", "Tags": ["own"], "EnableTagOverride": True, "Checks": checks}),
            ("check/pass/beat", None),
            ("service/maintenance/web?enable=true", None),
        ):
            eventually(lambda: api.put(f"/v1/agent/{path}", body).is_success, SOON_S, path)  # noqa: B023
        self.id = self.id or api.get("/v1/agent/self").json()["Config"]["NodeID"]
        return self

    def assert_whole(self) -> None:
        """It serves with the same ID, services, maintenance and token. Servers refuse a wrong certificate or gossip key."""
        api = self.machine.serves().api
        assert api.get("/v1/agent/self").json()["Config"]["NodeID"] == self.id
        assert set(api.get("/v1/agent/checks").json()) == {"beat", "port", "_service_maintenance:web"}
        eventually(
            lambda: {each["Name"] for each in api.get("/v1/agent/members").json() if each["Status"] == 1} >= {"two", "three"}, SOON_S
        )
        api.act_for("")
        eventually(lambda: api.put("/v1/kv/by-default-token").is_success, SOON_S, "the stored token is used")
        api.act_for(self.site.token)
        assert "Traceback" not in self.machine.output

    def note_files(self) -> None:
        self.contents |= {name: (self.data / name).read_bytes() for name in files_in(self.data)}

    def damage(self, pattern: str, how: Callable[[bytes], bytes]) -> dict[Path, bytes]:
        """Returns what the files had."""
        names = [name for name in files_in(self.data) if fnmatch(name, pattern)] or [
            name for name in self.contents if fnmatch(name, pattern)
        ]
        before = {
            self.data / name: (self.data / name).read_bytes() if (self.data / name).exists() else self.contents[name] for name in names
        }
        for file, content in before.items():
            file.write_bytes(how(content))
        return before


def files_in(directory: Path) -> list[str]:
    return sorted(str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file())


def delete_and_set_again(node: Node, message: str, file: Path) -> None:
    file.unlink()
    node.start().fill()


def delete(node: Node, message: str, file: Path) -> None:
    file.unlink()
    node.start()


def name_the_id(node: Node, message: str, file: Path) -> None:
    listed = node.site.machines[1].cli("catalog", "nodes", "-detailed")
    (node_id,) = re.findall(rf"^{node.machine.name} +(\S+)", listed, re.MULTILINE)
    node.start(f"-node-id={node_id}")


def move_away(node: Node, message: str, file: Path) -> None:
    """Removes the directories that the message names. A server has its cluster.json, and a client gets an invitation."""
    (directories,) = re.findall(r"[Mm]ove the director(?:y|ies) (.*?) (?:away|elsewhere)", message)
    for directory in directories.split(" and "):
        shutil.rmtree(directory)
    node.start(*(() if node.flags == SERVER else (f"-invite={node.site.machines[1].invite()}",)))
    if node.flags == SERVER:
        eventually(lambda: node.machine.api.get("/v1/kv/key-0?stale").is_success, SOON_S, "it has the log again")
        eventually(lambda: votes(node.machine) == [True] * 3, SOON_S, "it has replaced its former self")
        eventually(lambda: list(node.data.glob("consensus/snapshots/*.snapshot")), SOON_S)


def votes(machine: Machine) -> list[bool]:
    return [each["Voter"] for each in machine.api.get("/v1/operator/raft/configuration").json()["Servers"]]


@dataclass(frozen=True)
class Starts:
    """The node loses nothing that it cannot get again. ``says`` is in a warning with the name of the file; empty if nothing is lost."""

    says: str = ""


@dataclass(frozen=True)
class Refuses:
    """The agent exits with a line that has the name of the file and ``says``. ``way_out`` does what it says."""

    says: str
    way_out: Callable[[Node, str, Path], None]
    after_crash: bool = False


REPLACED = Starts("a damaged file was replaced")
NEW_LOG = Refuses("Move the directory", move_away)
NEW_MEMBER = Refuses("new invitation", move_away)
BACKUPS = "backups/*"
EXPECTED = {
    "node-id": Refuses("-node-id", name_the_id),
    "acl-tokens.json": Refuses("set-agent-token", delete_and_set_again),
    "admin.env": Starts("management token file is empty or incomplete"),
    "roles.json": Starts("failed to read the node's process list"),
    "lock-history.json": Starts("failed to read the lock history"),
    "deny-by-default": Starts(),
    "*.identity": Starts(),
    "*.generation": Starts("failed to read the generation"),
    "*.lock": Starts(),
    "*.turn": Starts(),
    "*.mdb-lock": Starts(),
    "consensus/lock": Starts(),
    "gossip/*.keyring": REPLACED,
    "gossip/*.peers": Starts("failed to read known peers"),
    "local/registrations.mdb": Refuses("Delete it", delete_and_set_again),
    "local/ttl/*": Starts("failed to restore the stored status of a check"),
    "local/results/*": Starts("failed to restore the stored status of a check"),
    "local/tags.json": Starts("failed to restore overridden tags"),
    "consensus/bootstrap-promise": Refuses("delete the file", delete),
    "consensus/snapshots/*": NEW_LOG,
    "consensus/log.mdb": NEW_LOG,
    "consensus/journal": Refuses(NEW_LOG.says, move_away, after_crash=True),
    "admission/node.pem": REPLACED,
    "admission/authority.pem": REPLACED,
    "admission/authority-key.pem": REPLACED,
    "admission/secrets.json": REPLACED,
    "admission/node.json": NEW_MEMBER,
    "admission/node-key.pem": NEW_MEMBER,
    BACKUPS: Starts(),
}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Node]]:
    """A server, a client, and a client in four processes. All are stopped, and two other servers run."""
    with site_in(tmp_path_factory.mktemp("folders"), *KEEPING) as site:
        servers = [Node(site, name, *SERVER) for name in ("one", "two", "three")]
        init(site, *(each.machine for each in servers))
        for each in servers:
            each.start()
        two = servers[1].machine.serves()
        found = {
            "server": servers[0],
            "client": Node(site, "client").start(f"-invite={two.invite()}"),
            "roles": Node(site, "roles", roles=("gossip", "local", "dns", "gateway")).start(f"-invite={two.invite()}"),
        }
        for number in range(40):
            assert two.api.put(f"/v1/kv/key-{number}").is_success
        for node in found.values():
            node.fill()
        for node in found.values():
            eventually(lambda: node.machine.api.get("/v1/agent/checks").json()["port"]["Status"] == "passing", SOON_S)  # noqa: B023
            eventually((node.data / "local" / "tags.json").exists, SOON_S)
        eventually(lambda: list(servers[0].data.glob("consensus/snapshots/*.snapshot")), SOON_S)
        eventually(lambda: list(servers[0].data.glob(f"{BACKUPS}.snap.age")), SOON_S)
        shutil.copy(site.directory / "secrets" / "admin.env", servers[0].data)  # as -init writes it
        for node in found.values():
            node.stop()
            node.note_files()
        yield found


def rows_of(node: Node, kind: type) -> dict:
    return {each: row for each, row in EXPECTED.items() if isinstance(row, kind) and any(fnmatch(name, each) for name in node.contents)}


def test_each_file_has_a_row_here_and_in_the_reference(nodes: dict[str, Node]) -> None:
    written = {name for each in nodes["server"].site.machines for name in files_in(each.data) if not name.endswith((".new", ".partial"))}
    assert [name for name in written if not any(fnmatch(name, each) for each in EXPECTED)] == []
    assert [each for each in EXPECTED if not any(fnmatch(name, each) for name in written)] == []
    assert [each for each in EXPECTED if f"`{each}`" not in PAGE.read_text()] == []


@pytest.mark.parametrize("how", DAMAGES)
@pytest.mark.parametrize("kind", ["server", "client", "roles"])
def test_what_has_another_source_is_replaced(nodes: dict[str, Node], kind: str, how: str) -> None:
    node = nodes[kind]
    rows = rows_of(node, Starts)
    for group in sized([list(rows)], full=[list(rows), *([each] for each in rows)]):
        corrupt = {file: rows[each].says for each in group for file in node.damage(each, DAMAGES[how])}
        try:
            node.start().assert_whole()
            lines = node.machine.output.splitlines()
            assert [file for file, says in corrupt.items() if says and not any(says in each and str(file) in each for each in lines)] == []
            node.fill().stop()
        finally:
            node.machine.kill()
        for name, content in node.contents.items():
            if name == "admin.env" or fnmatch(name, BACKUPS):  # no agent replaces these
                (node.data / name).write_bytes(content)


@pytest.mark.parametrize("kind", sized(["server", "client"], full=["server", "client", "roles"]))
def test_what_has_none_is_named_with_advice_that_works(nodes: dict[str, Node], kind: str) -> None:
    node, followed = nodes[kind], []
    for pattern, row in rows_of(node, Refuses).items():
        if row.after_crash:
            node.start().fill().machine.kill()
        for how in DAMAGES.values():
            before = node.damage(pattern, how)
            message = refusal(node.start().machine)
            assert any(str(file) in message for file in before), message
            assert row.says in message
            if how is DAMAGES["zeros"] and sized(row.way_out is not move_away or row.says not in followed, full=True):
                followed.append(row.says)
                row.way_out(node, message, next(iter(before)))
                node.assert_whole()
                node.stop()
            else:
                for file, content in before.items():
                    file.write_bytes(content)


def refusal(machine: Machine) -> str:
    """The last line of the first process that ends. It must end by itself, and not by a signal."""
    ended = eventually(lambda: next((each for each in machine.processes if not each.is_running), None), SOON_S, "the agent refuses")
    code = ended.wait()
    machine.kill()
    assert code == 1, machine.output
    assert "Traceback" not in machine.output
    return (ended.errors or ended.lines)[-1]


@pytest.mark.parametrize("how", DAMAGES)
def test_a_corrupt_backup_is_refused(nodes: dict[str, Node], tmp_path: Path, how: str) -> None:
    site = nodes["server"].site
    copy = tmp_path / "copy.snap"
    copy.write_bytes(DAMAGES[how](max(site.machines[1].data.glob(f"{BACKUPS}.snap.age")).read_bytes()))
    done = site.machines[1].run("snapshot", "restore", f"-key-file={site.directory}/secrets/backup.key", str(copy))
    assert done.returncode == 1
    assert re.search("damaged or truncated|is empty|is (no|not a) snapshot", done.stderr)
    assert site.machines[1].api.get("/v1/kv/key-0").is_success


def test_an_open_cluster_has_no_second_source_for_its_keyring(tmp_path: Path) -> None:
    key = "cg8StVXbQJ0gPvMd9o7yrg=="
    with site_in(tmp_path) as site:
        node = Node(site, "open", "-server", "-bootstrap").start(f"-encrypt={key}")
        node.machine.serves()
        node.stop()
        for pattern in ("gossip/wan.keyring", "gossip/lan.keyring"):
            for how in DAMAGES.values():
                ((file, content),) = node.damage(pattern, how).items()
                assert re.search(rf"cannot read the keyring {file}.*delete it, and start with -encrypt", refusal(node.start().machine))
                file.write_bytes(content)
        file.unlink()
        node.start(f"-encrypt={key}").machine.serves()
        assert json.loads(file.read_text()) == [key]
