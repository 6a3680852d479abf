"""`grampus notebook schedule`: runs a notebook on a schedule."""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Any

import typer

from grampus.cli.options import Connect
from grampus.cli.output import escape, note, print_data, print_json
from grampus.errors import NotFound, Refused

if TYPE_CHECKING:
    from grampus.sdk.client import Client


class ScheduleFormat(StrEnum):
    text = "text"
    yaml = "yaml"
    json = "json"


def schedule(
    connect: Connect,
    path: Annotated[
        str,
        typer.Argument(metavar="PATH", help="Path in the cluster, such as reports/sales.ipynb."),
    ],
    cron: Annotated[
        str, typer.Argument(metavar="CRON", help='Cron expression, in quotes, such as "0 6 * * 1".')
    ],
    param: Annotated[
        list[str] | None,
        typer.Option(
            *("-p", "--param"),
            metavar="KEY=VALUE",
            help="Value for a variable of the cell tagged `parameters`, in the type of its"
            " default; may be repeated. A string may be a template, for example with the tick's"
            " date.",
        ),
    ] = None,
    tz: Annotated[
        str | None, typer.Option(metavar="ZONE", help="Time zone of CRON (default: UTC).")
    ] = None,
    name: Annotated[
        str | None,
        typer.Option(
            "--name",
            metavar="NAME",
            help="Name of the workflow (default: note_ followed by the notebook's name).",
        ),
    ] = None,
    group: Annotated[
        str | None, typer.Option(metavar="GROUP", help="Worker group to run it on.")
    ] = None,
    output: Annotated[
        ScheduleFormat,
        typer.Option("-o", "--output", help="Output format; yaml only prints the workflow."),
    ] = ScheduleFormat.text,
) -> None:
    """Run a notebook on a schedule.

    Publishes a workflow that runs the newest version of the notebook, and saves the files that its
    cells write. Each run makes a report, which you can share by its address. To change the schedule
    or the params, run the command again.

    \b
    Examples:
      grampus notebook schedule sales.ipynb "0 6 * * 1" -p rows=500
      grampus notebook schedule sales.ipynb "0 6 * * *" -o yaml > sales.yaml
    """
    from grampus.cli.publishing import publish
    from grampus.sdk.loading.note_workflow import runs_only, scheduled_note_workflow, workflow_name
    from grampus.sdk.loading.yaml.dump import dump

    with connect() as client:
        found = client.notes.info(path)
        if found.kind != "notebook":
            raise Refused(f"{found.path} is not a notebook: its name has to end with .ipynb")
        content = client.notes.get(path).content
        params = read_note_params(content, param)
        is_named = name is not None
        if name is None:
            name = workflow_name(found.path, client.notes.whose().patterns)
        loaded = scheduled_note_workflow(found.path, content, cron, params, name, tz, group)
        if output is ScheduleFormat.yaml:
            print_data(dump(loaded.workflow).rstrip("\n"))
            return
        name = loaded.workflow.name
        before = _definition(client, name)
        if before and not (
            runs_only(before, found.path) or (is_named and _is_orphan(client, before))
        ):
            raise Refused(
                f"the workflow {name} exists, and runs something other than {found.path}: choose"
                f" another name with --name. If you moved its notebook here, pass --name {name}"
            )
        (applied,) = publish(client, [loaded])
    for each in (before or {}).get("params", ()):
        if each["name"] not in params:
            note(f"note: {escape(each['name'])} is no longer set. To keep it, repeat its -p")
    if output is ScheduleFormat.json:
        print_json(applied)
    else:
        print_data(name)
    note(f"  run it now:  grampus run start {escape(name)}")
    note(f"  its report:  {connect.addresses()[0].url}/#/reports/{escape(name)}")
    note(f"  pause it:    grampus schedule pause {escape(name)}")


def read_note_params(content: bytes, pairs: list[str] | None) -> dict[str, Any]:
    """Returns the values of `-p` for a notebook. Raises UsageError, InvalidInput."""
    from grampus.cli.run.arguments import parse_pairs
    from grampus.tasks.notebook.param_values import read_texts

    return read_texts(content, parse_pairs(pairs or []))


def _is_orphan(client: Client, definition: dict[str, Any]) -> bool:
    """Returns True if a workflow only runs a notebook that is no longer at its path."""
    match definition.get("tasks"):
        case [{"action": {"path": str(path)}}]:
            try:
                client.notes.info(path)
            except NotFound:
                return True
    return False


def _definition(client: Client, name: str) -> dict[str, Any] | None:
    try:
        return client.workflow(name).definition
    except NotFound:
        return None
