"""The behavior of `apply` under a released apply version never changes: servers of two releases
apply the same log, and their ledgers are compared byte by byte.

Each released version has recorded logs (`tests/promises/ledger_logs.py`). Version 1 also has
commands that are generated from a seed. The expected checksums were computed by a release. A change
that makes these tests fail needs a new apply version.
"""

from __future__ import annotations

import hashlib
import random
from functools import cache
from typing import Any

import msgspec
import pytest

from grampus.domain.run import FINAL_ATTEMPT, AttemptState, Value
from grampus.domain.workflow import Param, Retry, Schedule, Shell, Task, Workflow
from grampus.ledger import versions
from grampus.ledger.keys.commands import Delete, Put
from grampus.ledger.keys.commands import encode_command as encode_key_command
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs import commands as c
from grampus.ledger.runs.commands import Refusal, encode_command, pack_definition
from tests.promises.ledger_logs import Log, read_logs, replay, tag_of, tags_of_version

#: By seed: checksums of the answers and events, and of the ledger, as computed by the first
#: release.
RELEASED = {
    1: ("d260d6d65aff786a", "a42599ed9671bf14"),
    2: ("eab1a33d760a5aab", "b07f58628ba38b2d"),
    3: ("c109467906754e54", "77c9ca500ddfe5d3"),
}
FINAL = sorted(FINAL_ATTEMPT)


def definition(rng: random.Random, name: str) -> Workflow:
    tasks = tuple(
        Task(
            f"t{i}", Shell("true"), after=tuple(f"t{j}" for j in range(i) if rng.random() < 0.4),
            retry=Retry(max=rng.randint(0, 2), delay=rng.choice([0, 500]), jitter=0.5),
            slots=rng.randint(1, 2), max_lost=rng.randint(0, 2),
        )
        for i in range(4)
    )  # fmt: skip
    return Workflow(
        name, tasks, params=(Param("n", "int", 1),),
        on_failure=rng.choice(["stop", "continue"]), max_active_runs=rng.choice([None, 1, 2]),
        overlap=rng.choice(["allow", "skip", "queue", "cancel_old"]),
        timeout=rng.choice([None, 50]),
        schedule=Schedule(every=100, overlap=rng.choice(["allow", "skip", "queue", "cancel_old"]))
        if rng.random() < 0.7 else None,
    )  # fmt: skip


