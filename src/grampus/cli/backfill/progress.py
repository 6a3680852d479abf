"""Prints the progress of a backfill on stderr until it has ended or is paused: with a bar on a
terminal, otherwise with a line every 10 seconds. Ctrl-C ends only the command, not the backfill.
"""

from __future__ import annotations

import sys
import time
from typing import TYPE_CHECKING

from grampus.cli.backfill.summary import (
    advise_fixed_code,
    name_outdated,
    print_backfill,
    progress_text,
)
from grampus.cli.deadline import TimeoutReached, deadline
from grampus.cli.options import INTERRUPTED, Format
from grampus.cli.output import escape, has_colours, note, print_json
from grampus.domain.scalars.duration import format_duration
from grampus.sdk.http.waiting import RepeatedRead

if TYPE_CHECKING:
    from rich.text import Text

    from grampus.sdk.answers import Backfill
    from grampus.sdk.client import Client

#: Time between two requests, and between two lines without a terminal, in seconds.
INTERVAL_S, LINE_INTERVAL_S = 1.0, 10.0
BAR_WIDTH = 40
EXIT = {"SUCCEEDED": 0, "CANCELLED": 5}


def follow_backfill(
    client: Client, id: str, output: Format, timeout: int | None, *, as_json: bool = True
) -> int:
    """Prints the progress and then the result. Returns the exit code. `timeout` is in ms."""
    try:
        with deadline(timeout):
            view = watch_backfill(client, id)
    except (KeyboardInterrupt, TimeoutReached) as stop:
        note_detached(id, timeout if isinstance(stop, TimeoutReached) else None)
        return INTERRUPTED
    if output is Format.text:
        print_backfill(view)
    elif as_json:
        print_json(view)
    advise_next(view)
    if view.state == "FAILED":
        advise_fixed_code(view)
    return EXIT.get(view.state, 1)


def follow_and_name_outdated(client: Client, id: str, output: Format, timeout: int | None) -> int:
    """Also says what is left to repair, such as the dates that a failure had held back."""
    if (code := follow_backfill(client, id, output, timeout)) != INTERRUPTED:
        name_outdated(client.backfills.show(id))
    return code


def watch_backfill(client: Client, id: str) -> Backfill:
    return _watch_bar(client, id) if has_colours(sys.stderr) else _watch_lines(client, id)


def note_detached(id: str, timeout: int | None) -> None:
    """`timeout` is None after Ctrl-C."""
    if timeout is None:
        note(f"\ndetached: {id} continues")
    else:
        note(f"{id} has not ended after {format_duration(timeout)} and is still running")
    note(f"  follow it again: grampus backfill show {id} --watch")
    note(f"  cancel it:       grampus backfill cancel {id}")


def advise_next(view: Backfill) -> None:
    if view.state == "PAUSED":
        note(f"  to go on:              grampus backfill resume {view.id}")
        if view.failed:
            note(f"  with what has failed:  grampus backfill retry {view.id}")
    elif view.state == "FAILED":
        note(f"  to retry the failed runs: grampus backfill retry {view.id}")


def _watch_lines(client: Client, id: str) -> Backfill:
    told, due = "", time.monotonic()
    show = RepeatedRead(lambda: client.backfills.show(id))
    while True:
        view = show()
        text = f"{view.state}: {progress_text(view)}"
        if view.state != "RUNNING":
            return view
        if view.reason and not view.active:
            text += f"; waits: {escape(view.reason)}"
        if text != told and time.monotonic() >= due:
            note(text)
            told, due = text, time.monotonic() + LINE_INTERVAL_S
        time.sleep(INTERVAL_S)


def _watch_bar(client: Client, id: str) -> Backfill:
    from rich.console import Console
    from rich.live import Live

    show = RepeatedRead(lambda: client.backfills.show(id))
    view = show()
    with Live(_picture(view), console=Console(stderr=True), auto_refresh=False) as live:
        while view.state == "RUNNING":
            time.sleep(INTERVAL_S)
            view = show()
            live.update(_picture(view), refresh=True)
    return view


def _picture(view: Backfill) -> Text:
    from rich.text import Text

    head = f"{view.schedule or view.workflow} {view.id} {view.state}\n"
    text = Text(head, no_wrap=True, overflow="ellipsis")
    used = 0
    good = view.passed + view.succeeded
    for count, style in ((good, "green"), (view.failed + view.cancelled, "red")):
        # Rounded up, so that a single failure among thousands is visible.
        size = min(-(-count * BAR_WIDTH // max(view.ticks, 1)), BAR_WIDTH - used)
        text.append("━" * size, style)
        used += size
    text.append("━" * (BAR_WIDTH - used), "dim")
    text.append(f" {progress_text(view)}")
    if view.reason and not view.active:
        text.append(f"\nwaits: {escape(view.reason)}", "dim")
    return text
