"""What each command of a sequence does, as the guides say. A command that makes no sense in the present state does nothing, so every part
of a sequence is a sequence too.

The servers are ``s1`` to ``s3``, and the clients ``c1`` to ``c3``. A machine that replaces another one gets its name and, unless
all servers have ``moved``, its address.
"""

import itertools
import json
import os
import re
import time
from collections import defaultdict

import pytest

from rostra.catalog.backup.lost_cluster import NOTE_SUFFIX
from rostra.common.admission.cluster_file import read_cluster_file
from rostra.common.admission.invitation import read_invitation
from rostra.common.backup.schedule import prefix_and_time
from rostra.common.model.access import digest
from rostra.errors import RostraError

from . import faults, product
from .outcasts import Outcast
from .replicas import Replica
from .rules import (
    BUG,
    COMMAND,
    ENDS,
    FENCES,
    FOLLOWS,
    GAINS,
    GRANTS,
    KNOWS_PAST,
    NOTICES,
    RECOVERS,
    REPAIRS,
    RETURNS,
    Broken,
    essentials,
    gain_of,
    not_above,
    not_back,
    not_following,
    not_recovered,
    require,
    wrong_policies,
    wrong_refusal,
)
from .site import Machine

SERVERS = ("s1", "s2", "s3")
CLIENTS = ("c1", "c2", "c3")
ADDRESSES = {name: f"10.0.0.{number}" for number, name in enumerate((*SERVERS, *CLIENTS), 1)}
EDGE_INVITE = "edge.invite"
PATIENCE_S = 120.0
LESS_THAN_TWO_WAITS_S = 100
"""A rotation waits only once for a client that does not follow."""
BACKUP_INTERVAL_S = 3600
NOTICED_AFTER_S = 7
"""Each server has then scanned the backup destination, and notified the others."""
STEP_S = 0.25
MAX_BRIDGES = 6
"""The guide promises that a node follows so many changes of the CA that it has missed."""
IN_A_HURRY = "&"
"""Ends a command after which the next one comes at once, before the nodes have followed."""


