"""Draws a sequence of commands from a seed, runs it, and shrinks it if it fails. The commands alone decide a run."""

import json
import random

from .faults import DAMAGES, HINDRANCES, REPLACED_FILES, REPLACED_FILES_OF_SERVERS, UNIQUE_FILES
from .rules import Broken
from .site import Site
from .years import CLIENTS, IN_A_HURRY, SERVERS, Years

LENGTH = 8
SECRETS = ("gossip-key", "authority", "authority", "token", "backup-key", "all")


def draw(seed):
    """It follows which machines there are, so that most commands do something."""
    rng = random.Random(seed)
    servers = rng.choice((1, 3, 3))
    commands, known, away = [f"begin {servers}"], [*SERVERS[:servers], "c1"], []
    for _ in range(LENGTH):
        present, own_servers = [each for each in known if each not in away], [each for each in known if each in SERVERS]
        spare = own_servers if len(own_servers) > 1 and not set(away) & set(SERVERS) else []
        clients = [each for each in known if each in CLIENTS]
        choices = {
            "invite": (3, ["client", "server", "policy", "policy"]),
            "grant": (1.5, clients),
            "delete-policy": (1.5, [""] if any(each.startswith(("grant", "invite policy")) for each in commands) else []),
            "revoke": (1, [""]),
            "export": (1, [""]),
            "admit": (3, [each for each in (*SERVERS, *CLIENTS) if each not in known]),
            "remove": (2, [*clients, *clients, *spare]),
            "steal": (2, spare),
            "rotate": (5, SECRETS),
            "save": (2, [""]),
            "restore": (2, ["newest", "first"] if any(each.startswith("save") for each in commands) else ["newest"]),
            "off": (3, [each for each in present if each in CLIENTS or len(spare) == 3 or rng.random() < 0.2]),
            "cut": (2, [each for each in present if each in CLIENTS or len(spare) == 3]),
            "on": (2, away),
            "wait": (1, ["40", "100"]),
            "lose-disk": (1.5, [*clients, *(own_servers if len(own_servers) == 3 else [])]),
            "lose-all": (2.5, ["rejoin", "removed", "anew"]),
            "init-again": (0.3, [""]),
        }
        verbs = [verb for verb, (_, arguments) in choices.items() if arguments]
        (verb,) = rng.choices(verbs, [choices[each][0] for each in verbs])
        argument = rng.choice(choices[verb][1])
        commands.append(" ".join(filter(None, (verb, argument, IN_A_HURRY if rng.random() < 0.4 else ""))))
        if verb == "admit":
            known.append(argument)
        elif verb in ("off", "cut"):
            away.append(argument)
        elif verb in ("on", "lose-disk", "remove", "steal", "lose-all"):
            concerned = own_servers if verb == "lose-all" else [argument]
            gone = concerned if verb in ("remove", "steal") else concerned[1:] if argument == "removed" else []
            known, away = [each for each in known if each not in gone], [each for each in away if each not in concerned]
    return _with_mishap(_with_replicas(commands, rng), rng)


def _with_replicas(commands, rng):
    """Replicas change nothing for the other commands, so theirs can stand anywhere."""
    for command in rng.sample(("scale 1", "scale 3", "cut-replica", "remove-replica"), 2):
        commands.insert(rng.randint(1, len(commands)), command)
    commands.insert(rng.randint(1, 3), "scale 2")
    return commands


def _with_mishap(commands, rng):
    """Adds one command that leaves the same machines, so it can stand anywhere. Some recoveries get new addresses."""
    name = rng.choice(("s1", "c1"))
    file = rng.choice((*REPLACED_FILES, *UNIQUE_FILES, *(REPLACED_FILES_OF_SERVERS if name in SERVERS else ())))
    mishaps = {
        f"damage {name} {file} {rng.choice(list(DAMAGES))}": 6,
        f"lose-backup {rng.choice(('cut', 'deleted'))}": 3,
        f"hinder c1 {rng.choice(list(HINDRANCES))} {rng.choice(('gossip-key', 'authority', 'all'))}": 1,
    }
    commands.insert(rng.randint(1, len(commands)), *rng.choices(list(mishaps), mishaps.values()))
    return [each.replace("rejoin", "moved") if rng.random() < 0.4 else each for each in commands]


def run(commands, say=None):
    """Raises ``Broken``."""
    with Site(say) as site:
        years = Years(site)
        for command in commands:
            years.do(command)
        years.finish()


def failure_of(commands):
    try:
        run(commands)
    except Broken as broken:
        return broken
    return None


def shrink(commands, broken):
    """Returns a sequence that breaks the same rule, and from which nothing can be left out, with its failure."""
    while True:
        for simpler in _simpler(commands):
            if (found := failure_of(simpler)) is not None and found.rule == broken.rule:
                commands, broken = simpler, found
                break
        else:
            return commands, broken


def report(seed):
    """Empty if the sequence of the seed keeps the rules. Otherwise the failure, with a line for ``REGRESSIONS`` in ``test_years.py``."""
    if (broken := failure_of(draw(seed))) is None:
        return ""
    commands, broken = shrink(draw(seed), broken)
    return f"seed {seed}: {broken}\n    {json.dumps(', '.join(commands))},"


def _simpler(commands):
    for end in range(1, len(commands) - 1):
        yield commands[:end]
    for position in reversed(range(1, len(commands))):
        yield commands[:position] + commands[position + 1 :]
    if commands[0] != "begin 1":
        yield ["begin 1", *commands[1:]]
    for position, command in enumerate(commands):
        if command.endswith(IN_A_HURRY):
            yield [*commands[:position], command.removesuffix(IN_A_HURRY).strip(), *commands[position + 1 :]]
