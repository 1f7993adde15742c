"""The child process that finds join addresses at a cloud provider. It reads the key=value pairs of an auto-join entry as JSON from standard
input, and prints one address on each line."""

import importlib
import json
import sys


def main() -> int:
    pairs = json.load(sys.stdin)
    try:
        addresses = list(importlib.import_module(f"rostra.gossip.auto_join.{pairs['provider']}").addresses(pairs))
    except Exception as error:  # the agent logs this line; a traceback would hide it
        print(f"{type(error).__name__}: {error}", file=sys.stderr)
        return 1
    print("\n".join(addresses))
    return 0


if __name__ == "__main__":
    sys.exit(main())
