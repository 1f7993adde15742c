"""QueryService: what it stores, what it finds, and what a token may do."""

import asyncio
import random
from types import SimpleNamespace

import pytest

from rostra.catalog.authorization.access_control import AccessControl
from rostra.catalog.queries.execution import QueryExecution
from rostra.common.model.catalog import Check, HealthStatus, Node, Registration, Service
from rostra.common.model.proto_queries import query_from_proto
from rostra.common.model.queries import PreparedQuery, QueryFailover, QueryTemplate, ServiceQuery
from rostra.common.model.servers import Datacenter
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.rpc import pages
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest, Busy, Conflict, NoPath, NotFound, PermissionDenied, Timeout, Unsupported
from rostra.v1 import queries_pb2

from ..conftest import stop
from ..guarded import MANAGEMENT, settings, start, token
from ..helpers import ID_1, Book, service

WEB = ServiceQuery("web")


def nodes(result):
    return sorted(instance.node.name for instance in result.value.instances)


async def test_a_query_is_stored_found_by_name_or_id_changed_and_removed(world):
    for name in ("a", "b"):
        await world.client.register(Registration(Node(name, "10.0.0.1"), service=Service("web", "web", port=80)))
    query_id, index = await world.queries.create(PreparedQuery(name="Q1", service=WEB, dns_ttl="17s"), request_id=b"r")
    assert await world.queries.create(PreparedQuery(name="Q1", service=WEB, dns_ttl="17s"), request_id=b"r") == (query_id, index)
    for name in ("q1", query_id, query_id.upper()):
        found = await world.queries.execute(name)
        assert nodes(found) == ["a", "b"]
        value = found.value
        assert (value.service, value.dns_ttl, value.datacenter, value.failovers, found.index) == ("web", "17s", "dc1", 0, 1)
    assert len((await world.queries.execute("q1", limit=1)).value.instances) == 1
    listed = await world.queries.list()
    assert (listed.index, [query.name for query in listed.value]) == (index, ["Q1"])

    waiting = asyncio.create_task(world.queries.list(ReadOptions(wait_index=index, wait_s=10.0)))
    await world.queries.update(PreparedQuery(query_id, "q2", service=ServiceQuery("db")))
    assert [(query.name, query.create_index) for query in (await waiting).value] == [("q2", index)]
    await world.queries.delete(query_id)
    assert (await world.queries.list(query_id=query_id)).value == []
    for call in (world.queries.delete(query_id), world.queries.update(PreparedQuery(query_id, "q2", service=WEB))):
        with pytest.raises(NotFound, match="Cannot modify non-existent prepared query"):
            await call
    for call in (world.queries.execute("q2"), world.queries.explain(query_id), world.queries.execute("")):
        with pytest.raises(NotFound, match=r"^Query not found$"):
            await call


async def test_bad_requests_name_the_mistake(in_process_world):
    await in_process_world.queries.create(PreparedQuery(name="q", service=WEB))
    before = in_process_world.role.driver.state.applied_index
    lookup = "Prepared Query lookup failed: failed prepared query lookup: index error: UUID must be 36 characters"
    for call, text in (
        (in_process_world.queries.create(PreparedQuery(ID_1, "x", service=WEB)), "ID must be empty when creating a new prepared query"),
        (
            in_process_world.queries.create(PreparedQuery(name="x", token="<hidden>", service=WEB)),
            'Token is the placeholder "<hidden>" from a response',
        ),
        (in_process_world.queries.create(PreparedQuery(name="x")), "Invalid prepared query: Must provide a Service name to query"),
        (in_process_world.queries.update(PreparedQuery("q", "x", service=WEB)), lookup),
        (in_process_world.queries.delete("q"), lookup),
        (in_process_world.queries.list(query_id="q"), "failed prepared query lookup: index error: UUID must be 36 characters"),
    ):
        with pytest.raises(BadRequest) as refused:
            await call
        assert str(refused.value).startswith(text)
    assert in_process_world.role.driver.state.applied_index == before
    with pytest.raises(Conflict, match="aliases"):
        await in_process_world.queries.create(PreparedQuery(name="Q", service=WEB))


