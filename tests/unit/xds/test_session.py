"""The protocol of a stream."""

import pytest
from google.protobuf.any_pb2 import Any

from rostra.envoy.v3.discovery_pb2 import DiscoveryRequest, DiscoveryResponse, HttpConnectionManager, Listener, Locality, Node, Status
from rostra.errors import BadRequest
from rostra.xds.names import Names
from rostra.xds.resources import CLUSTER, ENDPOINTS, LISTENER, Endpoints
from rostra.xds.session import MAX_NAMES, Session


@pytest.fixture
def session() -> Session:
    return Session(Names("dc1", ("consul",)))


def ask(session: Session, type_url: str, *names: str, nonce: str = "", error: str = "") -> list[DiscoveryResponse]:
    request = DiscoveryRequest(type_url=type_url, resource_names=names, response_nonce=nonce)
    if error:
        request.error_detail.CopyFrom(Status(code=3, message=error))
    session.receive(request)
    return responses(session)


def responses(session: Session) -> list[DiscoveryResponse]:
    return list(iter(session.next_response, None))


def some(version: str) -> Endpoints:
    return Endpoints(version, Any(type_url=ENDPOINTS, value=version.encode()))


def test_every_valid_name_has_a_listener_and_a_cluster_at_once(session: Session) -> None:
    for type_url in (LISTENER, CLUSTER):
        (response,) = ask(session, type_url, "nobody")
        assert (response.type_url, len(response.resources)) == (type_url, 1)
    assert responses(session) == []


def test_the_listener_of_an_invalid_name_has_no_route(session: Session) -> None:
    (response,) = ask(session, LISTENER, "web:80", "web")
    managers = [
        HttpConnectionManager.FromString(Listener.FromString(found.value).api_listener.api_listener.value) for found in response.resources
    ]
    assert {found.route_config.name: len(found.route_config.virtual_hosts) for found in managers} == {"web:80": 0, "web": 1}


def test_an_accepted_or_refused_answer_gets_no_answer(session: Session) -> None:
    (first,) = ask(session, LISTENER, "web")
    assert ask(session, LISTENER, "web", nonce=first.nonce) == []
    assert ask(session, LISTENER, "web", nonce=first.nonce, error="no") == []


def test_one_more_name_gets_all_listeners_but_an_outdated_request_is_ignored(session: Session) -> None:
    (first,) = ask(session, LISTENER, "web")
    (second,) = ask(session, LISTENER, "web", "db", nonce=first.nonce)
    assert len(second.resources) == 2
    assert ask(session, LISTENER, "web", "db", "mail", nonce=first.nonce) == []
    assert ask(session, LISTENER, "web", nonce=second.nonce) == []


def test_endpoints_are_silent_until_they_are_known_and_only_the_newest_are_sent(session: Session) -> None:
    assert ask(session, ENDPOINTS, "web") == []
    assert session.watched == {"web"}
    session.change("web", some("1"))
    session.change("web", some("2"))
    (response,) = responses(session)
    assert (response.version_info, response.resources[0].value) == ("2", b"2")
    session.change("web", some("3"))
    assert ask(session, ENDPOINTS, nonce=response.nonce) == []
    assert not session.watched


def test_each_answer_has_a_nonce_of_its_own(session: Session) -> None:
    ask(session, ENDPOINTS, "web")
    nonces = []
    for version in "123":
        session.change("web", some(version))
        nonces += [response.nonce for response in responses(session)]
    assert len(set(nonces)) == 3


def test_the_first_request_says_where_the_client_is(session: Session) -> None:
    session.receive(DiscoveryRequest(type_url=LISTENER, node=Node(locality=Locality(zone="a"))))
    ask(session, ENDPOINTS, "web")
    assert session.zone == "a"


def test_other_types_and_too_many_names_are_not_served(session: Session) -> None:
    assert ask(session, "type.googleapis.com/another", "web") == []
    with pytest.raises(BadRequest, match="resource_names"):
        ask(session, ENDPOINTS, *map(str, range(MAX_NAMES + 1)))
