"""`--only outdated --wait`: repeats a repair until nothing in its scope is outdated.

One round usually does it, because its plan looks ahead. Another follows if a date has written new
partitions, or ones that an older date of its own workflow reads.
"""

from __future__ import annotations

import os
import shlex
import warnings
from collections import Counter
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec

from grampus.cli.backfill.progress import EXIT, advise_next, note_detached, watch_backfill
from grampus.cli.backfill.summary import name_outdated, name_pause, print_backfill, short_time
from grampus.cli.deadline import TimeoutReached, deadline
from grampus.cli.options import INTERRUPTED, Format
from grampus.cli.output import count_text, escape, note, print_data, print_json
from grampus.cli.run.rerun_plan import find_dependents, name_dependents
from grampus.errors import Forbidden, Refused
from grampus.ids import BACKFILL_PREFIX, run_id
from grampus.sdk.http.waiting import despite_elections

if TYPE_CHECKING:
    from grampus.sdk.answers import Backfill, BackfillPreview
    from grampus.sdk.client import Client

#: How often the very same dates are repaired. Then something else must be changing their inputs.
MAX_REPEATS = 3


@dataclass
class Repair:
    client: Client
    workflow: str
    first: str | None
    last: str | None
    dependents: bool
    without_run: str
    max_parallel: int
    max_failed: int
    looks_ahead: bool = True
    #: The backfills of all rounds, as they were last seen.
    backfills: dict[str, Backfill] = field(default_factory=dict)
    rounds: int = 0
    circle: tuple[str, ...] = ()

    def preview(self) -> BackfillPreview:
        """If looking ahead leads to a workflow that the user may not run, each round takes one
        step."""
        preview = self.client.backfills.preview
        if self.looks_ahead:
            try:
                return preview(**self._scope(), since=next(iter(self.backfills), None))
            except Forbidden:
                self.looks_ahead = False
        return preview(**self._scope())

    def finish(self, plan: BackfillPreview, output: Format, timeout: int | None) -> int:
        """Begins with a plan that has been shown. Returns the exit code."""
        try:
            with deadline(timeout):
                return self._repeat(plan, output)
        except (KeyboardInterrupt, TimeoutReached) as stop:
            if active := [id for id, view in self.backfills.items() if not view.final]:
                note_detached(active[0], timeout if isinstance(stop, TimeoutReached) else None)
            note(f"  to repair whatever is left after that: {self._command()}")
            return INTERRUPTED
        finally:
            if output is Format.json and self.backfills:
                views = list(self.backfills.values())
                more = {"rounds": self.rounds, "backfills": views, "circle": self.circle}
                print_json(msgspec.structs.asdict(views[0]) | more)

    def _repeat(self, plan: BackfillPreview, output: Format) -> int:
        repeats = Counter[frozenset[object]]()
        while plan.runs:
            dates = frozenset((each.schedule, each.tick) for each in plan.dates)
            repeats[dates] += 1
            if plan.circle or repeats[dates] > MAX_REPEATS:
                self._give_up(plan)
                return 1
            if plan.obstacle is not None:
                raise Refused(plan.obstacle)
            if self.rounds:
                note(f"round {self.rounds + 1}: {_count_dates(plan)}")
            if code := self._follow(self._start(output), output):
                return code
            plan = despite_elections(self.preview)
        self._refresh()
        runs = count_text(sum(view.succeeded for view in self.backfills.values()), "run")
        scope = f"{self.workflow}{' or its dependents' * self.dependents}"
        in_range = " in that range" if self.first or self.last else ""
        note(f"after {runs}, no date of {scope} is outdated{in_range}")
        for view in {x.workflow: x for x in self.backfills.values() if x.outdated}.values():
            name_outdated(view)
        return 0

    def _start(self, output: Format) -> list[Backfill]:
        """Returns the backfills of a new round."""
        start = partial(
            self.client.backfills.start,
            max_parallel=self.max_parallel,
            max_failed=self.max_failed,
            id=BACKFILL_PREFIX + run_id(os.urandom(8)),
            **self._scope(),
        )
        with warnings.catch_warnings(action="ignore"):  # The plan has shown them.
            main = despite_elections(start)
        self.backfills[main.id] = main
        self.rounds += 1
        if self.rounds == 1 and output is Format.text:
            print_data(main.id)
        name_pause(main)
        find = name_dependents if self.rounds == 1 else find_dependents
        others = despite_elections(partial(find, self.client, main.id)) if main.dependents else []
        self.backfills.update((view.id, view) for view in others)
        return [main, *others]

    def _follow(self, views: list[Backfill], output: Format) -> int:
        """Waits for a round. It outlasts a failure, so that the command can be repeated at once."""
        code = 0
        for id in [view.id for view in views]:
            view = self.backfills[id] = despite_elections(partial(watch_backfill, self.client, id))
            if output is Format.text and (self.rounds == 1 or view.state != "SUCCEEDED"):
                print_backfill(view)
            advise_next(view)
            code = code or EXIT.get(view.state, 1)
            if view.state == "PAUSED":
                note(f"  to drop it, for a fix: grampus backfill cancel {views[0].id}")
                break  # The others may be waiting for it.
        if code:
            self._refresh()
            note(f"the repair has stopped. To finish it after a fix: {self._command()}")
        return code

    def _give_up(self, plan: BackfillPreview) -> None:
        self._refresh()
        self.circle = plan.circle
        if plan.circle:
            path = " -> ".join((*plan.circle, plan.circle[0]))
            note(f"error: these dates keep changing each other's input: {escape(path)}")
            note("  Break the circle: let one of them read other partitions, and deploy that.")
        else:
            date = plan.dates[0]
            note(
                f"error: {date.schedule} of {short_time(date.tick)} is outdated again after"
                f" {MAX_REPEATS} repairs: {escape(date.cause)}"
            )
            note("  If that data is still changing, wait until it has settled.")
        note(f"  Then finish the repair:     {self._command()}")
        note(f"  Or keep them as they are:   {self._command('--accept')}")

    def _refresh(self) -> None:
        """Later rounds have repaired what the earlier backfills left outdated."""
        for id in self.backfills:
            self.backfills[id] = despite_elections(partial(self.client.backfills.show, id))

    def _scope(self) -> dict[str, Any]:
        return {
            "workflow": self.workflow,
            "first": self.first,
            "last": self.last,
            "only": "outdated",
            "dependents": self.dependents,
            "without_run": self.without_run,
            "look_ahead": self.looks_ahead,
        }

    def _command(self, ending: str = "--wait") -> str:
        words = ["grampus", "backfill", "start", self.workflow, "--only", "outdated"]
        for option, value in (("--from", self.first), ("--to", self.last)):
            words += [option, value] if value else []
        words += ["--dependents"] * self.dependents
        return escape(shlex.join([*words, ending]))


def _count_dates(plan: BackfillPreview) -> str:
    """Returns a text such as `3 dates of report, 1 date of mail`."""
    counts = Counter(each.schedule for each in plan.dates)
    return ", ".join(f"{count_text(count, 'date')} of {name}" for name, count in counts.items())
