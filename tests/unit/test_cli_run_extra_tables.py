"""`run show` keeps its tables of usage and start-up for the runs where they matter."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from grampus.cli.run.summary import _print_startups
from grampus.cli.run.usage import print_usage
from grampus.domain.training.outcome import FIRST_RUN


@pytest.mark.parametrize(
    ("seconds", "limit", "reason", "tables"),
    [
        (2, 0, FIRST_RUN, []),
        (10, 0, FIRST_RUN, ["USED", "START-UP"]),
        (2, 1 << 30, FIRST_RUN, ["USED"]),
        (2, 0, "it sets GRAMPUS_WARM = False", ["START-UP"]),
    ],
)
def test_which_tables_appear(capsys, seconds, limit, reason, tables):
    start = datetime(2026, 1, 1, tzinfo=UTC)
    attempt = SimpleNamespace(
        task="a", attempt=1, started=start, ended=start + timedelta(seconds=seconds),
        startup=1000 * seconds, cold_reason=reason,
        usage=SimpleNamespace(memory=1, memory_limit=limit, cpu_limit=0, cpu_time=1, gpu_busy=None),
    )  # fmt: skip
    tasks = [SimpleNamespace(name="a", attempts=[attempt], members=[])]
    print_usage(tasks)
    _print_startups(tasks)
    shown = capsys.readouterr().out
    assert [name for name in ("USED", "START-UP") if name in shown] == tables
