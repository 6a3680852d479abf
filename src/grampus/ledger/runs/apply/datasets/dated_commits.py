"""Commits what a date has written to partitions, as its layer in each of them.

The table gets the top of each stack. So an older date takes no partition back in time, and a date
that runs again takes its earlier writes away.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from grampus.domain.datasets.layers import (
    NO_DATE,
    Layer,
    Stack,
    find_overruling,
    find_top,
    with_layer,
)
from grampus.domain.datasets.partition_names import LOOSE, depth_of, select, takes_all
from grampus.domain.datasets.partition_states import ABSENT, EXPIRED
from grampus.domain.schedules.outdated import OVERRULED
from grampus.ledger.runs.apply.datasets.partition_commits import Changes, Commit, add_partitions
from grampus.ledger.runs.apply.datasets.stack_rows import outdate_writer, save_stacks
from grampus.ledger.runs.apply.datasets.versions import Source
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.dated_writers import DatedWriter, is_repair_of_outdated
from grampus.ledger.runs.dataset_rows import latest_key
from grampus.ledger.runs.partition_stacks import (
    BELOW,
    Stacks,
    read_files,
    read_stacks,
    read_stored,
    read_written,
)
from grampus.storage.sqlite import Database

_DRAFTED = "SELECT DISTINCT part FROM partition_write WHERE name = ? AND line = ?"


class Restack(NamedTuple):
    """What a commit makes of the stacks that it touches."""

    old: Stacks
    new: Stacks
    #: The partitions that the date has written before, and no longer does.
    withdrawn: list[str]
    #: Those that it can't build again, because of `Place.is_buried`.
    buried: list[str]

    def changes(self, now: int) -> Changes:
        """A partition stays as it is if the layer that is uncovered is no longer kept."""
        tops = {x: find_top(stack, now) for x, stack in self.new.items() if not x.endswith(BELOW)}
        return {part: top.content for part, top in tops.items() if top.content != EXPIRED}


def plan_commit(db: Database, writer: DatedWriter, commit: Commit) -> Restack:
    written = _read_left(db, writer, commit)
    old = read_stacks(db, commit.name, commit.line, written)
    files = read_files(db, {id for id in written.values() if id is not None})
    new, buried = dict[str, Stack](), []
    for part, id in written.items():
        place = writer.place_in(old[part])
        if id is None and (place.is_buried or place.base.content == ABSENT):
            continue
        id, fingerprint = (
            (place.base.content, place.base.fingerprint) if id is None else (id, files[id][0])
        )
        layer = writer.layer._replace(content=id, fingerprint=fingerprint)
        new[part] = with_layer(old[part], layer, place)
        if place.is_buried:
            buried.append(part)
    # If each element looked at the whole date, a `map` would take quadratic time.
    is_whole = not writer.is_element
    gone = plan_withdrawal(db, writer, commit.line, has_ended=True, is_whole=is_whole, but=new)
    return Restack({**old, **gone.old}, {**new, **gone.new}, gone.withdrawn, buried)


def _read_left(db: Database, writer: DatedWriter, commit: Commit) -> dict[str, int | None]:
    """Returns what a writer has left in each partition that it stands for. None means its base."""
    name, line, selectors = commit.name, commit.line, writer.selectors
    if not writer.layer.replaces:
        named = () if takes_all(selectors) else writer.read_parts(latest_key(db, name, line))
        return {**dict.fromkeys(sorted(named)), **commit.changes}
    if selectors and takes_all(selectors):
        return dict(commit.changes)
    folders = [each for each in selectors or [""] if not each or depth_of(each) < commit.depth]
    if not folders:
        return dict(commit.changes)
    covered = writer.read_parts(latest_key(db, name, line))
    covered.update(each + BELOW for each in folders)
    return {**dict.fromkeys(sorted(covered), ABSENT), **commit.changes}


def plan_withdrawal(
    db: Database,
    writer: DatedWriter,
    line: str,
    *,
    has_ended: bool,
    is_whole: bool,
    but: Iterable[str] = (),
) -> Restack:
    """Takes away the layers of the date's tasks that its run doesn't have, and with `has_ended`
    those of the writer, except in the partitions `but`. A run with other params may be meant for
    other partitions, so it leaves those that it doesn't name. Without `is_whole`, it only looks
    at the writer's own layers."""

    def is_over(via: str) -> bool:
        if has_ended and _is_within(via, writer.layer.via):
            return True
        return bool(via) and writer.state_of(via) is None

    rows = read_written(db, writer.name, writer.layer, whole_date=is_whole)
    parts = {part for part, via in rows if is_over(via)}.difference(but)
    old = read_stored(db, writer.name, line, parts)
    is_exact = has_ended and not takes_all(writer.selectors)
    named = set(select(writer.selectors, parts)[0] if is_exact else ())
    new = {}
    for part, stack in sorted(old.items()):
        own = [x for x in stack if x.has_date_of(writer.layer) and is_over(x.via)]
        own = [x for x in own if x.params == writer.layer.params or part in named]
        if own and not _is_under_floor(stack, own[0]):
            new[part] = [each for each in stack if each not in own]
    withdrawn = [part for part in new if part != LOOSE and not part.endswith(BELOW)]
    return Restack(old, new, withdrawn, [])


