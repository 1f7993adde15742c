"""Takes the place of the command ``rostra`` in a terminal of a page: ``python -IS forked.py FD ARGUMENTS…``. It has the fork server of
``play``, at the socket FD, start the process, passes signals on to it, and ends as it does. It imports little, so that it costs little."""

import json
import os
import signal
import socket
import sys

NUMBER_MAX = 20


def main() -> int:
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    request = {"folder": os.getcwd(), "environment": dict(os.environ), "arguments": sys.argv[2:], "terminal": os.getpid()}
    with socket.socket(fileno=int(sys.argv[1])) as requests, theirs:
        socket.send_fds(requests, [json.dumps(request).encode()], [0, 1, 2, theirs.fileno()])
    pid = int(ours.recv(NUMBER_MAX))
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: os.kill(pid, number))
    code = int(ours.recv(NUMBER_MAX))
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(main())
