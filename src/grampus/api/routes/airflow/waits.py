"""Passes the state of a try from one attempt to the next. The log only has it encrypted."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.api.problems import unwrap_answer
from grampus.domain.airflow.requests import HandOver
from grampus.errors import Refused
from grampus.ledger.airflow.commands import HandOverTry
from grampus.ledger.airflow.waits import read_hand_over
from grampus.ledger.runs.views import LiveAttemptView


async def store_hand_over(backend: Backend, attempt: LiveAttemptView, asked: HandOver) -> object:
    key, sealed = "", b""
    if asked.state:
        key, sealed = await backend.vault.seal_wait(attempt.run, asked.state)
    at, plain = backend.clock.now(), replace(asked, state="")
    command = HandOverTry(at, attempt.run, attempt.task, attempt.attempt, plain, key, sealed)
    return unwrap_answer(await backend.propose(command))


async def open_hand_over(backend: Backend, attempt: LiveAttemptView) -> HandOver:
    found = await backend.reads.query(read_hand_over, attempt.run, attempt.task)
    if found is None:
        raise Refused(f"no earlier attempt of {attempt.task} has handed its try over")
    plain, key, sealed = found
    return replace(plain, state=backend.vault.open_wait(attempt.run, key, sealed)) if key else plain
