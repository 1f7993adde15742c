"""Raft cores with one fault each. These faults need a rare order of events, which a test in ``test_paper`` plays."""

import math
from typing import Any

from rostra.consensus.core.model import ReadMode
from rostra.consensus.core.raft import Core, Role


class CommitsOldTerms(Core):
    """Commits entries of older terms by counting."""

    def _advance_commit(self, now: float) -> None:
        start, self._term_start_index = self._term_start_index, 0
        super()._advance_commit(now)
        self._term_start_index = start


class VotesAfterRestart(Core):
    """Forgets in a restart that it promised not to vote."""

    def __init__(self, **arguments: Any) -> None:
        super().__init__(**arguments)
        self._promised_until = self._no_vote_until = -math.inf


class JoinsASentRound(Core):
    """Lets a read be confirmed by a round that was sent before it came."""

    def _read(self, context: Any, mode: ReadMode, now: float) -> None:
        if self.term_confirmed and self._reads._sent:
            self._reads._sent[-1][1].append((context, self.commit_index))
        else:
            super()._read(context, mode, now)


class ChangesBeforeOwnTerm(Core):
    """Changes the membership before an entry of its term is committed (the fault that Ongaro corrected in 2015)."""

    @property
    def term_confirmed(self) -> bool:
        return self.role is Role.LEADER


class SendsVotesAtOnce(Core):
    """Does not wait for the disk."""

    def _send_when_durable(self, message: Any) -> None:
        self._release(message, 0.0)


class LeaseFromReceipt(Core):
    """Counts promises from the wrong end."""

    def _handle_append_response(self, response: Any, now: float) -> None:
        self._send_times.sent(response.round, now)
        super()._handle_append_response(response, now)
