"""Python tasks get what their annotations say: in this process, and at a worker cold and warm."""

from __future__ import annotations

import importlib
from datetime import date
from pathlib import Path

import pytest

from tests.support.processes.node import Ground, until

SOURCE = """
from __future__ import annotations

import enum
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Literal, Optional

from grampus import task, workflow


class Level(enum.Enum):
    LOW = 1
    HIGH = 2


@task
def show(
    day: date, at: datetime, price: Decimal, level: Level, days: list[date], rate: float,
    pair: tuple[int, str], until: Optional[date], folder: Path, plain,
) -> str:
    command = Path("/proc/self/cmdline").read_text()
    print("warm" if "worker.warm_pool.forkserver_main" in command else "cold")
    return repr((day, at, price, level, days, rate, pair, until, folder, plain))


@workflow
def typed(
    day: date,
    at: datetime = datetime(2026, 1, 2, 3),
    price: Decimal = Decimal("1.10"),
    level: Level = Level.LOW,
    days: list[date] = [date(2026, 1, 31)],
    rate: float = 1,
    pair: tuple[int, str] = (1, "a"),
    until: date | None = None,
    folder: Path = Path("/data"),
    mode: Literal["full", "delta"] = "full",
):
    show(day, at, price, level, days, rate, pair, until, folder, day)
"""
SEEN = (
    "(datetime.date(2026, 2, 1), datetime.datetime(2026, 1, 2, 3, 0), Decimal('1.10'), "
    "<Level.HIGH: 2>, [datetime.date(2026, 1, 31)], 1.0, (1, 'a'), datetime.date(2026, 3, 1), "
    "PosixPath('/data'), datetime.date(2026, 2, 1))"
)


def test_a_task_gets_what_its_annotations_say_wherever_it_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ground = Ground(tmp_path)
    file = ground.write("typed.py", SOURCE)
    given = {"day": date(2026, 2, 1), "level": 2, "until": "2026-03-01", "folder": Path("/data")}
    monkeypatch.syspath_prepend(tmp_path)
    assert importlib.import_module("typed").typed.local(**given).outputs["show"] == SEEN
    places = set()
    with ground.up(slots=2), ground.client() as client:
        client.apply(file)

        def both() -> bool:
            run = client.wait(client.submit("typed", given).id, 30).id
            assert client.result(run, "show") == SEEN
            places.add("".join(piece.text for piece in client.logs(run)).strip())
            return places == {"cold", "warm"}

        until(both)
