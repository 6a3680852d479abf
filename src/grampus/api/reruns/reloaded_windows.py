"""Shows both windows where a plan repairs the readers of a reload by hand.

Before `format: 3`, a run without a tick can stand for the newest date. If its tasks take their
window from somewhere that Grampus can't see, it has loaded other rows than that date did.
"""

from __future__ import annotations

from collections.abc import Collection

from grampus.api.responses import local_text
from grampus.domain.access.visible import Visible
from grampus.domain.schedules.outdated import Date
from grampus.domain.schedules.window import Window
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import find_window

_MAX_NOTES = 10
#: The stale links to a date that was reloaded, with its workflow, its own run and the reload.
_RELOADS = """
SELECT l.schedule, l.tick, v.workflow, v.run, v.top FROM tick_link l INDEXED BY tick_link_stale
CROSS JOIN tick_version v ON v.used = l.used AND v.date BETWEEN l.first AND l.last
WHERE l.stale > 0 AND v.before_reload IS NOT NULL
"""


def describe_reloads(queries: RunQueries, dates: Collection[Date], visible: Visible) -> list[str]:
    rows = queries.database.query(_RELOADS)
    reloads = {
        (workflow, run, reload)
        for schedule, tick, workflow, run, reload in rows
        if (schedule, tick) in dates and visible.has(workflow)
    }
    notes = []
    for workflow, run, reload in sorted(reloads)[:_MAX_NOTES]:
        if (own := find_window(queries, run)) and (by_hand := find_window(queries, reload)):
            notes.append(
                f"Run {reload} of {workflow} was started by hand, with the window"
                f" {_describe(by_hand)}. It stands for the date with the window {_describe(own)}."
                " If it has loaded other rows, first load that date again: grampus run start"
                f" {workflow} --tick {local_text(own.end, own.tz)}"
            )
    return notes


def _describe(window: Window) -> str:
    begin, end = (local_text(ms - ms % 1000, window.tz) for ms in (window.begin, window.end))
    return f"{begin} to {end}"
