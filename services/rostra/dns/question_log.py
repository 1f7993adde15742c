"""Logs each question and its result at level DEBUG, as Consul's agent does."""

import logging

from dnslib import QTYPE, RCODE, DNSBuffer, DNSError, DNSHeader, DNSQuestion

from rostra.dns.core.wire import Transport

log = logging.getLogger("rostra.dns")


def is_enabled() -> bool:
    """Whether questions are logged at the current log level."""
    return log.isEnabledFor(logging.DEBUG)


def log_answer(response: bytes, transport: Transport, client: str) -> None:
    """Logs a response that is about to be sent. The question is read from the response, which repeats it (RFC 1035 section 4.1.2) unless
    the message had no valid question. The records are not parsed, because those of a recursor can contain any bytes."""
    buffer = DNSBuffer(response)
    try:
        header = DNSHeader.parse(buffer)
        question = DNSQuestion.parse(buffer) if header.q else None
    except DNSError:
        return
    about = {
        "question": "" if question is None else str(question.qname),
        "type": "" if question is None else QTYPE.get(question.qtype),
        "rcode": RCODE.get(header.rcode),
        "answers": header.a,
        "from": client,
        "network": transport.value,
    }
    log.debug("request served", extra=about)
