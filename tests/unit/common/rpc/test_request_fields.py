"""The names of the HTTP API become paths in a request."""

from typing import Any

import pytest
from google.protobuf import message_factory

from rostra.common.listener.forward import SERVICES
from rostra.common.rpc.request_fields import request_field

ONE = {"registration": {"node": {}, "service": {}, "checks": [{"definition": {}}]}}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("method", "content", "field", "path"),
    [
        ("CatalogService.Register", ONE, "Service.Port", "registration.service.port"),
        ("CatalogService.Register", ONE, "ID", "registration.node.id"),
        ("CatalogService.Register", ONE, "Address", "registration.node.address"),
        ("CatalogService.Register", ONE, "NodeMeta", "registration.node.meta"),
        ("CatalogService.Register", ONE, "Service.Service", "registration.service.name"),
        ("CatalogService.Register", ONE, "Service.Ports[2].Name", "registration.service.ports[2].name"),
        ("CatalogService.Register", ONE, "Service.TaggedAddresses[a.b].Port", "registration.service.tagged_addresses"),
        ("CatalogService.Register", ONE, "Proxy.Upstreams[0]", "registration.service.proxy_json"),
        ("CatalogService.Register", ONE, "Check.TTL", "registration.checks[0].definition.ttl_ms"),
        ("CatalogService.Register", {"registration": {"checks": [{}, {}]}}, "Check.TTL", "registration.checks"),
        ("CatalogService.Register", {"registration": {"service": {}}}, "Node", "registration.node"),
        ("CatalogService.Register", None, "registration.checks[3].service_tags", "registration.checks[3].service_tags"),
        ("CatalogService.Register", ONE, "Nothing", ""),
        ("CatalogService.Deregister", {}, "Node", "deregistration.node"),
        ("CatalogService.ListNodes", {}, "filter", "options.filter"),
        ("AgentService.RegisterService", {"service": {}, "checks": [{}]}, "Name", "service.name"),
        ("AgentService.RegisterService", {"service": {}, "checks": [{}]}, "CheckID", "checks[0].check_id"),
        ("AclService.SetAclRecord", {"record": {"role": {}}}, "Name", "record.role.name"),
        ("AclService.SetAclRecord", {"record": {"token": {"policies": [{}]}}}, "ID", "record.token.accessor_id"),
        ("AclService.SetAclRecord", {"record": {"auth_method": {}}}, "Config.Name", "record.auth_method.config"),
        ("QueryService.CreateQuery", {"query": {"service": {}}}, "Service.Service", "query.service.service"),
        ("SessionService.CreateSession", {"session": {}}, "LockDelay", "session.lock_delay_ns"),
        ("KeyValueService.Transact", {"transaction": {"operations": [{"key": {}}]}}, "value", "transaction.operations[0].key.value"),
    ],
)
def test_a_field_is_found(method: str, content: dict[str, Any] | None, field: str, path: str) -> None:
    service, name = method.split(".")
    kind = message_factory.GetMessageClass(SERVICES[service].methods_by_name[name].input_type)
    assert request_field(f"rostra.v1.{method}", None if content is None else kind(**content), field) == path
