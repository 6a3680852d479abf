"""`grampus import`: converts the definitions of other schedulers to workflow files."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.commands.secret import Workflows
from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import escape, note, print_json
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.importers.draft import Draft

app = CommandGroup("import")

To = Annotated[str, typer.Option("--to", metavar="DIR", help="Folder for the workflow files.")]
Force = Annotated[bool, typer.Option("--force", help="Replace files that exist.")]
Prefix = Annotated[
    str, typer.Option(metavar="TEXT", help="Put this in front of each workflow's name.")
]


@app.command()
def crontab(
    files: Annotated[list[str], typer.Argument(metavar="FILE", help="Crontabs; - is stdin.")],
    to: To = ".",
    system: Annotated[
        bool,
        typer.Option(
            "--system",
            help="Jobs name a user, as in /etc/crontab. The user becomes the worker group.",
        ),
    ] = False,
    group: Annotated[
        str, typer.Option(metavar="NAME", help="Run the jobs only on workers of this group.")
    ] = "",
    tz: Annotated[
        str, typer.Option(metavar="ZONE", help="Time zone of cron (default: this machine's).")
    ] = "",
    prefix: Prefix = "",
    force: Force = False,
    output: Output = Format.text,
) -> None:
    """Write a workflow file for each cron job.

    Nothing is published. A job that cannot be converted is written to NAME.yaml.refused with the
    reason, and the exit code is 1.

    \b
    Example:
      crontab -l | grampus import crontab - --to workflows
    """
    from grampus.importers.crontab import Options
    from grampus.importers.crontab_input import import_crontabs

    options = Options(tz, system, group, _checked(prefix))
    _write(import_crontabs(files, options, Path(to)), to, force, output)


@app.command()
def airflow(
    connect: Connect,
    files: Annotated[
        list[str],
        typer.Argument(metavar="FILE", help="A capture, or JSON files from `airflow ... export`."),
    ],
    capture: Annotated[
        str | None,
        typer.Option(
            metavar="COMMAND",
            help="Only write a capture to FILE. COMMAND starts Python where your scheduler runs.",
        ),
    ] = None,
    script: Annotated[
        bool, typer.Option("--script", help="Only write the script that takes a capture to FILE.")
    ] = False,
    to: Annotated[
        str, typer.Option("--to", metavar="DIR", help="The repository of the captured DAGs.")
    ] = ".",
    workflows: Workflows = None,
    force: Annotated[bool, typer.Option("--force", help="Replace those that exist.")] = False,
) -> None:
    """Turn an Airflow installation into a project.

    Importing a capture writes airflow.yaml and a list of packages, and stores credentials,
    connections, variables and pools in Grampus. Publish the DAGs with `grampus deploy`.

    You can also import Airflow's own exports: connections.json, variables.json and pools.json.

    \b
    Example:
      grampus import airflow ~/capture.json --capture 'docker exec air python'
      grampus import airflow ~/capture.json
    """
    from grampus.cli.commands import airflow_import
    from grampus.importers.airflow.capture import is_capture

    paths = list(map(Path, files))
    is_writing = script or capture is not None
    has_capture = not is_writing and any(map(is_capture, paths))
    if (is_writing or has_capture) and len(paths) > 1:
        raise UsageError("name only one file for a capture, and put the command in quotes")
    if (script and capture is not None) or (is_writing and workflows is not None):
        raise UsageError("--capture, --script and --for can't be combined")
    if to != "." and not has_capture:
        raise UsageError("--to only applies when you import a capture")
    if script:
        airflow_import.write_script(paths[0], force)
    elif capture is not None:
        airflow_import.capture(capture, paths[0])
    elif has_capture:
        airflow_import.import_capture(connect, paths[0], to, workflows, force)
    else:
        airflow_import.import_exports(connect, files, workflows, force)


@app.command()
def dolphinscheduler(
    files: Annotated[
        list[str],
        typer.Argument(metavar="FILE", help="JSON exports of DolphinScheduler 2 or 3."),
    ],
    to: To = ".",
    param: Annotated[
        list[str] | None,
        typer.Option(
            *("-p", "--param"),
            metavar="KEY=VALUE",
            help="A project parameter, which exports leave out; may be repeated.",
        ),
    ] = None,
    tz: Annotated[
        str, typer.Option(metavar="ZONE", help="Time zone of workflows that name none.")
    ] = "",
    jars: Annotated[
        str, typer.Option(metavar="DIR", help="Folder on the workers, or URL, that has the jars.")
    ] = "",
    rename: Annotated[
        list[str] | None,
        typer.Option(
            metavar="OLD=NEW", help="Rename a workflow, by name or code; may be repeated."
        ),
    ] = None,
    prefix: Prefix = "",
    force: Force = False,
    output: Output = Format.text,
) -> None:
    """Convert DolphinScheduler exports to workflow files.

    Import all projects into one folder, where workflows keep their names and find each other.
    Nothing is published. A workflow that cannot be converted is written to NAME.yaml.refused with
    the reasons, and the exit code is 1.

    \b
    Example:
      grampus import dolphinscheduler exports/*.json --to workflows
    """
    from grampus.cli.run.arguments import parse_pairs
    from grampus.importers.dolphinscheduler.export import read_exports
    from grampus.importers.dolphinscheduler.settings import Settings
    from grampus.importers.dolphinscheduler.workflows import convert_exports
    from grampus.importers.earlier import read_earlier
    from grampus.importers.files import read_resource, read_text

    if jars and not jars.startswith("/") and "://" not in jars:
        raise UsageError("--jars takes an absolute path on the workers, or a URL such as hdfs://…")
    pairs = [each.rpartition("=") for each in rename or []]
    if not all(old for old, _, _ in pairs):
        raise UsageError("--rename takes OLD=NEW, where OLD is the name or code of a workflow")
    settings = Settings(
        project=parse_pairs(param or []),
        prefix=_checked(prefix),
        tz=tz,
        jars=jars,
        names={old: new for old, _, new in pairs},
        read_resource=partial(read_resource, Path(to)),
        earlier=read_earlier(Path(to)),
    )
    paths = dict.fromkeys(map(Path, files))
    exports = [each for path in paths for each in read_exports(read_text(path), str(path))]
    _write(convert_exports(exports, settings), to, force, output)


@app.command()
def dbt(
    project: Annotated[
        str, typer.Argument(metavar="PROJECT", help="Folder of a dbt project, or its manifest.")
    ],
    to: To = ".",
    base: Annotated[
        str | None,
        typer.Option(
            "--with", metavar="FILE", help="YAML with your own fields, such as `schedule`."
        ),
    ] = None,
    name: Annotated[
        str, typer.Option("--name", metavar="NAME", help="Workflow name (default: the project's).")
    ] = "",
    force: Force = False,
    output: Output = Format.text,
) -> None:
    """Write a workflow with a task for each dbt model.

    It reads target/manifest.json, so run `dbt parse` first. Nothing is published. A project that
    cannot be converted is written to NAME.yaml.refused with the reasons, and the exit code is 1.

    \b
    Example:
      grampus import dbt shop --with settings.yaml --force
    """
    from grampus.ids import is_name
    from grampus.importers.dbt.project import import_project

    if name and not is_name(name):
        raise UsageError("--name takes up to 64 letters, digits and _, and no digit first")
    draft = import_project(Path(project), Path(to), name, None if base is None else Path(base))
    _write([draft], to, force, output)


def _checked(prefix: str) -> str:
    from grampus.ids import is_name

    if prefix and (not is_name(prefix) or len(prefix) > 32):
        raise UsageError("--prefix takes up to 32 letters, digits and _, and no digit first")
    return prefix


def _write(drafts: list[Draft], to: str, force: bool, output: Format) -> None:
    from grampus.importers.files import write_drafts

    written = write_drafts(drafts, Path(to), force)
    valid = [each for each in written if not each.refused]
    if output is Format.json:
        print_json(written)
    else:
        for each in written:
            print(escape(each.file), flush=True)
            for reason in each.refused:
                note(f"  {escape(reason)}")
        for text in dict.fromkeys(text for each in valid for text in each.notes):
            note(f"note: {escape(text)}")
        for text in (text for each in written for text in each.warnings):
            note(f"warning: {escape(text)}")
        placeholders = sum(each.placeholder for each in written)
        summary = f"converted {len(valid) - placeholders} of {len(written) - placeholders}"
        what = valid[0].file if len(valid) == 1 else f"{Path(to) / '*.yaml'}"
        note(f"{summary}; to publish: grampus workflow apply {what}" if valid else summary)
    if len(valid) < len(written):
        raise typer.Exit(1)
