"""Warns about workflows whose notebook was moved or deleted."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from grampus.cli.output import escape, note
from grampus.errors import GrampusError

if TYPE_CHECKING:
    from grampus.sdk.client import Client


def warn_of_dependents(client: Client, gone: str) -> None:
    """`gone` is the former path of a notebook or folder."""
    with suppress(GrampusError):  # The change is made anyway.
        for workflow in client.workflows():
            paths = {task["action"].get("path") for task in workflow.definition.get("tasks", ())}
            for path in sorted(
                each for each in paths if each and f"{each}/".startswith(f"{gone}/")
            ):
                note(
                    f"warning: the workflow {workflow.name} runs {escape(path)}, and will fail."
                    f" Update it, or run: grampus workflow delete {workflow.name}"
                )
