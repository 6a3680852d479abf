"""Replays the transcripts of the worker core: blocks of inputs, `----`, and the instructions.

A block is one step. Its lines are inputs (see `_input`), or `+MS`, which lets time pass and fires
the timer if it is due, or `-MS`, which sets the clock back. Lines that start with `#` are remarks.
`core SLOTS` creates a new core, `killed` one from the journal of the previous core.
`pytest tests/scenarios --rewrite` writes the present instructions to the files, for a review of the
diff.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from grampus.domain.run import AttemptState, Value
from grampus.protocol import EndpointHealth, Health, Invocation, Report, Reports, Synced
from grampus.worker.core import inputs as e
from grampus.worker.core import instructions as i
from grampus.worker.core.journal_state import (
    BookedRecord,
    EndpointRecord,
    EndRequested,
    Entry,
    Forgotten,
    HealthChanged,
    JournalState,
    Launched,
    NumbersClosed,
    SessionEntry,
)
from grampus.worker.core.worker import WorkerCore
from grampus.worker.process.warden_messages import Ended, KnownAttempt
from tests.support.simulators.node.invariants.worker_core import StepChecker

START = 1_000_000
FILES = sorted(Path(__file__).parent.glob("*.txt"))


def invocation(run: str = "r1", task: str = "a", attempt: int = 1) -> Invocation:
    return Invocation(
        run=run,
        workflow="w",
        version=1,
        task=task,
        attempt=attempt,
        fencing_token=1,
        spec=b"{}",
        params=b"{}",
        tick=0,
        tz="UTC",
        bundle=None,
        inputs={},
    )


def replay(text: str) -> str:
    """Returns the transcript with the present instructions of the core."""
    player = _Player()
    return "\n\n".join(player.block(block) for block in text.strip().split("\n\n")) + "\n"


class _Player:
    def __init__(self) -> None:
        self._new(2)

    def _new(self, slots: int) -> None:
        self._core, self._checker = WorkerCore(slots), StepChecker()
        self._now, self._timer_at = START, None

    def _restart(self) -> None:
        state = JournalState()
        state.add(self._checker.journal.entries())
        self._core, self._timer_at = WorkerCore(self._core.attempts.slots.total, state), None

    def block(self, block: str) -> str:
        lines = block.split("\n----", 1)[0].split("\n")
        inputs: list[e.WorkerInput] = []
        fresh = False
        for line in lines:
            if line.startswith("#") or not line.strip():
                continue
            if line.startswith("core "):
                self._new(int(line.split()[1]))
                fresh = True
            elif line == "killed":
                self._restart()
                fresh = True
            elif line[0] in "+-":
                self._now += int(line)
                if self._timer_at is not None and self._timer_at <= self._now:
                    self._timer_at = None
                    inputs.append(e.TimerExpired())
            else:
                inputs.append(_input(line, self._now))
        if not inputs and (fresh or all(line.startswith("#") for line in lines)):
            return "\n".join(lines)
        out = self._core.step(self._now, inputs)
        self._checker.check_step(self._core, out)
        for instruction in out:
            if isinstance(instruction, i.SetTimer):
                after = instruction.after
                self._timer_at = None if after is None else self._now + after
        return "\n".join([*lines, "----", *(_format(o, self._now) for o in out)])


def _input(line: str, now: int) -> e.WorkerInput:
    name, *words = line.split()
    given = dict(word.split("=", 1) for word in words if "=" in word)
    plain = [word for word in words if "=" not in word]
    return _INPUTS[name](plain, given, now)


def _numbers(text: str) -> tuple[int, ...]:
    return tuple(int(part) for part in text.split(",") if part)


def _assign(w: list[str], g: dict[str, str], _: int) -> e.WorkerInput:
    run, task, attempt = re.split(r"[/.]", w[2])
    work, lease = invocation(run, task, int(attempt)), int(g["lease"]) if "lease" in g else None
    slots, endpoint = int(g.get("slots", "1")), None
    if "endpoint" in w:
        slots, limits = 0, [int(g[name]) if name in g else None for name in ("within", "unhealthy")]
        endpoint = EndpointRecord(None, 5_000, *limits, "secret")
    booked = None
    if "gpu" in g:
        booked = BookedRecord((g["gpu"],), int(g.get("share", "1000")), int(g.get("notice", "0")))
    return e.AssignReceived(int(w[0]), int(w[1]), slots, True, work, lease, endpoint, booked)


def _ended(w: list[str], g: dict[str, str], now: int) -> e.WorkerInput:
    code = int(g["exit"]) if "exit" in g else None
    stderr = int(g.get("stderr", "0"))
    error = g.get("error", "").replace("_", " ")
    took = int(g["took"]) if "took" in g else None
    ended = Ended(int(w[0]), now, w[1], code, error, 0, stderr, "output" in w, took=took)
    return e.WardenEnded(ended)


def _result(w: list[str], g: dict[str, str], _: int) -> e.WorkerInput:
    value = None
    if "json" in g:
        value = Value("json", g["json"].encode(), None, len(g["json"]))
    error = g.get("error", "").replace("_", " ")
    names = tuple(name for name in g.get("exception", "").split(",") if name)
    gpu = e.GpuOutcome(g["fault"].replace("_", " ")) if "fault" in g else None
    return e.ResultRead(int(w[0]), value, error, names, "broken" in w, gpu=gpu)


_INPUTS: dict[str, Callable[[list[str], dict[str, str], int], e.WorkerInput]] = {
    "connected": lambda w, g, t: e.Connected(int(w[0])),
    "disconnected": lambda w, g, t: e.Disconnected(),
    "assign": _assign,
    "kill": lambda w, g, t: e.KillReceived(int(w[0]), int(w[1]), " ".join(w[2:]), "notice" in g),
    "sync": lambda w, g, t: e.SyncReceived(
        int(w[0]),
        int(g["revision"]),
        int(g["next"]),
        _numbers(g.get("live", "")),
        _numbers(g.get("stop", "")),
        _numbers(g.get("notice", "")),
    ),
    "ack": lambda w, g, t: e.AckReceived(
        int(w[0]), _numbers(g.get("done", "")), _numbers(g.get("stale", ""))
    ),
    "prepared": lambda w, g, t: e.Prepared(int(w[0]), int(g.get("port", "0"))),
    "delayed": lambda w, g, t: e.PreparationDelayed(int(w[0]), " ".join(w[1:])),
    "upload-failed": lambda w, g, t: e.UploadFailed(int(w[0]), "disk full", int(g["for"])),
    "checked": lambda w, g, t: e.EndpointChecked(
        int(w[0]), "" if w[1:] == ["good"] else " ".join(w[1:]), t
    ),
    "foreign": lambda w, g, t: e.EndpointChecked(int(w[0]), " ".join(w[1:]), t, True),
    "relay-changed": lambda w, g, t: e.RelayChanged(),
    "health-ack": lambda w, g, t: e.HealthAckReceived(int(w[0]), ((int(w[1]), int(w[2])),)),
    "prepare-failed": lambda w, g, t: e.PrepareFailed(
        int(w[0]), AttemptState(w[1]), " ".join(w[2:])
    ),
    "result": _result,
    "warden": lambda w, g, t: e.WardenReady(
        w[0],
        (
            *(KnownAttempt(n, 0, t, False, t) for n in _numbers(g.get("running", ""))),
            *(KnownAttempt(n, None, 0, False) for n in _numbers(g.get("waiting", ""))),
            *(KnownAttempt(n, None, 0, True) for n in _numbers(g.get("ended", ""))),
        ),
    ),
    "gap": lambda w, g, t: e.ConfirmationGap(int(w[0])),
    "warden-lost": lambda w, g, t: e.WardenLost(),
    "started": lambda w, g, t: e.WardenStarted(int(w[0]), t, t),
    "ended": _ended,
    "stuck": lambda w, g, t: e.WardenStuck(int(w[0]), _numbers(w[1])),
    "stopping": lambda w, g, t: e.Stopping(),
}


def _format(instruction: i.Instruction, now: int) -> str:
    match instruction:
        case i.WriteJournal(entries):
            return f"journal  {' | '.join(map(_entry, entries))}"
        case i.ReleaseEnds(numbers):
            return f"release  {_list(list(numbers))}"
        case i.ReplaceWarden():
            return "replace  the warden"
        case i.Prepare(n, work):
            return f"prepare  {n} {work.run}/{work.task}.{work.attempt}"
        case i.LaunchAttempt(n):
            return f"launch   {n}"
        case i.EndAttempt(n, _, notice) if notice:
            return f"end      {n} with a notice of {notice}"
        case i.EndAttempt(n, after):
            return f"end      {n}{f' after {after}' if after else ''}"
        case i.CheckEndpoint(n, endpoint, after):
            return f"check    {n} port={endpoint.port} after {after}"
        case i.Send(Health(_, endpoints)):
            return f"send     {' | '.join(_health(each) for each in endpoints)}"
        case i.RecallAttempt(n):
            return f"recall   {n}"
        case i.ReadResult(n, _):
            return f"read     {n}"
        case i.Drop(n):
            return f"drop     {n}"
        case i.SetTimer(after):
            return f"timer    {'never' if after is None else f'+{after}'}"
        case i.LogLine(level, text):
            return f"{level:8} {text}"
        case i.Send(Synced() as synced):
            return (
                f"send     Synced {synced.session} revision={synced.revision} "
                f"running={_list(synced.running)} missing={_list(synced.missing)}"
            )
        case i.Send(Reports(reports)):
            return f"send     {' | '.join(_report(report) for report in reports)}"
    raise AssertionError(instruction)


def _entry(entry: Entry) -> str:
    match entry:
        case SessionEntry(session, instance):
            return f"session {session} {instance}"
        case Launched():
            return f"launched {entry.n} {entry.stem}"
        case EndRequested(n, reason, failed):
            return f"end {n} ({reason}){' failed' if failed else ''}"
        case HealthChanged():
            return _health(entry)
        case NumbersClosed(next_n, live):
            return f"closed {next_n} live={_list(live)}"
        case Forgotten(numbers):
            return f"forget {_list(numbers)}"
        case Report():
            return f"final {_report(entry)}"
    raise AssertionError(entry)


def _health(change: HealthChanged | EndpointHealth) -> str:
    reason = f" ({change.reason})" if change.reason else ""
    return f"{change.n} change {change.change} {'ready' if change.ready else 'unready'}{reason}"


def _report(report: Report) -> str:
    parts = [f"{report.session}/{report.n} {report.state}"]
    if report.exit is not None:
        parts.append(f"exit={report.exit}")
    if report.output is not None and report.output.data is not None:
        parts.append(report.output.data.decode())
    if report.error:
        parts.append(f"({report.error})")
    if report.cause:
        parts.append(f"cause={report.cause}")
    if report.exception:
        parts.append(",".join(report.exception))
    return " ".join(parts)


def _list(numbers: list[int]) -> str:
    return ",".join(str(n) for n in numbers)


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_the_worker_core_gives_the_instructions_of_the_transcript(
    path: Path, request: pytest.FixtureRequest
) -> None:
    text = path.read_text()
    now = replay(text)
    if request.config.getoption("--rewrite", False):
        path.write_text(now)
        return
    assert now == text
