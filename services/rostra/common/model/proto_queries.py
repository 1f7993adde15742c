"""Converts prepared queries to protobuf messages and back. No I/O."""

from rostra.common.model.queries import PreparedQuery, QueryFailover, QueryTemplate, RemoveQuery, ServiceQuery, SetQuery
from rostra.v1 import command_pb2, queries_pb2


def query_to_proto(query: PreparedQuery) -> queries_pb2.PreparedQuery:
    template, service = query.template, query.service
    return queries_pb2.PreparedQuery(
        id=query.id,
        name=query.name,
        session=query.session,
        token=query.token,
        template=queries_pb2.QueryTemplate(type=template.type, regexp=template.regexp, remove_empty_tags=template.remove_empty_tags),
        service=queries_pb2.ServiceQuery(
            service=service.service,
            failover=queries_pb2.QueryFailover(
                nearest_n=service.failover.nearest_n, datacenters=service.failover.datacenters, targets=service.failover.targets
            ),
            only_passing=service.only_passing,
            ignore_check_ids=service.ignore_check_ids,
            near=service.near,
            tags=service.tags,
            node_meta=service.node_meta,
            service_meta=service.service_meta,
            written_empty=service.written_empty,
            connect=service.connect,
        ),
        dns_ttl=query.dns_ttl,
        create_index=query.create_index,
        modify_index=query.modify_index,
    )


def query_from_proto(message: queries_pb2.PreparedQuery) -> PreparedQuery:
    template, service = message.template, message.service
    return PreparedQuery(
        id=message.id,
        name=message.name,
        session=message.session,
        token=message.token,
        template=QueryTemplate(template.type, template.regexp, template.remove_empty_tags),
        service=ServiceQuery(
            service=service.service,
            failover=QueryFailover(service.failover.nearest_n, tuple(service.failover.datacenters), tuple(service.failover.targets)),
            only_passing=service.only_passing,
            ignore_check_ids=tuple(service.ignore_check_ids),
            near=service.near,
            tags=tuple(service.tags),
            node_meta=dict(service.node_meta),
            service_meta=dict(service.service_meta),
            written_empty=tuple(service.written_empty),
            connect=service.connect,
        ),
        dns_ttl=message.dns_ttl,
        create_index=message.create_index,
        modify_index=message.modify_index,
    )


def set_query_to_proto(command: SetQuery) -> command_pb2.SetQuery:
    return command_pb2.SetQuery(query=query_to_proto(command.query), create=command.create)


def set_query_from_proto(message: command_pb2.SetQuery) -> SetQuery:
    return SetQuery(query_from_proto(message.query), message.create)


def remove_query_to_proto(command: RemoveQuery) -> command_pb2.RemoveQuery:
    return command_pb2.RemoveQuery(id=command.id)


def remove_query_from_proto(message: command_pb2.RemoveQuery) -> RemoveQuery:
    return RemoveQuery(message.id)