class Story:
    """Generates commands that are mostly valid, using the answers to earlier ones."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.ledger = Ledger(None)
        self.at = 1
        self.versions = {"v": 0, "w": 0}
        self.runs: list[str] = []
        self.live: list[int] = []
        self.told = hashlib.sha256()
        self.epoch: Any = self.do(c.BeginLeadership(0, "n1", 1))
        self.session: Any = self.do(
            c.OpenWorkerSession(0, "w1", "i1", "m", "b", True, "default", 6)
        )

    def apply(self, data: bytes) -> Any:
        (answer,), events = self.ledger.apply(self.ledger.applied_index + 1, 1, [data])
        said = answer.code if isinstance(answer, Refusal) else answer
        self.told.update(msgspec.json.encode((said, events)))
        return answer

    def do(self, command: Any) -> Any:
        return self.apply(encode_command(command))

    def step(self) -> None:
        rng, at = self.rng, self.at
        self.at += rng.randint(0, 20)
        name = rng.choice(sorted(self.versions))
        run = rng.choice(self.runs) if self.runs else "none"
        kind = rng.randrange(20)
        if kind == 0:
            packed = pack_definition(definition(rng, name).content())
            self.versions[name] = self.do(c.ApplyWorkflow(at, name, packed))[0]
        elif kind <= 2:
            self.runs.append(f"r{len(self.runs)}")
            version, priority = self.versions[name], rng.randint(-1, 1)
            self.do(c.SubmitRun(at, self.runs[-1], name, version, b'{"n":1}', "x", priority, at))
        elif kind <= 8:
            ready = self.ledger.database.query(
                "SELECT run, idx, attempt + 1 FROM task_run WHERE state IN ('READY', 'RETRYING')"
                " ORDER BY run, idx"
            )
            run, *task = rng.choice(ready) if ready else (run, 0, 1)
            tasks = [(task[0], task[1])]
            answer = self.do(c.StartAttempts(at + 600, self.epoch, self.session, run, tasks))
            self.live += answer if isinstance(answer, list) else []
        elif kind <= 13 and self.live:
            n = self.live.pop(rng.randrange(len(self.live)))
            state = rng.choice([AttemptState.SUCCEEDED, AttemptState.SUCCEEDED, *FINAL])
            output = Value("json", b"1", None, 1) if rng.random() < 0.5 else None
            self.do(c.ReportAttempt(at, self.session, n, state, at, 1, "e", (), output, 1, 2, 3))
        elif kind <= 15:
            self.fire(name)
        elif kind == 16:
            self.do(rng.choice([c.PauseRun, c.ResumeRun, c.CancelRun])(at, run, "ann"))
        elif kind == 17:
            self.do(c.RetryRun(at, run, rng.choice(["", "t0"]), "ann"))
        elif kind == 18:
            self.do(rng.choice([
                c.PauseWorkflow(at, name, rng.random() < 0.3), c.DeleteRun(at, run),
                c.PauseSchedule(at, name, rng.random() < 0.3, "ann"), c.Retain(at, at - 900, 2),
                c.DeleteWorkflow(at, name), c.ExpireRun(at, self.epoch, run),
            ]))  # fmt: skip
        else:
            key = rng.choice([b"/a", b"/b"])
            command = Put(at, key, b"v%d" % at) if rng.random() < 0.7 else Delete(at, key)
            self.apply(encode_key_command(command))

    def fire(self, name: str) -> None:
        """Plans the schedule, or fires or skips its next tick."""
        row = self.ledger.database.one(
            "SELECT version, next_tick, since, paused FROM schedule WHERE workflow = ?", (name,)
        )
        if row is None:
            return
        version, tick, since, paused = row
        if since is not None:
            self.do(c.PlanSchedule(self.at, self.epoch, name, version, since + 10))
        elif paused:
            skip = c.SkipTicks(
                self.at, self.epoch, name, version, tick, tick + 4, 2, tick + 9, "paused"
            )
            self.do(skip)
        else:
            run = f"{name}{tick}"
            fire = c.FireTick(self.at, self.epoch, name, version, tick, tick + 9, run, b"{}", "")
            if self.do(fire) == "run":
                self.runs.append(run)


def play(seed: int) -> tuple[str, str]:
    story = Story(seed)
    for _ in range(2_000):
        story.step()
    content = story.ledger.checksum()
    story.ledger.close()
    return story.told.hexdigest()[:16], content[:16]


@pytest.mark.parametrize("seed", RELEASED)
def test_version_1_makes_of_a_log_what_it_always_did(seed: int) -> None:
    assert play(seed) == RELEASED[seed]


RELEASED_VERSIONS = range(versions.OLDEST_APPLIED, versions.RELEASED + 1)


@cache
def replayed(entries):
    """Many logs are recorded for several versions."""
    return replay(Log("", entries))


def first_difference(recorded):
    now = replayed(tuple(map(tuple, recorded.entries)))
    sums = zip(recorded.entries, recorded.entry_sums, now.entry_sums, strict=True)
    for index, (entry, before, after) in enumerate(sums, 1):
        if before != after:
            return f"other answers or events for entry {index}, {[tag_of(each) for each in entry]}"
    return None if now.ledger_sum == recorded.ledger_sum else "other rows at the end"


@pytest.mark.rotates("version", always=[versions.RELEASED])
@pytest.mark.parametrize("version", RELEASED_VERSIONS)
def test_a_released_version_makes_of_its_recorded_logs_what_it_always_did(version):
    differences = {log.name: first_difference(log) for log in read_logs(version)}
    assert {name: found for name, found in differences.items() if found} == {}


@pytest.mark.parametrize("version", RELEASED_VERSIONS)
def test_the_recorded_logs_have_every_command_of_their_version(version):
    entries = (entry for log in read_logs(version) for entry in log.entries)
    recorded = {tag_of(command) for entry in entries for command in entry}
    assert recorded - {"raise-version"} == tags_of_version(version)