async def test_a_template_answers_names_and_is_not_found_by_its_id(in_process_world):
    await in_process_world.client.register(Registration(Node("a", "10.0.0.1"), service=Service("web", "web")))
    template = PreparedQuery(name="geo-", template=QueryTemplate("name_prefix_match", "^geo-(.*)$"), service=ServiceQuery("${match(1)}"))
    query_id, _ = await in_process_world.queries.create(template)
    assert nodes(await in_process_world.queries.execute("geo-web")) == ["a"]
    assert (await in_process_world.queries.explain("geo-web")).value.service.service == "web"
    assert (await in_process_world.queries.execute("GEO-web")).value.service == ""
    with pytest.raises(BadRequest, match="can only be resolved up by name, not by ID"):
        await in_process_world.queries.execute(query_id)


async def test_permissions_to_queries_and_to_what_they_find(tmp_path):
    world = await start(settings(tmp_path))
    writer = await token(world, 'query "mine" { policy = "write" }')
    sees_web = await token(world, 'service "web" { policy = "read" } node "n2" { policy = "read" }')
    queries = world.queries
    with acting_for(MANAGEMENT):
        await world.client.register(Registration(Node("n2", "10.0.0.2"), service=Service("web", "web")))
        secret, _ = await queries.create(PreparedQuery(name="secret", token=sees_web, service=WEB))
        assert [query.token for query in (await queries.list(query_id=secret)).value] == [sees_web]
        await queries.create(PreparedQuery(template=QueryTemplate("name_prefix_match"), service=ServiceQuery("${name.full}")))
    with acting_for(writer):
        mine, _ = await queries.create(PreparedQuery(name="mine", token=sees_web, service=WEB))
        assert [(query.name, query.token) for query in (await queries.list()).value] == [("mine", "<hidden>")]
        assert (await queries.explain("mine")).value.token == "<hidden>"
        for call in (
            queries.create(PreparedQuery(name="other", service=WEB)),
            queries.update(PreparedQuery(mine, "other", service=WEB)),
            queries.update(PreparedQuery(secret, "mine2", service=WEB)),
            queries.delete(secret),
            queries.list(query_id=secret),
            queries.explain("secret"),
            queries.explain("web"),
        ):
            with pytest.raises(PermissionDenied, match="query:"):
                await call
        assert nodes(await queries.execute("secret")) == ["n2"], "the token of the query counts"
        assert nodes(await queries.execute("web")) == []
    with acting_for(sees_web):
        assert nodes(await queries.execute("web")) == ["n2"]
    await stop(world.task)


class Elsewhere:
    """Other datacenters, nearest first: a state that answers, or an error. ``asked`` has what they were asked."""

    own = "dc1"

    def __init__(self, **others):
        self._others = others
        self.asked = []

    def is_link(self, datacenter):
        return False

    def is_refused(self, datacenter):
        return self._others[datacenter] is REVOKED

    def is_remote(self, datacenter):
        return datacenter != self.own

    async def list(self):
        return [Datacenter(name) for name in (self.own, *self._others)]

    async def forward_hedged(self, method, request, datacenter, within_s):
        self.asked.append((datacenter, within_s))
        other = self._others[datacenter]
        if isinstance(other, Exception):
            raise other
        there = Elsewhere()
        there.own = datacenter
        return await execution(other, there).run(query_from_proto(request.forwarded), request)


def execution(book, elsewhere):
    async def catch_up():
        pass

    access = AccessControl("", lambda: book.state, catch_up)
    parts = SimpleNamespace(access=access, driver=SimpleNamespace(state=book.state), datacenters=elsewhere)
    return QueryExecution(parts, random.Random(1))


def book(*names):
    found = Book()
    for name in names:
        found.register(name, service=service())
    return found


DOWN = Timeout("no answer")
REVOKED = NoPath.of_link("dc2", "was refused by its provider")


