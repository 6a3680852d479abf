"""What must hold after the faults, by the ledger and by the lines that the tasks wrote."""

from __future__ import annotations

from collections import Counter, defaultdict
from datetime import timedelta
from itertools import pairwise

from grampus.ids import content_hash
from grampus.sdk.client import Client
from tests.soak.cluster.workload import DAYS, SECRET, TICK_S, Workload
from tests.support.processes.node import until

#: Seconds for the work that is left, and for alerts, which may be held back for a minute.
WORK_OFF = 240.0


def check_all(work: Workload) -> Counter[str]:
    """Lets the work end. Returns what was done."""
    (work.place / "over").touch()
    work.ask(lambda client: client.pause_schedule("ticking"))
    with work.ground.client(60) as client:
        until(lambda: client.backfills.show(work.backfill).final, WORK_OFF, 0.5)
        for run in (work.long, *work.keyed.values(), *work.failing):
            client.wait(run, WORK_OFF)
        for workflow in ("ticking", "daily", "part"):
            for each in list(client.runs(workflow)):
                assert client.wait(each.id, WORK_OFF).state == "SUCCEEDED", each
        _runs(work, client)
        _ticks(client)
        counts = check_lines(work)
        _alerts(work, client)
        assert client.pools.show("dwh").used == 0
        check_ledgers(client)
        check_files(work)
    for log in work.ground.folder.glob("*.log"):
        for word in ("Traceback", "keys and locks", SECRET):
            assert word not in log.read_text(), f"{log} has {word}"
    return counts


def check_files(work: Workload) -> None:
    """Every file that was stored has its bytes, and every one that the ledger names has a copy."""
    with work.ground.client(60) as client:
        for path, hash in work.files.items():
            assert content_hash(client.notes.get(path).content) == hash, path
        found = client.check_files()
    assert (found.lost.count, found.unreachable.count) == (0, 0), found


def check_ledgers(client: Client) -> None:
    index = client.begin_check().index
    until(lambda: client.ledger_check(index).complete, every=0.2)
    assert {each.state for each in client.ledger_check(index).servers} == {"same"}


def _runs(work: Workload, client: Client) -> None:
    assert {run.id for run in client.runs("main")} == set(work.keyed.values())
    assert len(list(client.runs("part"))) == len(work.keyed)
    assert client.run(work.long).state == "SUCCEEDED"
    assert len(client.task(work.long, "kept").attempts) == 1
    lines = work.lines()
    for key, run in work.keyed.items():
        assert client.submit("main", key=key).id == run
        assert client.run(run).state == "SUCCEEDED", run
        ended = [task for what, of, task, *_ in lines if (what, of) == ("end", run)]
        assert (len(set(ended)), ended[-1]) == (6, "clean"), (run, ended)
        printed = "".join(piece.text for piece in client.logs(run, "make"))
        assert printed.strip(), f"the log of {run} is missing"
        assert SECRET not in printed


def _ticks(client: Client) -> None:
    ticks = sorted(run.tick for run in client.runs("ticking"))
    assert {later - tick for tick, later in pairwise(ticks)} == {timedelta(seconds=TICK_S)}, ticks
    days = sorted(run.tick.day for run in client.runs("daily") if run.backfill)
    assert days == list(range(1, DAYS + 1))


def check_lines(work: Workload) -> Counter[str]:
    starts: dict[tuple[str, str], list[tuple[int, int]]] = defaultdict(list)
    ends: Counter[tuple[str, str]] = Counter()
    for what, run, task, attempt, token in work.lines():
        assert what in ("start", "end"), (what, run, task, attempt)
        if what == "start":
            starts[run, task].append((int(attempt), int(token)))
        else:
            ends[run, task] += 1
    for task, each in starts.items():
        assert ends[task], f"{task} never ran to its end"
        for before, after in pairwise(each):
            assert before[0] < after[0], f"an attempt of {task} ran twice, or too late: {each}"
            assert before[1] < after[1], f"the fencing token of {task} did not rise: {each}"
    return Counter({
        "tasks": len(starts),
        "tasks that started again": sum(len(each) > 1 for each in starts.values()),
        "tasks that ran to their end twice": sum(count > 1 for count in ends.values()),
    })  # fmt: skip


def _alerts(work: Workload, client: Client) -> None:
    """A message may arrive twice, but only with the same idempotency key."""

    def told() -> list[str]:
        messages = {each.headers["idempotency-key"]: each.body for each in list(work.web.received)}
        return sorted(alert["run"] for body in messages.values() for alert in body["alerts"])

    assert {str(client.run(run).state) for run in work.failing} == {"FAILED"}
    until(lambda: set(told()) >= set(work.failing), WORK_OFF, 0.5)
    assert told() == sorted(work.failing)
