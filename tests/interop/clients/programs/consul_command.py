"""Scripts' use of the command ``consul`` for keys, locks, watches and events."""

import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

ENVIRONMENT = {**os.environ, "CONSUL_HTTP_ADDR": sys.argv[1]}
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
NUMBER = re.compile(r'((?:Create|Modify)Index"?:?|LTime":) *[0-9]+')


def shown(text: str) -> str:
    """Without what differs between two clusters."""
    return NUMBER.sub(r"\1 N", UUID.sub("ID", text))


def start(*words: str) -> subprocess.Popen[str]:
    pipe = subprocess.PIPE
    return subprocess.Popen(["consul", *words], env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=pipe, stderr=subprocess.STDOUT, text=True)


def run(*words: str) -> None:
    process = start(*words)
    output, _ = process.communicate(timeout=60)
    print(f"$ consul {' '.join(words)}\n{shown(output)}exit {process.returncode}")


def wait_for(condition: Callable[[], Any]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "it did not come"
        time.sleep(0.01)


def contend(directory: Path, limit: int, *flags: str) -> None:
    """Four commands want the same lock: the most that had it at once."""
    log = directory / f"log{''.join(flags)}"
    until_full = f"for i in $(seq 300); do [ $(grep -c in {log}) -ge {limit} ] && break; sleep 0.1; done"  # the next may start late
    script = f"echo in >> {log}; {until_full}; sleep 0.2; echo out >> {log}"
    commands = [start("lock", *flags, f"turns{''.join(flags)}", script) for _ in range(4)]
    print("lock", *flags, [command.communicate(timeout=60)[0] for command in commands], [command.returncode for command in commands])
    inside = [0]
    for line in log.read_text().split():
        inside.append(inside[-1] + (1 if line == "in" else -1))
    print("most at once", max(inside), "at the end", inside[-1])


def watch(directory: Path, words: list[str], *changes: tuple[str, ...]) -> None:
    """The program runs once at the beginning, and then after each change."""
    log = directory / words[0]
    log.touch()
    process = start("watch", *words, f"cat >> {log}")
    for number, change in enumerate(changes, 1):
        wait_for(lambda number=number: log.read_text().count("\n") == number)
        run(*change)
    wait_for(lambda: log.read_text().count("\n") == len(changes) + 1)
    process.terminate()
    process.wait(timeout=60)
    print("watch", *words, shown(log.read_text()), sep="\n")


with tempfile.TemporaryDirectory() as temporary:
    run("kv", "put", "conf/a", "1")
    run("kv", "put", "-flags=42", "conf/b", "two words")
    run("kv", "get", "conf/a")
    run("kv", "get", "-detailed", "conf/b")
    run("kv", "get", "-recurse", "conf/")
    run("kv", "get", "-keys", "con")
    run("kv", "get", "none")
    run("kv", "put", "-cas", "-modify-index=1", "conf/a", "2")
    run("kv", "export", "conf/")
    run("kv", "import", '[{"key": "more/c", "flags": 1, "value": "Mw=="}]')
    run("kv", "delete", "-recurse", "more")
    contend(Path(temporary), 1)
    contend(Path(temporary), 2, "-n=2")
    run("lock", "-child-exit-code", "once", "exit 3")
    watch(Path(temporary), ["-type=key", "-key=conf/a"], ("kv", "put", "conf/a", "new"), ("kv", "delete", "conf/a"))
    watch(Path(temporary), ["-type=keyprefix", "-prefix=conf/"], ("kv", "put", "conf/c", "3"), ("kv", "delete", "-recurse", "conf/"))
    run("watch", "-type=key", "-key=none")
    watch(Path(temporary), ["-type=event", "-name=deploy"], ("event", "-name=deploy", "v2"), ("event", "-name=deploy", "-node=^n", "v3"))
    run("kv", "delete", "-recurse", "")
    print("left nothing")
