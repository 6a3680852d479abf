"""`grampus packages`: shows and refreshes the versions that workers install."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.options import Connect, Format, Output, find_run
from grampus.cli.output import ago, note, print_json, print_line, print_table

if TYPE_CHECKING:
    from grampus.sdk.answers import PackageList, PinnedPackage

app = CommandGroup("packages")
_NAME = typer.Argument(metavar="NAME", help="Name of a workflow, service or job.")
#: How many tasks are named above their packages.
MAX_TASKS = 8


@app.command()
def show(
    connect: Connect,
    name: Annotated[str | None, _NAME] = None,
    run: Annotated[
        str | None, typer.Option(metavar="ID", help="Show the versions of this run instead.")
    ] = None,
    output: Output = Format.text,
) -> None:
    """Show the package versions that new runs get.

    The first run resolves `requires`, and later runs install the same versions on every worker.
    The JSON output includes their hashes.

    \b
    Examples:
      grampus packages show nightly
      grampus packages show --run last
    """
    if bool(name) == bool(run):
        raise typer.BadParameter("give either a NAME or --run ID")
    with connect() as client:
        found = (
            client.packages.of_run(find_run(client, run).id)
            if run
            else client.packages.show(name or "")
        )
    if output is Format.json:
        print_json(found)
        return
    if not found.lists:
        note(f"no task of {found.workflow} has `requires`")
    for number, each in enumerate(found.lists):
        if number:
            print()
        _print_list(each)


def _print_list(found: PackageList) -> None:
    from grampus.clock import SystemClock

    more = len(found.tasks) - MAX_TASKS
    tasks = ", ".join(found.tasks[:MAX_TASKS]) + (f" and {more} more" if more > 0 else "")
    print_line(f"tasks:     {tasks}")
    if not found.resolutions:
        print("resolved:  not yet")
    for each in found.resolutions:
        model = f", with the model {each.model}" if each.model else ""
        when = ago(each.resolved, SystemClock().now())
        print_line(f"resolved:  {when} by {each.worker}, for {each.platform}{model}")
        print_table(("PACKAGE", "VERSION"), [(pin.name, _version(pin)) for pin in each.packages])


def _version(pin: PinnedPackage) -> str:
    if pin.commit:
        return f"commit {pin.commit}"
    return pin.version or " ".join(f"sha256:{each}" for each in pin.hashes)


@app.command()
def refresh(connect: Connect, name: Annotated[str, _NAME], output: Output = Format.text) -> None:
    """Resolve the packages again for new runs.

    The next run gets the newest versions that `requires` allows. Existing runs keep theirs, even if
    you retry them. A running service replaces its replicas, as with `service restart`.
    """
    with connect() as client:
        done = client.packages.refresh(name)
    if output is Format.json:
        print_json(done)
    elif done.restarted:
        note(f"{name} is replacing its replicas; to follow that: grampus service show {name}")
    else:
        note(f"the next run of {name} resolves its packages again; existing runs keep theirs")
