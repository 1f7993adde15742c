"""The code of docs/guides/use/go.md. test_application_guide.py runs the example from which most of it comes."""

import shutil
from textwrap import indent

from tests.interop.sdks.toolchains import go_program
from tests.process.admission.granted import secure_cluster
from tests.process.harness.defaults import SOON_S
from tests.process.harness.program import Program
from tests.process.harness.running import Running
from tests.process.pages.launch import ROOT
from tests.process.pages.page import blocks
from tests.support.ports import free_port

GUIDE = ROOT / "docs/guides/use/go.md"
EXAMPLE = ROOT / "examples/go_service"
LEADER = """package main

import (
	"context"
	"fmt"
	"log"

	"github.com/hashicorp/consul/api"
)

func lead(ctx context.Context) error {
	fmt.Println("leading")
	<-ctx.Done()
	return ctx.Err()
}

func campaign(ctx context.Context, client *api.Client) error {
	BLOCK
}

func main() {
	client, err := api.NewClient(api.DefaultConfig())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(campaign(context.Background(), client))
}
"""


def marked(reason):
    return [block.text for block in blocks(GUIDE) if block.mark["name"].endswith(reason)]


def test_the_excerpts_are_in_the_example():
    excerpts, source = marked("a part of examples/go_service"), (EXAMPLE / "main.go").read_text()
    assert excerpts
    assert [each for each in excerpts if indent(each, "\t") not in source] == []


def test_the_granted_file_suffices_for_tls_and_a_lost_lock_stops_the_work(tmp_path):
    grant, election = marked("runs it")
    module = tmp_path / "leader"
    module.mkdir()
    for name in ("go.mod", "go.sum"):
        shutil.copy(EXAMPLE / name, module)
    (module / "main.go").write_text(LEADER.replace("BLOCK", election))
    program, https_port = go_program(module), free_port()

    with secure_cluster(tmp_path, f"-https-port={https_port}") as cluster:
        server = cluster.servers[0]
        server.cli(*grant.split()[1:], "-addr", f"https://{server.host}:{https_port}")
        granted = cluster.site.directory / "work" / "stock.env"
        leader = Running(Program(["sh", "-c", '. "$0" && exec "$1"']), tmp_path, [str(granted), str(program)])
        try:
            leader.wait_for_line("leading", SOON_S)
            assert server.api.get("/v1/kv/stock/locks/leader").json()[0]["Session"]
            assert leader.is_running
            server.cli("kv", "delete", "stock/locks/leader")
            leader.wait_for_line("context canceled", SOON_S)
        finally:
            leader.kill()
