"""Decoded records share their tags, without keeping large ones in memory."""

from rostra.common.model.catalog import Check, Node, Service, ServiceInstance
from rostra.common.model.proto import instance_from_proto, instance_to_proto


def decoded_tags(tags):
    instance = ServiceInstance(Node("n1", "10.0.0.1"), Service("web", "web", tags=tags), (Check("n1", "up", "up", service_tags=tags),))
    decoded = instance_from_proto(instance_to_proto(instance))
    assert decoded == instance
    return decoded.service.tags, decoded.checks[0].service_tags


def test_usual_tags_are_stored_once():
    assert len({id(each) for each in (*decoded_tags(("v1", "blue")), *decoded_tags(("v1", "blue")))}) == 1


def test_long_or_many_tags_are_not_cached():
    for tags in (("x" * 1000,), ("",) * 1000):
        of_service, of_check = decoded_tags(tags)
        assert of_service is not of_check
