"""The rule for the health condition `worker_failing`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec

from grampus.domain.flow.elements import element_number
from grampus.domain.health.condition import Condition, Unknown
from grampus.scheduler.core.inputs import Blame
from grampus.scheduler.core.placement.avoidance import Avoidance
from grampus.scheduler.core.placement.failure_streaks import Scope
from grampus.scheduler.core.placement.placement import WorkerCapacity

KIND = "worker_failing"
MAX_RECORDED_SCOPES = 20


def judge_failing(
    avoidance: Avoidance, listed: Sequence[Condition]
) -> Iterator[Condition | Unknown]:
    """`listed` is the list so far. A worker stays there while it is a suspect."""
    tallies = avoidance.streaks.tallies
    blamed: dict[WorkerCapacity, list[Scope]] = {}
    for scope, tally in reversed(tallies.items()):
        for worker in tally.blamed:
            if not worker.draining:
                blamed.setdefault(worker, []).append(scope)
    for worker, scopes in blamed.items():
        name, latest = worker.name, tallies[scopes[0]].blamed[worker].latest
        yield Condition(
            KIND,
            name,
            f"tasks keep failing on worker {name} but succeed on others, so they avoid it",
            f"read an error ({_log_command(*latest)}), and check the machine's"
            " mounts, packages and network. Only tasks with retries left still try it, and one"
            " success clears this. To clear it yourself after the repair:"
            f" grampus worker drain {name}; grampus worker undrain {name}",
            evidence=_evidence(worker, scopes, latest),
        )
    if others := [each.subject for each in listed if each.kind == KIND]:
        suspects = {worker.name for tally in tallies.values() for worker in tally.suspects}
        unclear = suspects - {worker.name for worker in blamed}
        yield from (Unknown(KIND, name) for name in others if name in unclear)


def _evidence(worker: WorkerCapacity, scopes: list[Scope], latest: tuple[str, int, str]) -> str:
    """Returns what the next leader needs to go on avoiding the worker. `scopes` has the newest
    first. Those for all tasks of an owner are preferred, because they cover the others."""
    kept = sorted(scopes, key=lambda scope: scope != scope.wider)[:MAX_RECORDED_SCOPES]
    named = sorted((scope.owner, scope.workflow, scope.task) for scope in kept)
    return msgspec.json.encode(Blame(worker.session, tuple(named), latest)).decode()


def _log_command(run: str, index: int, task: str) -> str:
    number = element_number(index)
    return f"grampus run logs {run} {task}" + ("" if number is None else f".{number}")
