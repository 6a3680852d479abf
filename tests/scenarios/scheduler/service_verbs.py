"""The lines of scenarios that are about services:

    services                                           the ledger is of the version with services
    host w1 endpoints=10 [memory=16] [processors=4]    a worker that runs endpoints; memory in GiB
    service web [replicas=2] [memory=4] [cpu=500] [text=v2] | scale web 3 | restart web
    answers web-1/1 | mute web-1/1 connection refused  reports of the worker
    busy w1 cpu=50 free=4                              the load of its machine

Replicas are named `web-1`, `web-2` in the order in which they were created. They have no open
requests, so one that retires ends within the same line.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from grampus.domain.workflow import Endpoint, Resources, Service, Shell, Task, Workflow
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.runs.commands import OpenWorkerSession2, pack_definition
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.commands import (
    ApplyService,
    ReportHealth,
    RestartService,
    RetireReplica,
    ScaleService,
)
from grampus.ledger.services.queries.requests import list_retiring
from grampus.ledger.versions import newest
from grampus.scheduler.core.inputs import LoadMeasured, WorkerConnected

if TYPE_CHECKING:
    from tests.scenarios.scheduler.test_scheduler_scenarios import Stage

GIB = 1 << 30


class ServiceVerbs:
    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._changes = 0

    def do(self, verb: str, words: list[str], options: dict[str, str]) -> None:
        stage, now = self._stage, self._stage.now
        name = words[0] if words else ""
        match verb:
            case "services":
                stage.propose(RaiseVersion(now, newest()))
            case "host":
                self._open(name, options)
            case "service":
                self._apply(name, options)
            case "scale":
                stage.propose(ScaleService(now, name, int(words[1]), "ann"))
            case "restart":
                stage.propose(RestartService(now, name, "ann"))
            case "answers" | "mute":
                session, n = stage.numbers[name.replace("/", "/main/")]
                self._changes += 1
                why = " ".join(words[1:])
                stage.propose(
                    ReportHealth(
                        now, session, n, self._changes, verb == "answers", 4000 + n, "", why
                    )
                )
            case "busy":
                cpu, free = int(options["cpu"]), int(options["free"]) * GIB
                stage.pending.append(LoadMeasured(stage.session_of(name), cpu, free))
            case _:
                raise AssertionError(f"no such verb: {verb}")

    def end_retiring(self) -> None:
        stage = self._stage
        for each in list_retiring(RunQueries(stage.ledger.database, GraphCache())):
            stage.propose(RetireReplica(stage.now, each.service, each.run, each.since))

    def _open(self, name: str, options: dict[str, str]) -> None:
        stage = self._stage
        command = stage.opened[name] = OpenWorkerSession2(
            stage.now, name, f"i{len(stage.log)}", "m", "b", True, "default", 1, leased=True,
            endpoints=int(options["endpoints"]), memory=int(options.get("memory", 16)) * GIB,
            processors=int(options.get("processors", 4)) * 1000,
        )  # fmt: skip
        (session,) = stage.propose(command)
        stage.names[session] = name
        stage.pending.append(WorkerConnected(session))

    def _apply(self, name: str, options: dict[str, str]) -> None:
        books = Resources(int(options.get("memory", 0)) * GIB, int(options.get("cpu", 0)))
        task = Task(
            "main", Shell(options.get("text", "serve")), slots=0, lease=-1, endpoint=Endpoint(),
            resources=books,
        )  # fmt: skip
        packed = pack_definition(Workflow(name, (task,), service=Service()).content())
        replicas = int(options["replicas"]) if "replicas" in options else None
        self._stage.propose(ApplyService(self._stage.now, name, 3, packed, replicas, "ann"))

    # -- names of replicas ------------------------------------------------------------------------

    def _names(self) -> dict[str, str]:
        """Returns the name of each replica by its run."""
        names, counts = {}, dict[str, int]()
        for run, workflow in self._stage.ledger.database.query(
            "SELECT id, workflow FROM run WHERE request LIKE 'service %' ORDER BY seq"
        ):
            counts[workflow] = counts.get(workflow, 0) + 1
            names[run] = f"{workflow}-{counts[workflow]}"
        return names

    def with_runs(self, line: str) -> str:
        """Returns a line of a scenario with the runs in place of the names of replicas."""
        return _replace(line, {name: run for run, name in self._names().items()})

    def with_names(self, lines: list[str]) -> list[str]:
        names = self._names()
        return [_replace(line, names) for line in lines]


def _replace(text: str, words: dict[str, str]) -> str:
    if not words:
        return text
    return re.sub(rf"\b({'|'.join(map(re.escape, words))})\b", lambda found: words[found[0]], text)
