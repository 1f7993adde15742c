"""Reads flags and environment variables. The syntax of flags is that of Go's ``flag`` package, which Consul uses: ``-flag value`` or
``-flag=value``, with one dash or two. A bool has a value only after ``=``. The flags end at ``--`` or at the first argument that is not a
flag; the agent accepts no further arguments."""

import functools
import re
from collections.abc import Mapping, Sequence

from msgspec import Struct

from rostra.config.key import VARIABLE_PREFIX, Key, Kind
from rostra.config.keys import FLAGS, VARIABLES
from rostra.config.raw_values import Diagnostics, did_you_mean
from rostra.config.values import from_text, list_from_text, shown

_KUBERNETES_VARIABLES = re.compile(
    r"_SERVICE_(HOST|PORT(_\w+)?)=|_PORT(_\d+_(TCP|UDP|SCTP))?=(tcp|udp|sctp)://|_PORT_\d+_(TCP|UDP|SCTP)_(PROTO|PORT|ADDR)="
)
"""Variables that Kubernetes sets in a pod for each Service of the namespace. If a Service has the name rostra, they start with ``ROSTRA_``
(kubernetes.io, "Environment variables")."""
HELP = frozenset({"-h", "-help", "--h", "--help"})


class Flag(Struct, frozen=True):
    """One use of a flag or a variable. ``name`` is its written form. ``text`` is its value; ``true`` for a bool flag without a value."""

    key: Key
    name: str
    text: str


def requests_help(argv: Sequence[str]) -> bool:
    """Whether one of the arguments requests help."""
    return any(argument in HELP for argument in argv)


def split_flags(argv: Sequence[str], diagnostics: Diagnostics) -> list[Flag]:
    """Returns the flags in ``argv`` in order. Reports unknown arguments as problems and continues after them."""
    flags: list[Flag] = []
    rest = list(argv)
    while rest:
        argument = rest.pop(0)
        if argument == "--" or not argument.startswith("-") or argument == "-":
            extra = rest[:1] if argument == "--" else [argument]
            if extra:
                follows_secret = bool(flags) and (flags[-1].key.secret or (flags[-1].key.kind is Kind.HOSTS and "=" in flags[-1].text))
                diagnostics.problem(
                    f"after {flags[-1].name}" if follows_secret else shown(extra[0]), "unexpected argument: the agent accepts only flags"
                )
            break
        name, equals, text = argument.partition("=")
        key = FLAGS.get(name.removeprefix("-").removeprefix("-"))
        if key is None:
            hint = did_you_mean(name.lstrip("-"), FLAGS, prefix="-")
            diagnostics.problem(name.partition(" ")[0], f"unknown flag{hint or '; use -h to list all flags'}")
            if not equals and rest and not rest[0].startswith("-"):
                rest.pop(0)  # most likely its value
        elif equals:
            flags.append(Flag(key, name, text))
        elif key.kind is Kind.BOOL:
            flags.append(Flag(key, name, "true"))
        elif rest:
            flags.append(Flag(key, name, rest.pop(0)))
        else:
            diagnostics.problem(name, f"requires a value ({key.kind.value})")
    return flags


def split_variables(environ: Mapping[str, str], diagnostics: Diagnostics) -> tuple[list[Flag], list[Flag]]:
    """Returns the ``ROSTRA_`` variables: first those that select sources (such as ``ROSTRA_CONFIG_FILE``), then the settings. Ignores empty
    variables, because container platforms set these for values that were not configured."""
    sources, settings = [], []
    for name in sorted(environ):
        text = environ[name]
        if not name.startswith(VARIABLE_PREFIX) or not text:
            continue
        key = VARIABLES.get(name)
        if key is None:
            if not _KUBERNETES_VARIABLES.search(f"{name}={text}"):
                flag = FLAGS.get(name.removeprefix(VARIABLE_PREFIX).lower().replace("_", "-"))
                hint = (
                    f"; the variable for -{flag.flags[0]} is {flag.variable}" if flag and flag.variable else did_you_mean(name, VARIABLES)
                )
                diagnostics.warn(name, f"unknown environment variable{hint}")
        elif key.path:
            settings.append(Flag(key, name, text))
        else:
            parts = text.split(",") if key.kind is Kind.STRINGS else [text]
            sources += [Flag(key, name, part.strip()) for part in parts]
    return sources, settings


def read_variables(variables: Sequence[Flag], diagnostics: Diagnostics) -> None:
    """Reads the value of each variable."""
    for variable in variables:
        diagnostics.take(variable.key, variable.name, functools.partial(list_from_text, variable.key, variable.text))


def read_flags(flags: Sequence[Flag], diagnostics: Diagnostics) -> None:
    """Reads the value of each flag that is a setting."""
    for flag in flags:
        if flag.key.path:
            diagnostics.take(flag.key, flag.name, functools.partial(from_text, flag.key, flag.text))


def values_of(flags: Sequence[Flag], name: str) -> list[str]:
    """Returns the values of a flag that is not a setting, in order."""
    return [flag.text for flag in flags if FLAGS[name] is flag.key]
