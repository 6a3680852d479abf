"""Two ticks whose partitions get one name when the clocks go back."""

from datetime import UTC, datetime

import msgspec
import pytest

from grampus.domain.datasets.selectors import render_selectors
from grampus.domain.workflow import Schedule
from grampus.ledger.runs.dataset_rows import read_selectors
from grampus.ledger.runs.flow_commands import AddSelectors
from grampus.ledger.runs.queries.windows import find_window
from tests.support.worlds.datasets_site import Site
from tests.support.worlds.table_site import TableSite, writes


class ZonedSite(TableSite):
    def _work(self, key, kind, task, date):
        window = find_window(self.queries(), key[0])
        scope = {"tick": window.scope(), "params": {}, "tasks": {}}
        row = msgspec.json.encode(render_selectors(task, scope))
        self.do(AddSelectors(self.now, self.scheduler.epoch, *key, ((key[1], row),)))
        Site._work(self, key, kind, task, date)


@pytest.mark.parametrize(
    ("name", "tz", "warned", "partitions"),
    [
        ("tick.end | strftime('%Y-%m-%dT%H')", "America/Los_Angeles", [2], 4),
        ("tick.start | strftime('%Y-%m-%dT%H')", "America/Los_Angeles", [3], 4),
        ("tick.end | strftime('%Y-%m-%dT%H')", "UTC", [], 5),
        ("tick.end | strftime('%Y-%m-%dT%H%z')", "America/Los_Angeles", [], 5),
        ("tick.date", "America/Los_Angeles", [], 1),
    ],
)
def test_two_ticks_that_get_one_name_when_the_clocks_go_back(name, tz, warned, partitions):
    site, midnight = ZonedSite(), int(datetime(2026, 11, 1, 7, tzinfo=UTC).timestamp() * 1000)
    schedule = Schedule(cron="0 * * * *", tz=tz, paused=True)
    site.publish("load", writes(f"hour={{{{ {name} }}}}"), schedule=schedule)

    def warns(hour):
        run = site.start("load", midnight + hour * 3_600_000)
        warning = site.seen(run)[1]
        (part,) = read_selectors(site.db, run, 0, "sales")
        site.succeed(site.attempt_of(run), {part: run})
        return "`tz: UTC`" in warning and part in warning

    assert [hour for hour in range(5) if warns(hour)] == warned
    assert len(site.table()) == partitions
    if warned:  # Running the earlier one again loses the later one.
        assert warns(warned[0] - 1)