def _is_within(via: str, task: str) -> bool:
    return via == task or via.startswith((f"{task}.", f"{task}/"))


def _is_under_floor(stack: Stack, layer: Layer) -> bool:
    """Such a layer has to stay, because the floor still has its rows."""
    return not layer.replaces and any(x.is_floor for x in stack[stack.index(layer) :])


def commit_stacks(
    tx: RunTransaction, writer: Layer, commit: Commit, plan: Restack, source: Source
) -> int | None:
    """Like `add_partitions`. A change that only the layers show is a version too, so that it can
    be undone, and the drafts of other runs notice it."""
    is_new = any(_outline(plan.old[part]) != _outline(stack) for part, stack in plan.new.items())
    commit = commit._replace(changes={**commit.changes, **plan.changes(source.at)})
    wrote = add_partitions(tx, commit._replace(has_layers=True, is_forced=is_new), source)
    key = latest_key(tx.db, commit.name, commit.line)._replace(trial=commit.line)
    save_stacks(tx, key, plan.old, plan.new, writer.date)
    if not commit.line and writer.date != NO_DATE:
        _overrule(tx, source.at, writer, commit.name, plan)
    return wrote


def _outline(stack: Stack) -> list[tuple[int, str, str]]:
    return [(each.date, each.workflow, each.fingerprint) for each in stack]


def _overrule(tx: RunTransaction, at: int, writer: Layer, name: str, plan: Restack) -> None:
    """A later date that hides a correction has to run again, to fetch it from the source."""
    later: dict[tuple[str, int, str], tuple[Layer, str]] = {}
    for part, stack in sorted(plan.new.items()):
        if top := find_overruling(plan.old[part], stack, writer, at):
            later.setdefault((top.schedule, top.date, top.via), (top, part))
    for top, part in (
        () if not later or is_repair_of_outdated(tx.db, writer.top) else later.values()
    ):
        shown = f"{name}/{part}".rstrip("/")
        if top.is_floor:
            add_warning(tx, writer.top, describe_hidden(shown), counts=False)
        else:
            outdate_writer(tx, top, OVERRULED + shown, writer.date)


def describe_hidden(shown: str) -> str:
    return (
        f"{shown} didn't change, because it has newer data that doesn't belong to a date, such as"
        " a put. To replace that, run the latest date that writes it again"
    )


def publish_partitions(
    tx: RunTransaction, writer: DatedWriter | None, commit: Commit, draft: str, source: Source
) -> int | None:
    """Adds the changes and the layers of the line `draft` to its outer line."""
    rows = tx.db.query(_DRAFTED, (commit.name, draft))
    parts = [part for (part,) in rows]
    if not parts:
        return add_partitions(tx, commit, source)
    old = read_stacks(tx.db, commit.name, commit.line, parts)
    plan = Restack(old, read_stored(tx.db, commit.name, draft, parts), [], [])
    return commit_stacks(tx, writer.layer if writer else Layer(NO_DATE), commit, plan, source)
