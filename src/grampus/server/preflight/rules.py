"""Decides what a preflight sends, and what its results mean. It does no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec

from grampus.api.service_calls import ServiceReply
from grampus.domain.answer_quality import Quality, is_miss, rate_answer
from grampus.domain.model import Manifest
from grampus.domain.service import (
    REJECT_DIFFERENT,
    REJECT_FAILED,
    confirmation_advice,
    finish_command,
)
from grampus.ledger.services.queries.preflights import Preflight

#: How long a worker gets to begin starting the live version of a service that was asleep.
PLACEMENT_MS = 5_000
#: A version may miss one recorded request, or this share of them, but not all.
MAX_MISSED = 0.05
_EMBEDDING_OUTPUTS = {"embedding", "embeddings", "sentence_embedding"}
_FAULTS = {
    Quality.EMPTY: "returned empty values for",
    Quality.NON_FINITE: "returned NaN, infinity or null for",
    Quality.REFUSED: "refused",
    None: "failed on",
}


class Verdict(NamedTuple):
    has_passed: bool
    cause: str
    #: The action that rejects the version, if it hasn't passed.
    rejection: str = "reject"
    #: How to serve a version that is rejected in its preflight.
    advice: str = ""

    @property
    def reason(self) -> str:
        return f"{self.cause}. {self.advice}" if self.advice else self.cause


def computes_embeddings(manifest: Manifest) -> bool:
    """Goes by the name of an output, or by the pooling layer of sentence-transformers."""
    outputs = () if manifest.signature is None else manifest.signature.outputs
    has_pooling = any(file.path.endswith("_Pooling/config.json") for file in manifest.files)
    return has_pooling or any(each.name in _EMBEDDING_OUTPUTS for each in outputs)


def is_due(preflight: Preflight, now: int) -> bool:
    """Returns True once the next version answers, and the live one does too or isn't going to."""
    since, live = preflight.following.answers_since, preflight.live
    if since is None:
        return False
    if live.answers_since is not None or not preflight.is_replayed:
        return True
    return not live.is_starting and now - since >= PLACEMENT_MS


def make_up_requests(example: dict[str, Any]) -> list[bytes]:
    """Returns a replica's row of placeholders, and the same row with ones for its zeros, because a
    good model may divide by an input."""
    inputs = example.get("inputs")
    if not inputs or not all(each["data"] for each in inputs):
        return []
    ones = [each | {"data": [_raise_zero(value) for value in each["data"]]} for each in inputs]
    return list(dict.fromkeys(msgspec.json.encode({"inputs": each}) for each in (inputs, ones)))


def _raise_zero(value: Any) -> Any:
    return value + 1 if type(value) in (int, float) and not value else value


def is_handled(reply: ServiceReply) -> bool:
    """Some empty outputs are fine: a better detector may find nothing in a request."""
    return rate_answer(reply.status, reply.output) in (Quality.GOOD, Quality.EMPTY)


class BlankOutputs:
    """Finds out whether the next version always leaves empty what the live one fills."""

    def __init__(self) -> None:
        self._has_full_answer = False
        self._filled: frozenset[int] = frozenset()
        self._live: list[ServiceReply] = []

    def add(self, reply: ServiceReply) -> bool:
        """Takes an answer of the next version. Returns True if the live one's is needed too."""
        if not is_handled(reply):
            return False
        self._has_full_answer |= reply.output is Quality.GOOD
        self._filled |= reply.filled
        return not (self._has_full_answer or self.are_found)

    def add_live(self, reply: ServiceReply | None) -> None:
        if reply is not None and is_handled(reply):
            self._live.append(reply)

    @property
    def are_found(self) -> bool:
        return not self._has_full_answer and any(
            is_miss(Quality.EMPTY, self._filled, each.output, each.filled) for each in self._live
        )


def judge_example(service: str, what: str, replies: Sequence[ServiceReply]) -> Verdict:
    """`replies` are the next version's, to the forms of an example that the live one handles."""
    if any(map(is_handled, replies)):
        return Verdict(True, f"it handled {what}")
    fault = _FAULTS[rate_answer(replies[0].status, replies[0].output)]
    return refuse(service, f"it {fault} {what}{_quote_error(replies[0])}")


def find_recorded_fault(replies: Sequence[ServiceReply], what: str = "recorded requests") -> str:
    """`replies` are the next version's, to recorded requests that either version handles. The text
    quotes no error, because that can have recorded values, and viewers see it."""
    missed = [each for each in replies if not is_handled(each)]
    if len(missed) <= max(1, MAX_MISSED * len(replies)) and not 0 < len(missed) == len(replies):
        return ""
    faults = dict.fromkeys(_FAULTS[rate_answer(each.status, each.output)] for each in missed)
    return f"it {' or '.join(faults)} {len(missed)} of {len(replies)} {what}"


def refuse(service: str, reason: str) -> Verdict:
    advice = f"To serve it anyway, run {finish_command(service)}"
    return Verdict(False, reason, REJECT_FAILED, advice)


def hold_back(service: str, reason: str) -> Verdict:
    """For a version that works, but gives different answers."""
    return Verdict(False, reason, REJECT_DIFFERENT, confirmation_advice(service))


def _quote_error(reply: ServiceReply) -> str:
    try:
        return f" ({str(msgspec.json.decode(reply.body)['error'])[:300]})"
    except (msgspec.DecodeError, KeyError, TypeError):
        return ""
