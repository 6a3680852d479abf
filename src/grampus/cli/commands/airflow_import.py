"""The steps of `grampus import airflow`."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path

from grampus.cli.options import Connect
from grampus.cli.output import escape, note
from grampus.domain.airflow.variables import secrets_in
from grampus.errors import GrampusError, UsageError
from grampus.importers.airflow.capture import keep_private, read_capture, script, take_capture
from grampus.importers.airflow.project import plan_project
from grampus.importers.airflow_exports import Exports, read_exports
from grampus.sdk.client import Client


def write_script(path: Path, force: bool) -> None:
    if path.exists() and not force:
        raise UsageError(f"{path} exists. To replace it, add --force")
    path.write_bytes(script())
    note(f"run this where your scheduler runs: python {shlex.quote(path.name)} capture.json")


def capture(command: str, path: Path) -> None:
    found = take_capture(command, path)
    parts = {
        "DAG": found.dags, "package": found.packages, "variable": found.variables,
        "connection": found.connections,
    }  # fmt: skip
    counts = ", ".join(f"{len(x)} {name}{'s' * (len(x) != 1)}" for name, x in parts.items())
    note(f"captured Airflow {escape(found.airflow)}: {counts}")


def import_capture(
    connect: Connect, path: Path, to: str, workflows: str | None, force: bool
) -> None:
    root = Path(to).resolve()
    keep_private(path, root)
    plan = plan_project(read_capture(path), root)
    with connect() as client:
        _store(client, plan, workflows, force, plan.conflicts)
    plan.write_files(root)
    for name in plan.files:
        print(f"wrote {escape(str(Path(to, name)))}", flush=True)
    _print_notes(plan)
    folder = "" if to == "." else f" {shlex.quote(to)}"
    note(f"delete {path}, which has passwords, and then run: grampus deploy{folder}")


def import_exports(
    connect: Connect, files: Sequence[str], workflows: str | None, force: bool
) -> None:
    found = read_exports(files)
    with connect() as client:
        _store(client, found, workflows, force)
    _print_notes(found)
    note(
        f"stored {len(found.pools) + len(found.items)}. Delete the files if they contain passwords"
    )


def _store(
    client: Client,
    found: Exports,
    workflows: str | None,
    force: bool,
    conflicts: Sequence[str] = (),
) -> None:
    if workflows is None and _has_new_credentials(client, found) and client.me().has_users:
        raise UsageError(
            "nothing was stored: this cluster has users, so say which DAGs get the credentials. Run"
            " the same `grampus import airflow` with --for PATTERN: a name, a prefix such as"
            " 'etl_*', or '*' for all"
        )
    if both := _existing(client, found, workflows or "*"):
        conflicts = [*conflicts, f"{len(both)} of them already exist, such as the {both[0]}"]
    if conflicts and not force:
        advice = "To replace them, add --force"
        if both:
            advice += ". If another project uses them, limit yours to its DAGs with --for"
        raise UsageError(f"nothing was stored: {'; '.join(conflicts)}. {advice}")
    try:
        # Pools come first, because only admins can create them.
        for name, places in found.pools.items():
            client.pools.set(name, places)
            print(f"pool {name}", flush=True)
        for (kind, name), value in found.items.items():
            client.variables.put(name, value, workflows=workflows, kind=kind)
            print(f"{kind} {escape(name)}", flush=True)
        for name, value in found.secrets.items():
            client.secrets.put(name, value, workflows=workflows)
            print(f"secret {name}", flush=True)
    except GrampusError:
        note("the import is incomplete: fix the error below, and run it again with --force")
        raise


def _has_new_credentials(client: Client, found: Exports) -> bool:
    items = {
        (kind, name)
        for (kind, name), value in found.items.items()
        if kind == "connection" or secrets_in(kind, name, value)
    }
    known = {(x.kind, x.name) for x in client.variables.list() if x.workflows == "*"}
    secrets = {x.name for x in client.secrets.list() if x.workflows == "*"}
    return bool(items - known or found.secrets.keys() - secrets)


def _existing(client: Client, found: Exports, workflows: str) -> list[str]:
    both = [f"pool {each.name}" for each in client.pools.list() if each.name in found.pools]
    taken = {(x.kind, x.name) for x in client.variables.list() if x.workflows == workflows}
    both += [" ".join(each) for each in found.items if each in taken]
    if found.secrets:
        names = [each.name for each in client.secrets.list() if each.workflows == workflows]
        both += [f"secret {name}" for name in names if name in found.secrets]
    return both


def _print_notes(found: Exports) -> None:
    for text in found.notes:
        note(f"note: {escape(text)}")
    for text in found.warnings:
        note(f"warning: {escape(text)}")