class Years:
    """The operator. ``machines`` has the honest ones, by name."""

    def __init__(self, site):
        self.site = site
        self.machines = {}
        self.outcasts = []
        self.replicas = []
        self.server_flags = []
        self.secrets = site.directory / "secrets"
        self.destination = site.directory / "backups"
        self.key_file = self.secrets / "backup.key"
        self._addresses = dict(ADDRESSES)
        self._holders = []
        """The key of a lock, as each of its holders has seen it."""
        self._files = {}
        """What the operator's tools copy to the machines: ``cluster.json`` or ``server.invite``, and ``invite``."""
        self._invitations_on = defaultdict(set)
        """The secrets of the invitations that were ever on a machine."""
        self._backups_deleted_s = 0
        self._saved = []
        """The files of ``save``."""
        self._saved_key = b""
        """A key that a total loss must not lose."""
        self._policies = []
        """The names of the policies that the operator has created and not deleted."""
        self._numbers = itertools.count()
        self._given = {}
        """The name of a policy or None, by machine and by the text of an invitation."""

    def do(self, command):
        """Raises ``Broken``."""
        self.site.say(f"===== {command}")
        verb, *arguments = command.removesuffix(IN_A_HURRY).split()
        getattr(self, verb.replace("-", "_"))(*arguments)
        self.check_policies()
        self.check_backups()
        if not command.endswith(IN_A_HURRY):
            before = self.site.clock.time()
            self.settle()
            if self.site.clock.time() > before:
                self.check_backups()

    def finish(self):
        """Everything is switched on and connected again."""
        self.site.say("===== the end")
        for name in self.machines:
            self.on(name)
        for replica in self.replicas:
            replica.is_cut_off = False
        self.settle()
        self.check_outcasts()
        self._wait_for_backup()

    # The commands

    def begin(self, servers):
        self.destination.mkdir()
        self.site.rostra("init", "-servers", ",".join(self._addresses[each] for each in SERVERS), self.secrets)
        self._hand_out("cluster.json", "invite")
        for name in SERVERS[: int(servers)]:
            self._install(name, expect=servers)
        self._install("c1")
        self.settle(needs_leader=True)

    def invite(self, kind):
        """From now on, the machines of this kind have an invitation that expires after a year. ``policy``: clients, with a new one."""
        if self._choose_desk():
            policy = self._new_policy() if kind == "policy" else None
            text = self._rostra("invite", "-ttl", "8760h", *{"client": [], "server": ["-server"], "policy": ["-policy", policy]}[kind])
            self._given[text] = policy
            self._files["server.invite" if kind == "server" else "invite"] = text
            self._hand_out()

    def grant(self, name):
        """Gives the client a new policy, or takes away the one that it has."""
        if name in self.machines and self._choose_desk():
            policy = self._given[self.machines[name]] = None if self._given[self.machines[name]] else self._new_policy()
            self._rostra("node", "grant", name, *(["-policy", policy] if policy else ["-no-policy"]))

    def delete_policy(self):
        """Deletes the newest policy. No backup follows that by itself, so the operator saves one."""
        if self._policies and self._choose_desk():
            self._rostra("acl", "policy", "delete", "-name", self._policies.pop())
            self.save()

    def revoke(self):
        """Revokes all invitations."""
        if self._choose_desk():
            for each in json.loads(self._rostra("invite", "list", "-format=json")):
                self._rostra("invite", "revoke", each["ID"])

    def export(self):
        if self._choose_desk():
            self._rostra("secrets", "export", self.secrets)
            self._hand_out("cluster.json", "invite")

    def admit(self, name):
        if name not in self.machines and self._choose_desk() and (name in CLIENTS or self._is_whole()):
            self._renew_files(name)
            self._wait_until_admitted(self._install(name))

    def remove(self, name):
        """The machine goes on running for a moment. Invitations on a client are revoked with it."""
        if name not in self.machines or not self._can_do_without(name):
            return
        outcast = self._cast_out(name)
        self._rostra("node", "remove", "-revoke-invitation", name, changes_secret=True)
        for secret in outcast.invitations:
            if (token := self._leader.state.access.tokens.find(digest(secret))) is not None:
                self._rostra("invite", "revoke", token.accessor_id)
        self._switch_off(outcast)
        require(KNOWS_PAST, name in CLIENTS and wrong_refusal(outcast.machine, is_new_cluster=False))

    def steal(self, name):
        """A thief has the server, and keeps trying to return while the operator follows the guide."""
        if name not in self.machines or not self._can_do_without(name) or not self._may_change_authority():
            return
        outcast = self._cast_out(name)
        outcast.read_log(self._leader.state)
        trying = self.site.clock.create_task(outcast.keep_trying(self.site.desk, self.machines))
        self.site.sleep(STEP_S)
        self._rotate_all("-stolen", name)
        trying.cancel()
        self._switch_off(outcast)

    def rotate(self, secret):
        if not self._choose_desk() or (secret in ("authority", "all") and not self._may_change_authority()):
            return
        if secret == "all":
            if self._is_whole():
                self._rotate_all()
        elif secret == "token":
            self._rostra("rotate", "token", "-file", self.secrets / "admin.env")
        else:
            self._rostra("rotate", secret, *([self.key_file] if secret == "backup-key" else []), changes_secret=True)

    def hinder(self, name, fault, secret):
        """Rule 9: rotates a secret while a client cannot take it."""
        if name not in self.machines or not _is_present(self.machines[name]) or not self._is_whole() or not self._may_change_authority():
            return
        with pytest.MonkeyPatch.context() as patch:
            faults.HINDRANCES[fault](patch, self.machines[name])
            began_at = time.monotonic()
            self.rotate(secret)
            took_s = time.monotonic() - began_at
            require(ENDS, f"it takes {took_s:.0f} s" if took_s > LESS_THAN_TWO_WAITS_S else "")
            said = self._rostra("rotate", "status")
            require(ENDS, "" if re.search(rf"treated as offline.*\b{name}\b", said) else f"{name} is not named: {said}")

    def save(self):
        """Writes a key, and saves a backup manually into the destination."""
        if self._choose_desk():
            file = self.destination / f"by-hand-{len(self._saved)}.snap.age"
            self._rostra("kv", "put", file.name, "saved")
            self._rostra("snapshot", "save", file)
            os.utime(file, (time.time(), time.time()))
            self._saved.append(file)
            self._saved_key = file.name.encode()

    def restore(self, which):
        """Restores the ``newest`` backup of the destination, or the ``first`` one that was saved manually. Members and secrets stay."""
        if not self._choose_desk() or (which == "first" and not self._saved):
            return
        self.settle()
        if which == "newest":
            self._wait_for_backup()
        self.check_fencing()
        before = self._essentials()
        self._rostra("snapshot", "restore", "-key-file", self.key_file, self.destination if which == "newest" else self._saved[0])
        if changed := not_recovered(before, self._essentials()):
            raise Broken(COMMAND, f"a restore has changed {changed}")
        self._saved_key = self._saved_key if which == "newest" else b""
        self.check_fencing()
        self.check_outcasts()

    def off(self, name):
        if name in self.machines:
            self.machines[name].stop()
            self.site.sleep(0.01)

    def cut(self, name):
        if name in self.machines:
            self.machines[name].is_cut_off = True
            self.site.tick()

    def on(self, name):
        """Ends ``off`` and ``cut``."""
        if (machine := self.machines.get(name)) is not None:
            machine.is_cut_off = False
            if machine.agent is None and machine.exit is None:
                machine.start()
            self.site.tick()

    def wait(self, hours):
        """Certificates last 72 hours."""
        self.site.clock.date_ahead_s += int(hours) * 3600

    def lose_disk(self, name):
        """The machine starts again with the present files. A server that is cut off is connected only after its start."""
        if name not in self.machines or (name in SERVERS and len(self._servers) < 3) or not self._can_do_without(name):
            return
        self._renew_files(name)
        was_cut_off = self.machines[name].is_cut_off
        self.machines[name].lose_disk()
        machine = self._install(name, is_cut_off=was_cut_off)
        if was_cut_off:
            self.site.sleep(5)
            self.on(name)
        self._wait_until_admitted(machine)

    def damage(self, name, path, how):
        """Rule 10: the machine starts with a corrupt file. If it must exit, the operator has a copy of the file."""
        if name not in self.machines or not self._choose_desk() or not (file := self.machines[name].data / path).exists():
            return
        machine = self.machines[name]
        self.off(name)
        copy = file.read_bytes()
        faults.damage(file, how)
        self.on(name)
        if path in faults.UNIQUE_FILES:
            self.site.sleep(1)
            is_named = isinstance(machine.exit, RostraError) and str(file) in str(machine.exit) and "invitation" in str(machine.exit)
            require(REPAIRS, "" if is_named else f"{name} exits with {machine.exit!r}")
            file.write_bytes(copy)
            machine.start()
        self._wait_until_admitted(machine)
        require(REPAIRS, f"{path} is still damaged" if file.read_bytes() == faults.DAMAGES[how](copy) else "")

    def lose_backup(self, how):
        """Rule 8: the newest backup of each server is ``cut`` or ``deleted``. A deleted one is replaced only once in an interval."""
        if not self._is_whole() or (how == "deleted" and time.time() < self._backups_deleted_s + BACKUP_INTERVAL_S + NOTICED_AFTER_S):
            return
        self._wait_for_backup()
        lost = [self._newest_backup_of(each) for each in self._servers]
        for _, file in lost:
            if how == "cut":
                faults.damage(file, how)
            else:
                file.unlink()
                self._backups_deleted_s = time.time()
        if how == "cut":
            require(NOTICES, self._passed_over(lost))
        self.site.sleep(NOTICED_AFTER_S)
        self._wait_for_backup()
        for server, (time_s, file) in zip(self._servers, lost, strict=True):
            require(NOTICES, "" if self._newest_backup_of(server)[0] >= time_s else f"backups passes, but nothing replaces {file.name}")

    def _newest_backup_of(self, server):
        """The time and the file."""
        files = self.destination.glob(f"dc1-{self.site.logs[-1].cluster_id[:8]}-{server.name}-*.age")
        return max(((prefix_and_time(each.name)[1], each) for each in files), default=(0, None))

    def _passed_over(self, unreadable):
        """The recipe must stop and name one of these backups, unless one that was saved manually is as new."""
        try:
            taken = self.destination / product.read_backup(self.destination, self.key_file)[0]
        except RostraError as error:
            return "" if any(file.name in str(error) for _, file in unreadable) else f"the file is not named: {error}"
        return "" if taken in self._saved and taken.stat().st_mtime >= max(unreadable)[0] else f"the older {taken.name} is taken"

    def scale(self, count):
        """Starts replicas, also in place of those that have exited, or kills the newest."""
        if not self._choose_desk():
            return
        self.settle()
        if not self._admits_replicas():
            (self.secrets / EDGE_INVITE).write_text(self._rostra("invite", "-edge", "-ttl", "never"))
        self.replicas = [each for each in self.replicas if each.exit is None]
        while len(self.replicas) > int(count):
            self.replicas.pop().stop()
        while len(self.replicas) < int(count):
            self.replicas.append(Replica(self.site, [self._addresses[each] for each in SERVERS], self.secrets / EDGE_INVITE))
            self.replicas[-1].start()
        self.settle()

    def cut_replica(self):
        """Cuts the oldest replica off until the end."""
        for replica in self.replicas[:1]:
            replica.is_cut_off = True

    def remove_replica(self):
        """Removes the newest replica while it runs."""
        for replica in self._admitted_replicas()[-1:] if self._choose_desk() else ():
            replica.may_exit = True
            said = self._rostra("node", "remove", replica.name)
            require(COMMAND, said if "gossip" in said else "")

    def init_again(self):
        """By mistake, a spare server is ordered to start a cluster. It must exit."""
        spare = Machine(self.site, "spare", "10.0.0.99")
        spare.arguments = [*self._common_arguments(spare), "-server", "-init"]
        if self._choose_desk():
            spare.start()
            self._wait_until(COMMAND, lambda: "" if "a cluster already exists" in str(spare.exit) else "-init begins a second cluster")

    def lose_all(self, way):
        """Loses all servers as soon as ``backups`` passes. One starts from the destination, and the others ``rejoin`` or are ``removed``.
        If they have ``moved``, they rejoin at new addresses. Or all begin ``anew`` with a present ``cluster.json``, and the operator
        restores the backup."""
        if way == "anew" and self._is_whole():
            self.export()
        elif way == "anew" or not self._choose_desk():
            return
        self._wait_for_backup()
        self.check_fencing()  # a holder that the backup lacks
        before, (first, *rest) = self._essentials(), [each.name for each in self._servers]
        newest, is_file_valid = product.read_backup(self.destination, self.key_file)[0], self._is_valid_for(first)
        for replica in self.replicas:  # no backup follows them
            replica.may_exit = True
        for each in self._servers:
            each.lose_disk()
            del self.machines[each.name]
        if way == "moved":
            self._move_servers()
        if way == "anew":
            self._begin_anew([first, *rest], newest)
        else:
            self._install(first, begin=("-server", "-init-from", str(self.destination), "-backup-key-file", str(self.key_file)))
            self._wait_until(RECOVERS, lambda: "" if self._leader else "the first server does not serve")
        self._check_recovery(before)
        self._choose_desk()
        self.check_fencing()
        if way == "moved":
            self._hand_out_addresses()
        elif way == "rejoin" and rest and not is_file_valid:
            self.export()
        for name in rest:
            if way in ("rejoin", "moved"):
                self._install(name)
            elif way == "removed":
                self._rostra("node", "remove", name)
        self._wait_until_admitted(*self._servers)
        self.check_outcasts()

    def _move_servers(self):
        """Chooses new addresses. Replicas have the old ones as flags, so they end."""
        network = next(self.site.numbers)
        self._addresses |= {name: f"10.2.{network}.{number}" for number, name in enumerate(SERVERS, 1)}
        while self.replicas:
            self.replicas.pop().stop()

    def _hand_out_addresses(self):
        """An export must drop the lost addresses by itself. Each client gets ``-retry-join`` with a new one."""
        addresses = [self._addresses[each] for each in SERVERS]
        for flags in ((), ("-servers", ",".join(addresses))):
            self._rostra("secrets", "export", *flags, self.secrets)
            named = {each.partition(":")[0] for each in read_cluster_file((self.secrets / "cluster.json").read_bytes()).servers}
            require(RECOVERS, "" if named and named <= {*addresses} else f"cluster.json names {sorted(named)}")
        self._hand_out("cluster.json", "invite")
        for client in (each for each in self.machines.values() if each.name in CLIENTS):
            client.arguments += [f"-retry-join={each}" for each in addresses]
            if client.agent is not None:
                self.off(client.name)
                client.start()

    def _begin_anew(self, servers, newest):
        """The new cluster saves its own backup first. A restore from the destination may then ask for a file, but must not take
        that one."""
        clients = [each for each in self.machines.values() if _is_present(each)]
        for client in clients:
            client.last_response = ""
        for name in servers:
            self._install(name, expect=str(len(servers)))
        self._wait_until_admitted(*self._servers)
        self.site.sleep(2)
        note = self.destination / f"dc1-{self.site.logs[-1].cluster_id[:8]}-{NOTE_SUFFIX}"
        self._wait_until(KNOWS_PAST, lambda: "" if note.exists() else "the place has no note")
        for client in clients:
            require(KNOWS_PAST, wrong_refusal(client, is_new_cluster=True))
        self._choose_desk()
        try:
            self._rostra("snapshot", "restore", "-key-file", self.key_file, self.destination)
        except Broken as refusal:
            require(RECOVERS, "" if newest in str(refusal) else f"{newest} is not offered: {refusal}")
            self._rostra("snapshot", "restore", "-key-file", self.key_file, self.destination / newest)
        self._wait_until(KNOWS_PAST, lambda: "the note stays after the restore" if note.exists() else "")

    def _check_recovery(self, before):
        """The new servers have their own records, and the first one has made a management token."""
        after, own_token = self._essentials(), self._servers[0].data / "admin.env"
        after["the servers"] = before["the servers"]
        after["the management tokens"] -= {_token_in(own_token)} if own_token.exists() else set()
        require(RECOVERS, not_recovered(before, after))
        if self._saved_key and self._leader.state.keys.get(self._saved_key) is None:
            raise Broken(RECOVERS, "a key of the last backup by hand is lost")

    # The rules

    def settle(self, *, needs_leader=False):
        """Rules 1 and 5. Nothing can return while most voters are away."""

        def missing():
            if (leader := self._leader) is None:
                return "there is no leader" if needs_leader or self._has_quorum() else ""
            secrets = leader.state.access.cluster_secrets
            if lacking := next(filter(None, (not_back(each, leader) for each in self.machines.values() if _is_present(each))), ""):
                return lacking
            is_changing = secrets.next_gossip_key or secrets.trusts_former
            return "a change of secrets does not finish" if is_changing and all(map(_is_present, self._servers)) else ""

        self._wait_until(RETURNS, missing)
        self._wait_until(
            FOLLOWS, lambda: self._leader and next(filter(None, (not_following(each, self._leader) for each in self.replicas)), "")
        )

    def check_outcasts(self):
        """Rule 2."""
        for outcast in self.outcasts if self._choose_desk() else ():
            self.site.wait_for(outcast.try_all(self.site.desk, self.machines))
            require(GAINS, gain_of(outcast, self._leader.state))

    def check_backups(self):
        """Rule 3, without the loss: it opens the file that the recipe would take. Returns the status unless it passes."""
        if not self._choose_desk(waits=False):
            return "there is no leader"
        before = self._essentials()
        status = next(each for each in json.loads(self._rostra("status", "-format=json"))["verdicts"] if each["subject"] == "backups")
        if status["state"] != "passing" or self._leader is None or before != self._essentials():
            return f"backups is {status['state']}: {status['text']}"
        try:
            name, secrets, tokens = product.read_backup(self.destination, self.key_file)
        except RostraError as error:
            raise Broken(RECOVERS, f"backups passes, but {error}") from None
        if changed := not_recovered(before, essentials(secrets, tokens)):
            raise Broken(RECOVERS, f"backups passes, but {name} differs in {changed}")
        return ""

    def check_policies(self):
        """Rule 4."""
        for name, machine in self.machines.items() if self._leader else ():
            require(GRANTS, wrong_policies(name, {self._given[machine]} & set(self._policies), self._leader.state.access))

    def check_fencing(self):
        """Rule 6, with a new holder."""
        self._wait_until(RETURNS, lambda: "" if self._leader and self._leader.state.nodes.get(self._leader.machine.name) else "no leader")
        held = self.site.wait_for(product.hold_lock(self._leader, b"lock", _token_in(self.secrets / "admin.env")))
        require(FENCES, not_above(held, self._holders, ("modify_index", "lock_index")))
        self._holders.append(held)

    # The operator's routine

    def _new_policy(self):
        self._policies.append(name := f"web-{next(self._numbers)}")
        self._rostra("acl", "policy", "create", "-name", name, "-rules", f'service "{name}" {{ policy = "write" }}')
        return name

    @property
    def _servers(self):
        return [self.machines[name] for name in SERVERS if name in self.machines]

    @property
    def _leader(self):
        """The agent of the leader, if its catalog serves."""
        leader = self.site.logs[-1].leader if self.site.logs else None
        agent = leader and leader.machine.agent
        return agent if agent and agent.catalog.ready and agent.state.access.cluster_secrets is not None else None

    def _has_quorum(self):
        voters = [each.store_id for each in self.site.logs[-1].members.values() if each.voter]
        return 2 * sum(_is_present(each) and each.store.id in voters for each in self._servers) > len(voters)

    def _essentials(self):
        access = self._leader.state.access
        return essentials(access.cluster_secrets, access.tokens)

    def _choose_desk(self, *, avoids="", waits=True):
        """Chooses the server at which commands run: the last one, so that it is mostly no leader. Returns whether there is one."""

        def usable():
            agents = (each.agent for each in self._servers if each.name != avoids and _is_present(each) and self._leader)
            return [each for each in agents if each and each.is_started and each.raft.has_leader and each.catalog.ready]

        if waits and not usable():
            self.settle()
        self.site.desk = next(reversed(usable()), None)
        return self.site.desk is not None

    def _is_whole(self, *, but=""):
        """Whether all servers are present. Then it waits until they have settled, and until autopilot has removed lost ones."""
        if not all(_is_present(each) for each in self._servers if each.name != but) or not self._choose_desk(avoids=but):
            return False
        self.settle()
        stores, log = {each.store.id for each in self._servers}, self.site.logs[-1]
        self._wait_until(RETURNS, lambda: "" if log.members.keys() == stores else "Raft keeps a server that has lost its disk")
        return True

    def _can_do_without(self, name):
        return self._choose_desk() if name in CLIENTS else self._is_whole(but=name)

    def _may_change_authority(self):
        """``rotate all`` may need two changes."""
        return len(self._leader.state.access.cluster_secrets.former_authorities) + 2 <= MAX_BRIDGES

    def _rostra(self, *arguments, changes_secret=False):
        """A change of a secret waits for a server that is away. The operator then presses Ctrl-C."""
        gives_up = changes_secret and not all(map(_is_present, self._servers))
        try:
            return self.site.rostra(*arguments, token=_token_in(self.secrets / "admin.env"), patience_s=2 if gives_up else PATIENCE_S)
        except (RostraError, TimeoutError) as error:
            self._check_processes()
            if gives_up and isinstance(error, TimeoutError):
                return ""
            raise Broken(COMMAND, f"rostra {' '.join(map(str, arguments))}: {error}") from None

    def _rotate_all(self, *flags):
        """Keeps only the oldest replica."""
        replicas = self._admitted_replicas()
        for replica in replicas[1:]:
            replica.may_exit = True
        kept = [*self.machines, *(each.name for each in replicas[:1])]
        self._rostra("rotate", "all", *flags, "-keep", ",".join(kept), "-yes", self.secrets)
        self._hand_out("cluster.json", "invite")
        require(COMMAND, f"rotate all leaves no valid {EDGE_INVITE}" if replicas and not self._admits_replicas() else "")

    def _admitted_replicas(self):
        return [each for each in self.replicas if self._leader.state.access.member(each.name)]

    def _admits_replicas(self):
        file = self.secrets / EDGE_INVITE
        return file.exists() and self._leader.state.access.tokens.find(digest(read_invitation(file.read_text()).secret)) is not None

    def _cast_out(self, name):
        machine = self.machines.pop(name)
        self.outcasts.append(Outcast(machine, sorted(self._invitations_on[machine])))
        return self.outcasts[-1]

    def _switch_off(self, outcast):
        """Before that, its agent has had the time for a report."""
        self.site.sleep(1)
        outcast.machine.stop()
        outcast.read_disk()
        self.check_outcasts()

    def _hand_out(self, *exported):
        """Copies the present files to all machines, also to those that are off, as a tool for configuration does."""
        if exported:
            self._files = {name: (self.secrets / name).read_text() for name in exported}
        for machine in self.machines.values():
            for name, text in self._files.items():
                if (name == "invite") == (machine.name in CLIENTS):
                    (machine.directory / name).write_text(text)
                    self._invitations_on[machine].add(_invitation_in(name, text))

    def _file_for(self, name):
        return "invite" if name in CLIENTS else "server.invite" if "server.invite" in self._files else "cluster.json"

    def _is_valid_for(self, name):
        file = self._file_for(name)
        return self._leader.state.access.tokens.find(digest(_invitation_in(file, self._files[file]))) is not None

    def _renew_files(self, name):
        """What was revoked is replaced."""
        if not self._is_valid_for(name):
            self.export()

    def _common_arguments(self, machine):
        joins = (f"-retry-join={self._addresses[each]}" for each in SERVERS)
        return ["-node", machine.name, "-bind", machine.address, "-data-dir", str(machine.data), *joins]

    def _install(self, name, *, expect="3", begin=(), is_cut_off=False):
        """Starts a machine with an empty disk."""
        machine = self.machines[name] = Machine(self.site, name, self._addresses[name])
        machine.directory.mkdir()
        self._hand_out()
        file = machine.directory / self._file_for(name)
        self._given[machine] = self._given.get(self._files[file.name])
        entry = ("-init-from", str(file), "-bootstrap-expect", expect) if file.name == "cluster.json" else ("-invite-file", str(file))
        machine.arguments = [*self._common_arguments(machine), *(begin or entry)]
        if name in SERVERS:
            machine.arguments += ["-backup-to", str(self.destination), "-hcl", 'autopilot { server_stabilization_time = "1s" }']
            machine.arguments += self.server_flags
        machine.is_cut_off = is_cut_off
        machine.start()
        return machine

    def _wait_until_admitted(self, *machines):
        """The next command could revoke the invitation of a joining node, or take the majority."""
        self._wait_until(
            RETURNS, lambda: next(filter(None, (not_back(each, self._leader) for each in machines)), "") if self._leader else "no leader"
        )

    def _wait_for_backup(self):
        self._wait_until(RECOVERS, self.check_backups, step_s=1.0)

    def _wait_until(self, rule, contradiction, step_s=STEP_S):
        until = time.monotonic() + PATIENCE_S
        while self._check_processes() or (found := contradiction()):
            if time.monotonic() > until:
                raise Broken(rule, f"after {PATIENCE_S:.0f} s, {found}")
            self.site.sleep(step_s)

    def _check_processes(self):
        for error in (*self.site.bugs, *(each.exit for each in self.machines.values() if not isinstance(each.exit, RostraError | None))):
            raise Broken(BUG, repr(error)) from error
        for machine in self.machines.values():
            require(RETURNS, machine.exit and f"{machine.name} exits: {machine.exit}")


def _is_present(machine):
    return machine.agent is not None and not machine.is_cut_off


def _token_in(file):
    return re.search(r"CONSUL_HTTP_TOKEN=(\S+)", file.read_text())[1]


def _invitation_in(name, text):
    return read_cluster_file(text.encode()).tokens.server_invitation if name == "cluster.json" else read_invitation(text).secret
