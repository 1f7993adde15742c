"""Takes the pictures of the web console: ``python docs/pictures.py [DIRECTORY]``, with Chromium on PATH. The directory is ``docs/images``.

It starts three servers on addresses of its own. Their clock is moved, so that the cluster in the pictures has a past of some days and each
run shows the same times.
"""

import datetime
import mmap
import struct
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import httpx

ROOT = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT))

from tests.browser.chromium import chromium, find_browser  # noqa: E402

IMAGES = Path(__file__).parent / "images"
HOSTS = ("127.40.0.1", "127.40.0.2", "127.40.0.3")
NOW = datetime.datetime(2026, 12, 18, 14, 3, 22, tzinfo=datetime.UTC)
MINUTE_S = 60
DAY_S = 24 * 60 * MINUTE_S
START_LIMIT_S = 60
SETTLE_MS = 1500
"""For responses that a page asks for later, such as the history of a service."""
WIDTH = 1200
HEIGHTS = {"service": 720, "changes": 630, "cluster": 720, "status": 720, "now": 860}
PAGES = {
    "service": "dc1/services/web",
    "changes": "dc1/changes?last=24h",
    "cluster": "dc1/cluster",
    "status": "dc1/status",
    "now": "dc1/now",
}
"""The overview comes last, when its charts have something to show."""
TOKENS = {"on call": "11111111-1111-1111-1111-111111111111", "deployments": "22222222-2222-2222-2222-222222222222"}
"""The secrets of the token that looks at the pages, and of the one that registers."""
ROOT_TOKEN = "33333333-3333-3333-3333-333333333333"
SETTINGS = f"""
encrypt = "{"A" * 43}="
autopilot {{ last_contact_threshold = "10s" }}
acl {{
  enabled = true
  default_policy = "deny"
  tokens {{ initial_management = "{ROOT_TOKEN}" agent = "{ROOT_TOKEN}" dns = "{ROOT_TOKEN}" }}
}}
"""

SERVER = """
import mmap, socket, struct, sys, time
socket.gethostname = lambda: next(each.removeprefix("-node=") for each in sys.argv if each.startswith("-node=")) + ".example.com"
with open(sys.argv.pop(1), "rb") as clock:
    ahead = mmap.mmap(clock.fileno(), 8, access=mmap.ACCESS_READ)
real_ns = time.time_ns
time.time_ns = lambda: real_ns() + int(struct.unpack("d", ahead)[0] * 1e9)
from rostra.common.telemetry import clock_check
clock_check.BOUND_S = float("inf")  # time.time is not moved, because gRPC takes its deadlines from it
from rostra.cli.entry import main
main()
"""

PAST = (
    (
        -6 * DAY_S,
        [*(("web", number, "passing", "") for number in range(1, 13)), *(("auth", number, "passing", "") for number in range(1, 5))],
    ),
    (
        -5 * DAY_S,
        [*(("billing", number, "passing", "") for number in range(1, 4)), ("search", 1, "passing", ""), ("search", 2, "passing", "")],
    ),
    (-4 * DAY_S, [("reports", 1, "passing", "")]),
    (-300 * MINUTE_S, [("web", 4, "critical", "HTTP GET http://10.0.3.4:8080/health: 503 Service Unavailable")]),
    (-290 * MINUTE_S, [("web", 4, "passing", "")]),
    (-95 * MINUTE_S, [("reports", 1, "maintenance", "database migration")]),
    (-35 * MINUTE_S, [("web", 9, "maintenance", "replacing a disk")]),
    (-17 * MINUTE_S, [("web", 7, "critical", "HTTP GET http://10.0.3.7:8080/health: timeout after 10 s")]),
    (-6 * MINUTE_S, [("billing", number, "critical", "connect to 10.0.3.40:5432: connection refused") for number in range(1, 4)]),
    (-2 * MINUTE_S, [("search", 2, "warning", "TTL: queue is 80 % full")]),
)
"""When something happened, in seconds from ``NOW``: service, number of the instance, state, and output of its check or reason for its
maintenance."""


