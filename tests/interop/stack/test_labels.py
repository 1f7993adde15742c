"""Containers route through rostra as with Traefik's Docker provider."""

import json

import pytest

from tests.support.sizes import sized
from tests.support.waiting import eventually

from ...process.harness.program import this_rostra
from . import label_cases as forms
from .isolation import isolated, own_directory
from .label_cases import Box, drawn, written
from .label_engine import StandIn
from .label_judge import Judge
from .programs import LIMIT_S

pytestmark = [
    pytest.mark.process,
    pytest.mark.timeout(sized(400, full=1800)),
    pytest.mark.filterwarnings("ignore::ResourceWarning"),  # asyncio drops a connection that arrives while its listener closes
]

TWO_PROJECTS = written((), (forms.with_password,))


@pytest.mark.parametrize("seeds", sized([range(4)], full=[range(first, first + 40) for first in range(0, 200, 40)]))
@isolated
def test_drawn_labels_have_the_same_result_or_are_named(seeds: range) -> None:
    judge = Judge()
    with judge.running(StandIn(own_directory()), this_rostra()):
        judge.judge(TWO_PROJECTS)
        eventually(lambda: "app is in the projects blog and wiki." in judge.status(), LIMIT_S, "the status names both projects")
        found = judge.api.get("/v1/catalog/service/app?tag=wiki").json()
        assert [each["ServiceID"] for each in found] == ["n0:wiki-app-1:80", "n0:wiki-app-2:80"]
        for seed in seeds:
            print(f"seed {seed}")
            judge.judge(drawn(seed))
        judge.judge(written((forms.with_redirected_check,)))
        eventually(lambda: not judge.status(), LIMIT_S, "all troubles end")


@isolated
def test_references_between_providers_work() -> None:
    """Traefik also runs its Docker provider, for a machine without an agent."""
    judge, engine = Judge(), StandIn(own_directory(), machines=3)

    def definer(name: str, machine: int) -> Box:
        labels = {"middlewares.mark.addprefix.prefix": f"/{name}", f"routers.{name}.rule": f"Host(`{name}`)"}
        labels[f"routers.{name}.service"] = "chosen@consulcatalog"
        labels = {f"traefik.http.{key}": value for key, value in labels.items()}
        return Box(name, {"traefik.enable": "true", **labels}, {"80/tcp": "0.0.0.0"}, machine=machine)

    def tags() -> str:
        return str(judge.api.get("/v1/agent/service/n0:blog-app-1:80").json()["Tags"])

    def wait_for(text: str, host: str) -> None:
        eventually(lambda: text in judge.through.ask(f"http://{host}/"), LIMIT_S, f"{host} answers with {text}")

    case = written(
        (forms.service_without_port, lambda app: app.label(f"{app.router}.middlewares", "mark@docker")), (forms.with_chosen_name,)
    )
    case.boxes[1].machine = 1
    engine.start([definer("outside", 2), *case.boxes])
    judge.through.further["docker"] = {"endpoint": f"unix://{engine.machines.pop()[1]}"}
    with judge.running(engine, this_rostra(), this_rostra()):
        eventually(lambda: "Docker provider can resolve http.middlewares.mark" in judge.status(), LIMIT_S, "the status names it")
        assert "mark@docker" in tags()
        wait_for("blog-app-1:80/tcp /outside", "main0.example")
        wait_for("wiki-app-1", "outside")
        engine.start([definer("inside", 1)])
        eventually(lambda: "mark@consulcatalog" in tags(), LIMIT_S, "the reference follows the catalog")
        engine.start(written((), (), ()).boxes[-1:])
        wait_for("my_shop", "main2.example")  # so Traefik has the new tags
        wait_for("side/", "main0.example")


@isolated
def test_two_projects_on_two_machines_are_kept_apart_and_named() -> None:
    judge, case = Judge(), written((), (), replicas=1)
    case.boxes[1].machine = 1
    with judge.running(StandIn(own_directory(), machines=2), this_rostra(), this_rostra()):
        judge.judge(case)
        eventually(lambda: "n0: " in judge.status() and "blog and wiki" in judge.status(), LIMIT_S, "this node reports it")
        eventually(lambda: "n1: Containers in different" in judge.status("elsewhere"), LIMIT_S, "the other node reports it")


@isolated
def test_guessed_names_route_to_the_right_containers() -> None:
    """Traefik's own file uses the guessed name with and without the project."""
    judge, engine = Judge(), StandIn(own_directory(), machines=2)

    def box(name: str, router: str, machine: int, project: str = "", service: str = "web") -> Box:
        labels = {"traefik.enable": "true", f"traefik.http.routers.{router}.rule": f"Host(`{router}`)"}
        if project:
            labels |= {"com.docker.compose.project": project, "com.docker.compose.service": service}
        return Box(name, labels, {"80/tcp": "0.0.0.0"}, machine=machine)

    def reaches(host: str, *names: str) -> None:
        def compare() -> bool:
            responses = {judge.through.ask(f"http://{host}/") for _ in range(6)}
            assert {each.split()[1].partition(":")[0] for each in responses if each.startswith("200")} == set(names), responses
            return True

        eventually(compare, LIMIT_S, f"{host} reaches {names}")

    file = own_directory() / "routes.yaml"
    routers = {name: {"rule": f"Host(`{name}.file`)", "service": f"{name}@consulcatalog"} for name in ("web", "web-blue")}
    file.write_text(json.dumps({"http": {"routers": routers}}))
    judge.through.further["file"] = {"filename": str(file)}
    with judge.running(engine, this_rostra(), this_rostra()):
        engine.start([box("blue", "shop", 0, "blue"), box("run1", "run", 0), box("run2", "run", 0), box("run3", "run", 1)])
        engine.start([box("api1", "api", 0, "spread", "api"), box("api2", "api", 1, "spread", "api")])
        reaches("web.file", "blue")
        reaches("run", "run1", "run2", "run3")
        reaches("api", "api1", "api2")
        engine.start([box("green", "shop", 1, "green")])
        reaches("shop", "blue", "green")
        reaches("web.file", "blue", "green")
        reaches("web-blue.file", "blue")
        stranger = box("stranger", "wiki", 1, "wiki")
        stranger.labels[f"traefik.http.services.web.{forms.PORT}"] = "80"
        engine.start([stranger, box("namesake", "blog", 0, "blog")])
        reaches("wiki", "stranger")
        reaches("blog", "namesake")
        reaches("shop", "blue", "green")
