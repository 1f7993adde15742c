"""Masks the parts of a response that differ between agents."""

import re

from .conftest import Response

OWN_HEADERS = ("x-rostra-", "x-consul-default-acl-policy")
OF_CONNECTION = {"date", "content-length", "transfer-encoding", "x-consul-index"}


def masked(response: Response) -> tuple[int, dict[str, str], bytes]:
    body = re.sub(rb'"(Create|Modify)Index": \d+', rb'"\1Index": N', response.body)
    body = re.sub(rb"current modify index \d+", b"current modify index N", body)
    body = re.sub(rb'"ID": "[0-9a-f-]{36}"', b'"ID": "UUID"', body)
    headers = {name: value for name, value in response.headers.items() if name not in OF_CONNECTION and not name.startswith(OWN_HEADERS)}
    return response.status, headers, body
