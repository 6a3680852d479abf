"""`grampus run explain`: prints why a run or a task waits.

The leader writes the sentences (`scheduler/core/reasons`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from grampus.cli.hints import with_hint
from grampus.cli.options import (
    Connect,
    Format,
    Output,
    RunArgument,
    TaskArgument,
    find_run,
)
from grampus.cli.output import escape, note, print_json

if TYPE_CHECKING:
    from grampus.sdk.answers import Reason


def explain(
    connect: Connect, run: RunArgument, task: TaskArgument = None, output: Output = Format.text
) -> None:
    """Explain why a run or task is waiting.

    Every current reason is printed, with a code in brackets that does not change between
    versions."""
    with connect() as client:
        found = client.explain(find_run(client, run).id, task)
    if output is Format.json:
        print_json(found)
        return
    print(f"run {found.run} of {found.workflow} is {found.state}")
    for reason in found.reasons:
        print(f"  {reason_text(reason)}")
    for each in found.tasks:
        print(f"{each.task} is {each.state}")
        for reason in each.reasons:
            print(f"  {reason_text(reason)}")
        if each.written is not None:
            print(f"  it has written {each.written:,} bytes")
    if found.tasks_left:
        note(
            f"{found.tasks_left} more tasks have not ended; give the name of one to see its reasons"
        )


def reason_text(reason: Reason) -> str:
    """Formats a reason with its code, which scripts can rely on."""
    return f"{escape(with_hint(reason))}  [{reason.code}]"
