"""The rules. Each function returns what contradicts its rule, or an empty text."""

import time
from datetime import UTC, datetime

from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.model.access import MANAGEMENT_POLICY, digest
from rostra.common.model.admission import CLUSTER_RECREATED
from rostra.common.model.catalog import SERF_HEALTH, HealthStatus
from rostra.common.model.members import MemberStatus

RETURNS = "an honest node does not return"
GAINS = "a removed machine gains something"
RECOVERS = "the recipe for a total loss does not bring this cluster back"
GRANTS = "a client has other policies than the operator gave it"
FOLLOWS = "a replica does not follow its record"
FENCES = "a fencing token does not grow"
KNOWS_PAST = "an empty cluster is not told from the lost one"
NOTICES = "the loss of a backup is not noticed"
ENDS = "a client holds up a rotation"
REPAIRS = "a damaged file is neither replaced nor named"
COMMAND = "a command of the guides fails"
BUG = "the product raises an unexpected error"


class Broken(AssertionError):
    """A ``rule`` does not hold."""

    def __init__(self, rule, details):
        super().__init__(f"{rule}: {details}")
        self.rule = rule


def require(rule, contradiction):
    if contradiction:
        raise Broken(rule, contradiction)


def is_management(token):
    return any(link.id == MANAGEMENT_POLICY for link in token.policies)


def not_back(machine, leader):
    """Rule 1: every honest node that runs and is connected returns without a visit."""
    agent, name, state = machine.agent, machine.name, leader.state
    if agent is None or not agent.is_started:
        return f"{name} is not admitted"
    secrets, record, health = state.access.cluster_secrets, state.access.member(name), state.checks.get((name, SERF_HEALTH.lower()))
    if secrets is None or record is None or record.secret_id != agent.token:
        return f"{name} is no member"
    if record.membership is None or record.membership.epoch != secrets.epoch or agent.gossip.keys != secrets.gossip_keys:
        return f"{name} lacks the present gossip keys, or has not confirmed them"
    if agent.material.authorities.decode() != "".join(secrets.trusted) or not machine.connects_to(leader.machine):
        return f"{name} and the leader do not trust each other by the present CA"
    if agent.material.lifetimes[0].is_due(datetime.fromtimestamp(time.time(), UTC)):
        return f"{name} has not renewed its certificate"
    if getattr(agent.gossip.members.get(leader.machine.name), "status", None) is not MemberStatus.ALIVE:
        return f"{name} does not see the leader in gossip"
    if health is None or health.status is not HealthStatus.PASSING or state.nodes.get(name).id != agent.identity.id:
        return f"{name} is not passing in the catalog"
    if agent.raft is not None:
        if agent.raft not in leader.raft.store.log.followers or not agent.raft.store.log.members[agent.raft.store.id].voter:
            return f"{name} does not vote"
        if AdmissionDirectory(machine.data).authority_key.read_text() != secrets.authority_key or not agent.catalog.ready:
            return f"{name} cannot serve"
    return ""


def gain_of(outcast, state):
    """Rule 2: a removed machine gains nothing from all that it ever had."""
    name, access = outcast.machine.name, state.access
    if members := [each for each, token in outcast.identities.items() if access.tokens.find(digest(token))]:
        return f"{name} is a member as {members[0]}"
    if (access.cluster_secrets.next_gossip_key or access.cluster_secrets.gossip_keys[0]) in outcast.gossip_keys:
        return f"{name} has the newest gossip key"
    if outcast.is_stolen and access.cluster_secrets.authority_key in outcast.authority_keys:
        return f"{name} has the key of the present CA"
    if any(access.tokens.find(digest(each)) for each in outcast.management_tokens):
        return f"{name} has a valid management token"
    return ""


def essentials(secrets, tokens):
    """What rule 3 is about. Tokens that expire are left to rule 2. A replica is admitted again at its next start."""
    lasting = [each for each in tokens if not each.expiration_time_ns and not each.is_edge]
    return {
        "the CA": (secrets.authority, secrets.authority_key),
        "the gossip keys": secrets.gossip_keys,
        "the backup key": secrets.seal_to,
        "the servers": {each.secret_id for each in lasting if each.membership is not None and each.membership.is_server},
        "the clients": {each.secret_id for each in lasting if each.membership is not None and not each.membership.is_server},
        "the management tokens": {each.secret_id for each in lasting if is_management(each)},
        "the lasting invitations": {each.secret_id for each in lasting if each.invitation is not None},
    }


def not_recovered(present, recovered):
    """Rule 3: whenever ``backups`` passes, the recipe for a total loss brings back the present members and secrets. The arguments are
    results of ``essentials``."""
    return ", ".join(what for what in present if present[what] != recovered[what])


def wrong_policies(name, given, access):
    """Rule 4: a client has exactly the policies of its invitation or of the last ``node grant``, without those that were deleted."""
    record = access.member(name)
    found = {policy.name for link in record.policies if (policy := access.policies.get(link.id))} if record else given
    return "" if found == given else f"{name} has {sorted(found)}, not {sorted(given)}"


def not_following(replica, leader):
    """Rule 5: a connected replica has the present CA and a fresh certificate while it has a record, and otherwise exits."""
    process, name, access = replica.agent, replica.name, leader.state.access
    if replica.exit is not None:
        return "" if replica.may_exit and "is not a member" in str(replica.exit) else f"{name} exits: {replica.exit!r}"
    if replica.is_cut_off:
        return ""
    if not process.is_started or (record := access.member(name)) is None or not record.is_edge:
        return f"{name} runs without the record of a replica"
    if process.material.authorities.decode() != "".join(access.cluster_secrets.trusted) or not replica.connects_to(leader.machine):
        return f"{name} and the leader do not trust each other by the present CA"
    return (
        f"{name} has not renewed its certificate" if process.material.lifetimes[0].is_due(datetime.fromtimestamp(time.time(), UTC)) else ""
    )


def not_above(held, earlier, fields):
    """Rule 6: the fencing tokens of a new holder exceed those of all ``earlier`` ones."""
    for field in fields:
        token, highest = getattr(held, field), max((getattr(each, field) for each in earlier), default=0)
        if not highest < token < 2**53:
            return f"{field} is {token} after {highest}"
    return ""


def wrong_refusal(client, *, is_new_cluster):
    """Rule 7, for a client: a refusal distinguishes a new cluster from a removal."""
    is_wrong = "is not a member" in client.last_response and (CLUSTER_RECREATED in client.last_response) != is_new_cluster
    return f"{client.name} is told {client.last_response}" if is_wrong else ""
