"""Turns a page of the release into one that this version must pass: the same commands, with the upgrade steps, and with free wording.

A command must succeed. If today's page expects the same output of it, that is required too. Otherwise only the lines of data are, in their
order and with anything between them. A reworded message therefore needs a change only in today's page.
"""

import re
from dataclasses import replace
from itertools import pairwise

from ..deploy.previous import ROOT
from ..pages.page import PARTS, WITH_BLOCK, steps
from .breaks import listed

WORD = re.compile(r"(?<!\S)[A-Za-z][a-z]+[:!,.]?(?!\S)")


def released_steps(release, name):
    """Scenes belong to the tests and not to the manual, so the release's own are used only where today's tests have none."""
    return list(steps(release / name, parts=(PARTS, release / PARTS.relative_to(ROOT))))


def upgrades():
    """Returns each text that the upgrade notes replace in the guides, with its replacement."""
    return [tuple(map(str.strip, text.split("=>", 1))) for text in listed("guide")]


def upgraded(script, replacements):
    for old, new in replacements:
        script = [replace(step, text=step.text.replace(old, new), name=step.name.replace(old, new)) for step in script]
    return script


def with_free_wording(script, todays):
    """Yields the steps of ``script``, without the prose that ``todays`` no longer expects."""
    outputs = {(before.text, step.text) for before, step in pairwise(todays) if step.kind == "expect"}
    phrases = {(step.text, step.name) for step in todays}
    for before, step in pairwise([None, *script]):
        if step.kind == "expect" and (before.text, step.text) not in outputs:
            data = [line for line in step.text.splitlines() if line.strip(" …") and not is_prose(line)]
            yield replace(step, text="".join(f"…\n{line}\n" for line in data) + "…\n")
        elif step.kind.startswith("try") and is_prose(step.name) and (step.text, step.name) not in phrases:
            yield replace(step, name="")
        else:
            yield step


def is_prose(line):
    """Whether a line has several words, or the first or last one of a sentence. Data is a value, a DNS record or a line of JSON."""
    words = WORD.findall(line)
    return len(words) > 1 or any(word[0].isupper() or word.endswith(".") for word in words)


def as_page(script):
    """Returns Markdown that has these steps."""
    lines = []
    for step in script:
        machines = f" on {', '.join(step.machines)}" if any(step.machines) else ""
        name = f": {step.name}" if step.name else ""
        lines.append(f"<!-- {step.kind}{machines}{name} -->")
        if step.kind in WITH_BLOCK:
            lines.append(f"````\n{step.text}````")
    return "\n".join(lines)