def main() -> None:
    program = find_browser()
    if program is None:
        sys.exit("chromium is not on PATH: install it, or set ROSTRA_BROWSER")
    images = Path(sys.argv[1]) if len(sys.argv) > 1 else IMAGES
    images.mkdir(exist_ok=True)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rostra-")))
        clock = Clock(directory / "clock")
        clock.set(-7 * DAY_S)
        for number, host in enumerate(HOSTS, start=1):
            stack.enter_context(server(directory, f"s{number}", host))
        api = stack.enter_context(httpx.Client(base_url=f"http://{HOSTS[0]}:8500", timeout=START_LIMIT_S, trust_env=False))
        api.headers["X-Consul-Token"] = ROOT_TOKEN
        wait_for_servers(api)
        for name, secret in TOKENS.items():
            api.put(
                "/v1/acl/token", json={"Description": name, "SecretID": secret, "Policies": [{"Name": "global-management"}]}
            ).raise_for_status()
        reader, api.headers["X-Consul-Token"] = TOKENS.values()
        for when_s, instances in PAST:
            clock.set(when_s)
            for service, number, status, output in instances:
                register(api, service, number, status, output)
        browser = stack.enter_context(chromium(program, *HOSTS))
        for theme in ("light", "dark"):
            page = browser.new_page(color_scheme=theme, locale="en-GB", timezone_id="UTC")
            page.add_init_script(f"sessionStorage.setItem('rostra.token', '{reader}')")
            page.clock.set_fixed_time(NOW)
            for name, path in PAGES.items():
                page.set_viewport_size({"width": WIDTH, "height": HEIGHTS[name]})
                clock.set(0)
                page.goto(f"http://{HOSTS[0]}:8500/ui/{path}")
                page.locator("main .content").wait_for()
                page.locator(".status a").first.wait_for()
                clock.set(0)  # after a slow load, the page would warn that the clocks differ
                page.locator(".roles li.unknown").first.wait_for(state="detached")
                clock.set(0)
                page.wait_for_timeout(SETTLE_MS)
                page.screenshot(path=images / f"console-{name}-{theme}.png")
                print(images / f"console-{name}-{theme}.png")
            page.close()


class Clock:
    """The difference between the servers' clock and this computer's, in a file that they read."""

    def __init__(self, path: Path) -> None:
        path.write_bytes(bytes(8))
        with path.open("r+b") as file:
            self._ahead = mmap.mmap(file.fileno(), 8)

    def set(self, from_now_s: float) -> None:
        """Sets the servers' clock to that many seconds from ``NOW``."""
        self._ahead[:] = struct.pack("d", NOW.timestamp() + from_now_s - time.time())


def server(directory: Path, name: str, host: str) -> ExitStack:
    """Runs a server until the end of the ``with`` block."""
    flags = (
        "agent", "-server", "-ui", "-bootstrap-expect=3", f"-node={name}", f"-bind={host}", f"-client={host}", f"-retry-join={HOSTS[0]}",
        f"-data-dir={directory / name}", "-log-level=err", "-hcl", SETTINGS,
    )  # fmt: skip
    process = subprocess.Popen([sys.executable, "-c", SERVER, str(directory / "clock"), *flags])
    stack = ExitStack()
    stack.callback(process.wait)
    stack.callback(process.terminate)
    return stack


def wait_for_servers(api: httpx.Client) -> None:
    """Until all three are in the catalog."""
    end, problem = time.monotonic() + START_LIMIT_S, "some are missing in the catalog"
    while time.monotonic() < end:
        try:
            if len(api.get("/v1/catalog/service/consul").json()) == len(HOSTS):
                return
        except (httpx.HTTPError, ValueError) as error:
            problem = str(error)
        time.sleep(0.1)
    sys.exit(f"the servers did not find each other in {START_LIMIT_S} s: {problem}")


def register(api: httpx.Client, service: str, number: int, status: str, output: str) -> None:
    name, address = f"{service}-{number}", f"10.0.3.{number}"
    check = {"CheckID": f"http-{name}", "Name": "http", "Status": status, "Output": output}
    if status == "maintenance":
        check = {"CheckID": f"_service_maintenance:{name}", "Name": "Service Maintenance Mode", "Status": "critical", "Notes": output}
    body = {
        "Node": f"app-{number}",
        "Address": address,
        "Service": {"ID": name, "Service": service, "Port": 8080, "Tags": ["eu", "blue" if number % 2 else "green"]},
        "Check": {**check, "ServiceID": name},
    }
    api.put("/v1/catalog/register", json=body).raise_for_status()


if __name__ == "__main__":
    main()
