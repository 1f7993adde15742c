"""The Go lines that ``rostra grant -program service`` prints compile, and work with the granted file."""

import shutil
import subprocess
from pathlib import Path

from tests.interop.sdks.toolchains import go_program
from tests.process.admission.granted import secure_cluster
from tests.process.harness.defaults import SOON_S
from tests.support.pressure import stretched

PROGRAM = """package main

import (
	"fmt"

	"github.com/hashicorp/consul/api"
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	port, other, check := 80, "consul", &api.AgentServiceCheck{TTL: "1m"}
	LINES
	_, err = lock.Lock(nil)
	must(err)
	fmt.Println(len(instances), string(settings[0].Value))
}
"""


def test_the_printed_lines_register_discover_read_and_lock(tmp_path):
    with secure_cluster(tmp_path) as cluster:
        grant = cluster.grant("service", "-for=orders")
        cluster.client.cli("kv", "put", "orders/currency", "CHF")
        lines = grant.settings.partition("// Go")[2].splitlines()[1:]
        module = tmp_path / "granted"
        module.mkdir()
        for name in ("go.mod", "go.sum"):
            shutil.copy(Path(__file__).parent / "client" / name, module)
        (module / "main.go").write_text(PROGRAM.replace("LINES", "".join(f"{line}\nmust(err)\n" for line in lines)))
        command = ["sh", "-c", '. "$0" && "$1"', grant.file, go_program(module)]
        environment = cluster.site.program.environment_in(tmp_path / "home")
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=stretched(SOON_S), check=False)
        assert done.stdout == "1 CHF\n", done.stderr
        assert "orders" in cluster.client.api.get("/v1/agent/services").json()
