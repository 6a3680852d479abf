"""Under apply version 14, warns a run if `tick.covered` makes two ticks load the same time."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from grampus.domain.run import RunState
from grampus.ledger.apply_versions import DATES_VERSION
from grampus.ledger.runs.apply.rows.warning_rows import WHOLE_RUN, add_warning, withdraw_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import RunFinished, RunRetried, RunStarted
from grampus.ledger.tick_windows.rows import NO_END, covered_before

_LOAD = """
SELECT r.workflow, r.version, c.schedule, c.start, r.tick
FROM run_coverage c CROSS JOIN run r ON r.id = c.run WHERE c.run = ? AND c.schedule != ''
"""
#: Of a run, its sub-runs, and the runs whose sub-runs it may have reused.
_DEFINITIONS = """
WITH RECURSIVE family (id) AS (
    SELECT ? UNION SELECT run FROM family CROSS JOIN origin ON owner = id AND owner != ''
    UNION SELECT source FROM family CROSS JOIN rerun ON run = id
) SELECT DISTINCT workflow, version FROM family CROSS JOIN run USING (id)
"""
_OVERLAP = """
SELECT count(*), min(tick), max(min(loaded_from), ?2), min(max(tick), ?3) FROM tick_window
WHERE schedule = ?1 AND tick > ?2 AND tick != ?3 AND loaded_from < min(tick, ?3) AND ?2 < ?3
"""
#: A run's own version may be older than the first use of `tick.covered`.
_CAUGHT_UP = """
SELECT 1 FROM tick_window WHERE schedule = ?1 AND tick > ?2 AND has_caught_up AND loaded_from < ?2
"""
_BEGINNING = "because of `tick.covered`, "
_AFTER_FAILURE = (
    "the next tick will load this run's window too. If your load appends, only retry this run"
    " before that tick starts. Any rows that it has already written may be loaded twice"
)


def warn_of_overlap(tx: RunTransaction, event: RunStarted | RunRetried | RunFinished) -> None:
    """Only successes count as loaded, so of two concurrent runs, the second to end is warned."""
    run = event.run
    if tx.version >= DATES_VERSION or (row := tx.db.one(_LOAD, (run,))) is None:
        return
    workflow, version, schedule, start, tick = row
    uses_covered = tx.graph(workflow, version).can_read_covered and any(
        tx.graph(*each).uses_covered for each in tx.db.query(_DEFINITIONS, (run,))
    )
    if not uses_covered and not tx.db.one(_CAUGHT_UP, (schedule, tick)):
        return
    withdraw_warning(tx, run, WHOLE_RUN, _BEGINNING)
    count, other, since, until = tx.db.one(_OVERLAP, (schedule, start, tick))
    if count:
        who = f"the tick of {_format_time(other)}"
        who += " has" if count == 1 else f" and {count - 1} more have"
        text = (
            f"this run includes the time from {_format_time(since)} to {_format_time(until)},"
            f" which {who} already loaded. If your load appends, check for duplicate rows"
        )
        add_warning(tx, run, _BEGINNING + text)
    elif uses_covered and isinstance(event, RunFinished) and event.state == RunState.FAILED:
        reach = covered_before(tx.db, schedule, NO_END)
        if reach is not None and reach < tick:
            add_warning(tx, run, _BEGINNING + _AFTER_FAILURE)


def _format_time(ms: int) -> str:
    """`apply` knows no time zones, and must not fail for a year that Python can't express."""
    try:
        time = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=ms)
    except OverflowError:
        return f"{ms} ms"
    return f"{time.date()} {time:%H:%M:%S} UTC"
