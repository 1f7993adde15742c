"""Logs each question and its result at level DEBUG, as Consul's agent does."""

from __future__ import annotations

import logging

from dnslib import QTYPE, RCODE, DNSError, DNSRecord

from rostra.dns.core.wire import Transport

log = logging.getLogger("rostra.dns")


def is_enabled() -> bool:
    """Whether questions are logged at the current log level."""
    return log.isEnabledFor(logging.DEBUG)


def log_answer(response: bytes, transport: Transport, client: str) -> None:
    """Logs a response that is about to be sent. The question is read from the response, which repeats it (RFC 1035 section 4.1.2) unless
    the message had no valid question."""
    try:
        said = DNSRecord.parse(response)
    except DNSError:
        return
    question = said.questions[0] if said.questions else None
    about = {
        "question": "" if question is None else str(question.qname),
        "type": "" if question is None else QTYPE.get(question.qtype),
        "rcode": RCODE.get(said.header.rcode),
        "answers": len(said.rr),
        "from": client,
        "network": transport.value,
    }
    log.debug("question answered", extra=about)
