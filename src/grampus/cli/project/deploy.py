"""`grampus deploy`: publishes a whole project."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, Format, Output, confirm
from grampus.cli.output import escape, note, print_json, stdout_to_stderr
from grampus.cli.service.options import DEFAULT_TIMEOUT, Timeout
from grampus.cli.times import parse_timeout
from grampus.errors import Refused

if TYPE_CHECKING:
    from grampus.sdk.answers import Deployment

Source = Annotated[
    str | None,
    typer.Option(
        metavar="NAME",
        help="Deploy the project under this name, instead of the one in its grampus.yaml.",
    ),
]
DryRun = Annotated[
    bool, typer.Option("--dry-run", help="Print the plan with the differences; change nothing.")
]
Prune = Annotated[
    bool, typer.Option("--prune", help="Delete what the project deployed and no longer has.")
]
TakeOver = Annotated[
    bool,
    typer.Option(
        "--take-over",
        help="Accept another project's workflows, or replace a project with the same name.",
    ),
]
Confirmed = Annotated[
    bool,
    typer.Option(
        "--yes",
        "-y",
        help="Deploy even an older commit; prune even more than half of the project, or what"
        " other workflows depend on. Don't ask before writing another project's dataset, or"
        " before sending files that earlier deployments left out.",
    ),
]


def deploy(
    connect: Connect,
    folder: Annotated[
        str | None,
        typer.Argument(
            metavar="DIR",
            help="The root of the project (default: the project around the current folder).",
        ),
    ] = None,
    source: Source = None,
    dry_run: DryRun = False,
    prune: Prune = False,
    take_over: TakeOver = False,
    yes: Confirmed = False,
    output: Output = Format.text,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until the services are ready; fail if one crashes.")
    ] = False,
    timeout: Timeout = DEFAULT_TIMEOUT,
    skip_refused: Annotated[
        bool, typer.Option("--skip-refused", help="Leave out Airflow DAGs that can't be deployed.")
    ] = False,
    rollback: Annotated[
        bool, typer.Option("--rollback", help="Undo the project's latest deployment instead.")
    ] = False,
) -> None:
    """Deploy a project: its workflows, services and settings.

    Publishes the workflows and services in all subfolders, and sets the pools and alert rules of
    grampus.yaml. If anything has an error, nothing changes. What hasn't changed keeps its version.

    With an airflow.yaml, it also deploys Airflow DAGs. They run on the version of Airflow that
    your requirements pin.

    \b
    Examples:
      grampus deploy --dry-run --prune    see what would change
      grampus deploy --prune
      grampus deploy --rollback
    """
    from grampus.cli.project.printing import print_dags, print_deployment
    from grampus.errors import UsageError
    from grampus.sdk.deploying.reading import open_project
    from grampus.sdk.loading.dag_files import find_airflow_root
    from grampus.sdk.notices import labeled
    from grampus.system.project_root import find_root

    if folder == "":
        raise UsageError("the name of the folder is empty")
    if rollback and skip_refused:
        raise UsageError("--rollback reads no files: leave out --skip-refused")
    limit = parse_timeout(timeout) / 1000
    can_ask = not yes and sys.stdin.isatty() and sys.stderr.isatty()
    here = Path(os.getcwd())
    root = folder or max(filter(None, (find_root(here), find_airflow_root(here))), default=".")
    # The user's modules may print while they are imported. That is not output of the command.
    with connect() as client, stdout_to_stderr():
        if rollback:
            name = source or open_project(Path(root)).file.name
            result = client.roll_back_deployment(name, dry_run=dry_run, take_over=take_over)
        else:
            result = client.deploy(
                root,
                source=source,
                dry_run=dry_run,
                prune=prune,
                take_over=take_over,
                yes=yes,
                skip_refused=skip_refused,
                skip_unchanged=True,
                progress=lambda text: note(escape(text)),
                on_joining=_ask if can_ask else None,
                on_new_files=_ask_about_files if can_ask else None,
            )
    for text in result.notes:
        note(labeled(escape(text)))
    if output is Format.json:
        print_json(result)
    else:
        print_dags(result)
        print_deployment(result, is_rollback=rollback)
    if result.refusals:
        raise Refused("\n".join(["this deployment would be refused:", *result.refusals]))
    if wait and not dry_run:
        _wait_for_services(connect, result, limit)


def _ask(plan: Deployment) -> None:
    from grampus.cli.project.printing import warn_of_joining

    warn_of_joining(plan)
    confirm("Deploy anyway?", yes=False)


def _ask_about_files(names: list[str]) -> None:
    from grampus.sdk.publishing.new_files import describe_new_files

    note(describe_new_files([escape(name) for name in names]))
    confirm("Send them?", yes=False)


def _wait_for_services(connect: Connect, result: Deployment, timeout: float) -> None:
    """Unchanged services count too, so that repeating a failed CI job doesn't make it pass."""
    from grampus.cli.service.update import follow_updates

    declared = [
        each.name
        for each in result.items
        if each.kind == "service" and each.change not in ("gone", "pruned")
    ]
    with connect() as client:
        names = [name for name in declared if not client.service(name).info().stopped]
        if code := follow_updates(client, names, timeout, applied=True):
            raise typer.Exit(code)
