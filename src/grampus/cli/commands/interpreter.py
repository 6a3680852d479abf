"""`grampus kernel`: lists, ends and explains the processes that run the cells of notes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.kernel_choice import find_kernel
from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import ago, note, print_json, print_table, short_duration, short_size
from grampus.cli.workbench.clean import clean
from grampus.cli.workbench.copies import files_left
from grampus.errors import GrampusError

if TYPE_CHECKING:
    from grampus.sdk.answers import Interpreter

app = CommandGroup("kernel")
Id = Annotated[
    str,
    typer.Argument(
        metavar="ID", help="ID of a kernel, a unique prefix of it, or the path of its notebook."
    ),
]
#: Number of characters of an ID in the table. The commands accept such a prefix of an ID.
SHORT_ID = 8
_COLUMNS = ("ID", "NOTE", "KERNEL", "WORKER", "STATE", "MEMORY", "IDLE", "STARTED", "REASON")


@app.command("list")
def list_(connect: Connect, output: Output = Format.text) -> None:
    """List notebook kernels, oldest first.

    A kernel keeps its notebook's variables in memory until you stop it or it has been idle for 8
    hours. Workers with unsaved files are listed below the table."""
    with connect() as client:
        try:
            found = client.interpreters.list(use=True)
        except GrampusError:
            # Only the gateway knows the memory and the idle time. The list needs no gateway.
            found = client.interpreters.list()
        left = files_left(client)
    if output is Format.json:
        print_json(found)
    elif found:
        _print_list(found)
    else:
        note("there are no kernels; to start one, open a notebook: grampus workbench")
    for line in left:
        note(line)


def _print_list(found: list[Interpreter]) -> None:
    from grampus.clock import SystemClock

    now = SystemClock().now()
    rows = [
        (
            each.id[:SHORT_ID], each.note, each.kernel, each.worker, each.state,
            *_use(each), ago(each.created, now), each.reason,
        )
        for each in found
    ]  # fmt: skip
    if all(each.person == "user" for each in found):
        return print_table(_COLUMNS, rows)
    named = [(row[0], each.person, *row[1:]) for each, row in zip(found, rows, strict=True)]
    return print_table((_COLUMNS[0], "USER", *_COLUMNS[1:]), named)


def _use(each: Interpreter) -> tuple[str, str]:
    """Returns the memory of an interpreter, and for how long no cell has run."""
    if each.use is None:
        return "", ""
    idle = short_duration(each.use.idle * 1000) if each.use.idle else "busy"
    return short_size(each.use.memory), idle


@app.command()
def stop(connect: Connect, id: Id) -> None:
    """Stop a kernel. Its variables are lost. The saved notebook does not change."""
    with connect() as client:
        found = find_kernel(client, id)
        client.interpreters.stop(found.id)
    note(f"the kernel of {found.note or found.id} is stopping")


@app.command()
def explain(connect: Connect, id: Id, output: Output = Format.text) -> None:
    """Explain why a kernel is not responding."""
    from grampus.cli.run.explain import explain as explain_run

    with connect() as client:
        found = find_kernel(client, id)
    if output is Format.text and found.state != "WAITING":
        why = f": {found.reason}" if found.reason else ""
        print(f"kernel {found.id} is {found.state}{why}")
        return
    explain_run(connect, found.run, None, output)


@app.command()
def logs(
    connect: Connect,
    id: Id,
    follow: Annotated[
        bool, typer.Option("-f", "--follow", help="Follow the log until the kernel stops.")
    ] = False,
    output: Output = Format.text,
) -> None:
    """Print a kernel's log. Cell output is in the notebook."""
    from grampus.cli.run.logs import logs as run_logs
    from grampus.domain.service import ENDPOINT_TASK

    with connect() as client:
        run = find_kernel(client, id).run
    run_logs(connect, run, ENDPOINT_TASK, follow, output=output)


app.command()(clean)
