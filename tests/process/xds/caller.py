"""A program that dials ``xds:///NAME`` with gRPC's own resolver. It reads a command from each line of its input and prints JSON.

``call NAME COUNT``    makes that many calls; prints who answered how often, the errors, and the seconds that it took
``load NAME``          calls again and again until ``stop``, which prints the same
``reached``            prints who has answered ``load`` so far
``hold NAME``          begins a call that the server ends when it is released; ``held`` prints who answered it
``wait NAME``          makes one call that waits until there is an instance
``until NAME SERVER``  calls until SERVER answers; prints the seconds

An environment variable has the configuration. gRPC reads it once for each process, so each zone needs a process of its own.
"""

import json
import sys
import threading
import time
from collections import Counter

import grpc

LIMIT_S = 20.0
PAUSE_S = 0.01
"""Between calls that go on until something happens, which would keep a core busy."""


class Caller:
    def __init__(self) -> None:
        self.channels: dict[str, grpc.Channel] = {}
        self.is_loading = False
        self.load_result: dict[str, object] = {}
        self.load_responses: Counter[str] = Counter()
        self.loading = threading.Thread()

    def ask(self, name: str, method: str = "Who", *, waits: bool = False) -> grpc.Future:
        if name not in self.channels:
            self.channels[name] = grpc.insecure_channel(f"xds:///{name}")
        call = self.channels[name].unary_unary(f"/test.Backend/{method}")
        return call.future(b"", timeout=LIMIT_S, wait_for_ready=waits)

    def many(self, name: str, count: int, responses: Counter[str]) -> dict[str, object]:
        errors: Counter[str] = Counter()
        started = time.monotonic()
        while (sum(responses.values()) + sum(errors.values()) < count) if count else self.is_loading:
            try:
                responses[self.ask(name).result().decode()] += 1
            except grpc.RpcError as error:
                errors[f"{error.code().name}: {error.details()}"] += 1
            if not count:
                time.sleep(PAUSE_S)
        return {"answers": responses, "errors": errors, "seconds": time.monotonic() - started}

    def load(self, name: str) -> None:
        self.load_result = self.many(name, 0, self.load_responses)

    def until(self, name: str, server: str) -> float:
        started = time.monotonic()
        while self.ask(name).result().decode() != server:
            if time.monotonic() - started > LIMIT_S:
                raise TimeoutError(server)
            time.sleep(PAUSE_S)
        return time.monotonic() - started

    def run(self, command: str, *words: str) -> object:
        match command, *words:
            case "call", name, count:
                return self.many(name, int(count), Counter())
            case "load", name:
                self.is_loading, self.load_responses = True, Counter()
                self.loading = threading.Thread(target=self.load, args=(name,))
                self.loading.start()
            case ("reached",):
                return list(self.load_responses)
            case ("stop",):
                self.is_loading = False
                self.loading.join()
                return self.load_result
            case "hold", name:
                self.held = self.ask(name, "Hold")
            case ("held",):
                return self.held.result().decode()
            case "wait", name:
                return self.ask(name, waits=True).result().decode()
            case "until", name, server:
                return self.until(name, server)
            case _:
                raise ValueError(command)
        return None


if __name__ == "__main__":
    caller = Caller()
    for line in sys.stdin:
        print(json.dumps(caller.run(*line.split())), flush=True)
