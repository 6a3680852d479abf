"""Writes alerts in the same transaction as the change that they report. So an alert exists if and
only if that change was committed."""

from __future__ import annotations

import re
from collections.abc import Sequence

from grampus.domain.definition.labels import Labels
from grampus.domain.definition.workflow_pattern import matches_workflow
from grampus.domain.workflow import AlertKind, Notify
from grampus.ledger.alerts import loops
from grampus.ledger.alerts.chains import chain_of_alert, is_started_by_alert
from grampus.ledger.alerts.commands import RUN_CHANNEL, RuleEvent
from grampus.ledger.alerts.events import AlertRaised
from grampus.ledger.labels.rows import read_labels, split_labels
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.former_names import names_with_runs
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.overview.failures import find_failures

#: Maximum number of waiting alerts of a channel. Further ones are only counted.
MAX_WAITING = 1_000
#: Maximum length of the text of an alert, in characters.
MAX_TEXT = 500
#: Kinds of alerts about the end of a run.
_ENDS = ("failed", "recovered", "succeeded")
#: Kind of the alert that tells the other channels about one that is unreachable or in a loop.
UNDELIVERABLE = "channel"
_SPACE = re.compile(r"[ \t\r\n]+")


def raise_alert(
    tx: RunTransaction,
    at: int,
    kind: AlertKind,
    *,
    workflow: str,
    run: str = "",
    task: str = "",
    text: str,
    duration: int | None = None,
    subject: str = "",
) -> None:
    """Writes an alert for each channel that gets alerts of this kind about the workflow. `text` is
    the reason, which becomes one line. `duration` is in ms."""
    for channel in find_channels(tx, at, kind, workflow, run):
        write_alert(
            tx, at, channel, kind, workflow=workflow, run=run, task=task, text=text,
            duration=duration, subject=subject,
        )  # fmt: skip


def find_channels(
    tx: RunTransaction, at: int, kind: RuleEvent, workflow: str, run: str = ""
) -> list[str]:
    """Returns the channels that get an alert of this kind, each once. Only the newest definition of
    the workflow counts, so a change of its `notify` also holds for runs that began before it.

    Rules do not apply to the end of a run that belongs to a task of another run: that task passes
    on the outcome, and the rules apply to the other run."""
    rules = tx.db.query("SELECT events, scope, channel, tags, owners FROM alert_rule ORDER BY id")
    if rules and kind in _ENDS and _is_sub_run(tx, run):
        rules = []
    # A rule for one workflow follows it through a rename.
    names = names_with_runs(tx.db, workflow) if rules else []
    found = {
        channel: None
        for events, scope, channel, tags, owners in rules
        if kind in events.split(",")
        and (matches_workflow(scope, workflow) or scope in names)
        and _has_labels(tx, workflow, Labels(split_labels(tags), split_labels(owners)))
    }
    for notify in own_rules(tx, workflow):
        if kind in notify.on:
            found[notify.to] = None
    return list(found) if found and not is_muted(tx, at, workflow) else []


def _has_labels(tx: RunTransaction, workflow: str, wanted: Labels) -> bool:
    if not wanted:
        return True
    found = read_labels(tx.db, workflow)
    return wanted.matches(found.tags, found.owners)


def own_rules(tx: RunTransaction, workflow: str) -> Sequence[Notify]:
    """Returns the rules in the newest definition of a workflow."""
    version = tx.db.value(
        "SELECT version FROM workflow WHERE name = ? AND deleted = 0", (workflow,)
    )
    graph = None if version is None else tx.find_graph(workflow, version)
    return () if graph is None else graph.workflow.notify


def _is_sub_run(tx: RunTransaction, run: str) -> bool:
    return (
        tx.db.one("SELECT 1 FROM origin o JOIN run r ON r.id = o.owner WHERE o.run = ?", (run,))
        is not None
    )


def is_muted(tx: RunTransaction, at: int, workflow: str) -> bool:
    scopes = tx.db.query("SELECT scope FROM alert_mute WHERE until > ? ORDER BY scope", (at,))
    return any(matches_workflow(scope, workflow) for (scope,) in scopes)


def write_alert(
    tx: RunTransaction,
    at: int,
    channel: str,
    event: str,
    *,
    workflow: str = "",
    run: str = "",
    task: str = "",
    text: str,
    duration: int | None = None,
    subject: str = "",
    chain: str = "",
) -> None:
    """Writes one alert. If too many are waiting already, it is only counted.
    `chain` is for an alert that reports no run, see `chains`."""
    stop = ""
    chain = chain or chain_of_alert(tx.db, run, subject)
    if channel.startswith(RUN_CHANNEL):
        is_own = is_started_by_alert(tx, run)
        stop = loops.OWN_ALERT if is_own else loops.describe_loop(chain, workflow or event)
    revision = tx.emit(AlertRaised, at=at, keep=False, channel=channel, event=event).revision
    notification, count = loops.record_stop(tx, at, channel, stop) if stop else (None, 0)
    is_stored = count <= loops.MAX_KEPT if stop else _count_waiting(tx, channel)
    if is_stored:
        tx.db.execute(
            "INSERT INTO alert (revision, channel, event, workflow, run, task, text, at, duration,"
            " notification) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
            (
                revision, channel, event, workflow, run, task, join_lines(text), at, duration,
                notification,
            ),
        )  # fmt: skip
        if subject:
            tx.db.execute("UPDATE alert SET subject = ? WHERE revision = ?", (subject, revision))
        if chain:
            tx.db.execute("UPDATE alert SET chain = ? WHERE revision = ?", (chain, revision))
    if count == 1 and stop != loops.OWN_ALERT:
        text = f"{channel.removeprefix(RUN_CHANNEL)} was not started again, {stop}"
        for other in find_channels(tx, at, "failed", workflow):
            if not other.startswith(RUN_CHANNEL):
                write_alert(tx, at, other, UNDELIVERABLE, text=text)


def _count_waiting(tx: RunTransaction, channel: str) -> bool:
    """Counts one more alert of a channel. Returns False if too many wait to store it."""
    tx.db.execute(
        "INSERT OR IGNORE INTO alert_channel (name, waiting, omitted, opened, streak)"
        " VALUES (?, 0, 0, 0, 0)",
        (channel,),
    )
    waiting: int = tx.db.value("SELECT waiting FROM alert_channel WHERE name = ?", (channel,))
    counter = "waiting" if waiting < MAX_WAITING else "omitted"
    tx.db.execute(f"UPDATE alert_channel SET {counter} = {counter} + 1 WHERE name = ?", (channel,))
    return waiting < MAX_WAITING


def find_cause(tx: RunTransaction, graph: Graph, run: str, reason: str) -> tuple[str, str]:
    """Returns the task that caused the failure of a run, or "", and the reason. The argument
    `reason` is that of the run."""
    failed = find_failures(tx.db, graph, run)
    if not failed:
        return "", reason
    text = reason or tx.db.value(
        "SELECT reason FROM task_run WHERE run = ? AND idx = ?", (run, failed[0])
    )
    return graph.tasks[failed[0]].name, text


def join_lines(text: str) -> str:
    """Returns the text as one line of limited length. It keeps the beginning, because errors begin
    with the problem."""
    line = _SPACE.sub(" ", text[: 4 * MAX_TEXT]).strip(" ")
    return line if len(line) <= MAX_TEXT else line[: MAX_TEXT - 1] + "…"