@pytest.mark.parametrize("error", [PermissionDenied("narrow token"), Busy("too many calls"), Unsupported("too large"), REVOKED], ids=str)
async def test_a_refused_failover_is_an_error_unless_another_datacenter_has_instances(error):
    query, request = PreparedQuery(ID_1, "q", service=ServiceQuery("web", QueryFailover(9))), queries_pb2.ExecuteQueryRequest()
    with pytest.raises(type(error)):
        await execution(book(), Elsewhere(dc2=error, dc3=book(), dc4=DOWN)).run(query, request)
    assert (await execution(book(), Elsewhere(dc2=error, dc3=book("x"))).run(query, request)).datacenter == "dc3"


@pytest.mark.parametrize(
    ("failover", "others", "expected"),
    [
        (QueryFailover(1), {"dc2": book("far"), "dc3": book("x")}, (["far"], "dc2", 1)),
        (QueryFailover(0, ("nodc", "DC1", "Dc3", "dc2")), {"dc2": book("far"), "dc3": book("x")}, (["x"], "dc3", 1)),
        (QueryFailover(1, ("dc2", "dc3")), {"dc2": book(), "dc3": book("x")}, (["x"], "dc3", 2)),
        (QueryFailover(9), {"dc2": DOWN, "dc3": book("x")}, (["x"], "dc3", 2)),
        (QueryFailover(9), {"dc2": book(), "dc3": DOWN}, ([], "dc2", 2)),
        (QueryFailover(targets=("dc3", "dc2")), {"dc2": book("far"), "dc3": book()}, (["far"], "dc2", 2)),
        (QueryFailover(9), {"dc2": DOWN}, ([], "dc1", 1)),
        (QueryFailover(), {"dc2": book("far")}, ([], "dc1", 0)),
    ],
)
async def test_the_next_datacenter_with_instances_answers(failover, others, expected):
    here, elsewhere = book(), Elsewhere(**others)
    here.register("ill", service=service(), checks=(Check("ill", "c", "c", HealthStatus.CRITICAL, service_id="web"),))
    query = PreparedQuery(ID_1, "q", service=ServiceQuery("web", failover))
    response = await execution(here, elsewhere).run(query, queries_pb2.ExecuteQueryRequest())
    assert (sorted(each.node.name for each in response.instances), response.datacenter, response.failovers) == expected
    assert all(within_s == 1.0 for _, within_s in elsewhere.asked)


async def test_others_are_not_asked_if_an_instance_is_healthy_here_or_if_time_is_up():
    query = PreparedQuery(ID_1, "q", service=ServiceQuery("web", QueryFailover(9)))
    elsewhere = Elsewhere(dc2=book("far"))
    response = await execution(book("near"), elsewhere).run(query, queries_pb2.ExecuteQueryRequest())
    assert (response.datacenter, response.failovers) == ("dc1", 0)
    await execution(book(), elsewhere).run(query, queries_pb2.ExecuteQueryRequest(header={"timeout_ms": 500}))
    assert elsewhere.asked == []


async def test_all_pages_are_from_the_datacenter_of_the_first(monkeypatch):
    monkeypatch.setattr(pages, "PAGE_BYTES", 1)

    async def page(here, there, after="", failover=QueryFailover(9), **fields):  # noqa: B008 (frozen)
        query = PreparedQuery(ID_1, "q", service=ServiceQuery("web", failover))
        request = queries_pb2.ExecuteQueryRequest(paged=True, after=after, **fields)
        response = await execution(here, Elsewhere(dc2=there, dc3=book("z"))).run(query, request)
        assert response.failovers == (response.datacenter == "dc2")
        return [each.node.name for each in response.instances], response.next

    names, after = await page(book("a", "b"), book("x"))
    assert names == ["a"]
    assert await page(book("a", "b"), book("x"), after) == (["b"], "")
    assert await page(book("a"), book("x"), after) == ([], "")

    names, after = await page(book(), book("x", "y"))
    assert names == ["x"]
    assert await page(book("zz"), book("x", "y"), after) == (["y"], "")
    with pytest.raises(Timeout):
        await page(book(), DOWN, after)
    with pytest.raises(BadRequest, match="a datacenter that the query no longer uses"):
        await page(book(), book("x", "y"), after, QueryFailover(0, ("dc3",)))
    with pytest.raises(BadRequest, match='"paged" cannot be set with "limit"'):
        await page(book(), book(), limit=1)
