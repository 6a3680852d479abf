"""`grampus secret`: stores passwords and tokens for tasks. No command prints one."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.output import ago, escape, note, print_json, print_table
from grampus.cli.secret_input import AS_ARGUMENT, read_secret
from grampus.domain.secrets.choice import EARLIER_NAMES
from grampus.domain.secrets.secret import is_searched_in_results
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import ConnectionInfo, SecretInfo

app = CommandGroup("secret")
Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of the secret.")]
Workflows = Annotated[
    str | None,
    typer.Option(
        "--for",
        metavar="PATTERN",
        help="The workflows that get it: a name, a pattern such as `etl_*`, or `*` for all. Once"
        " there are users, new credentials need it.",
    ),
]
Patterns = Annotated[
    list[str],
    typer.Option(
        "--for",
        metavar="PATTERN",
        help="The workflows that get it: a name, a pattern such as `etl_*`, or `*` for all. You can"
        " repeat it.",
    ),
]
WhichWorkflows = Annotated[
    str | None,
    typer.Option(
        "--for", metavar="PATTERN", help="If several share the name, the one for this pattern."
    ),
]


@app.command(context_settings={"allow_extra_args": True})
def put(
    ctx: typer.Context,
    connect: Connect,
    name: Name,
    workflows: Workflows = None,
    output: Output = Format.text,
) -> None:
    """Create or replace a secret.

    On a terminal, the command prompts for the value. Otherwise it reads stdin. Templates refer to
    it as `secrets.NAME`. Without --for, you replace the value for `*`, and it reaches the same
    workflows as before.

    \b
    Examples:
      grampus secret put crm_token
      grampus secret put crm_token --for 'dev_*' < token.txt
    """
    if ctx.args:
        raise UsageError(AS_ARGUMENT)
    value = read_secret(f"Secret {name}")
    with connect() as client:
        created = client.secrets.put(name, value, workflows=workflows)
    report("secret", name, workflows, created, output)
    note_unsearched([value])


@app.command()
def allow(connect: Connect, name: Name, workflows: Patterns) -> None:
    """Choose which workflows get a secret.

    You don't have to enter it again. Its value for `*`, or its only value, is stored for each
    pattern instead. Other workflows no longer get it.

    \b
    Example:
      grampus secret allow crm_token --for 'etl_*' --for sales_report
    """
    with connect() as client:
        client.secrets.allow(name, workflows)
    note(f"secret {name} is now for {', '.join(workflows)}")


@app.command("list")
def list_(connect: Connect, output: Output = Format.text) -> None:
    """List secrets, without their values.

    If several secrets share a name, a workflow gets the one with the longest matching pattern."""
    with connect() as client:
        found = client.secrets.list()
    if output is Format.json:
        print_json(found)
    elif found:
        _print(found)
    else:
        note("there are no secrets: store one with grampus secret put NAME")


@app.command()
def show(connect: Connect, name: Name, output: Output = Format.text) -> None:
    """Show a secret, without its value.

    Only tasks that refer to it can read its value."""
    with connect() as client:
        found = client.secrets.show(name)
    if output is Format.json:
        print_json(found)
    else:
        _print(found)


@app.command()
def delete(
    connect: Connect,
    name: Annotated[
        str | None, typer.Argument(metavar="NAME", help="Name of the secret.", show_default=False)
    ] = None,
    workflows: WhichWorkflows = None,
    locked: Annotated[
        bool,
        typer.Option(
            "--locked",
            help="All secrets and connections that cannot be read, because their key is lost.",
        ),
    ] = False,
    yes: Yes = False,
) -> None:
    """Delete a secret, or all secrets whose key is lost.

    Tasks that use it fail until you create it again. With --locked, the command prints how to store
    each secret and connection again."""
    if locked:
        from grampus.cli.locked_items import delete_locked

        if name is not None or workflows is not None:
            raise UsageError(
                "--locked selects everything that is locked: leave out the name and --for"
            )
        delete_locked(connect, yes)
        return
    if name is None:
        raise UsageError("which one? Give its NAME (see grampus secret list), or --locked")
    with connect() as client:
        pattern = choose(client.secrets.show(name), workflows)
        confirm(f"Delete the secret {name} for {pattern}? It cannot be restored.", yes)
        client.secrets.delete(name, workflows=pattern)
    note(f"the secret {name} for {pattern} is deleted")


@app.command()
def unlock(
    connect: Connect,
    file: Annotated[
        Path,
        typer.Argument(metavar="FILE.key", help="Written by `grampus cluster snapshot FILE`."),
    ],
) -> None:
    """Unlock the secrets and connections of a restored cluster.

    `grampus cluster restore` does this for you if FILE.key is next to the snapshot."""
    try:
        text = file.read_text()
    except (OSError, UnicodeDecodeError) as error:
        why = getattr(error, "strerror", None) or "it is not a text"
        raise UsageError(f"{file} cannot be read: {why}") from None
    with connect() as client:
        client.secrets.unlock(text)
    note("tasks can read the secrets and connections again")


def report(what: str, name: str, workflows: str | None, created: bool, output: Format) -> None:
    """Prints that a secret or connection is stored."""
    if output is Format.json:
        print_json({"name": name, "workflows": workflows or "*", "created": created})
        return
    if workflows is None and not created:
        note(f"{what} {name} is replaced, and reaches the same workflows as before")
        return
    scope = "all workflows" if workflows in (None, "*") else workflows
    note(f"{what} {name} for {scope} is {'stored' if created else 'replaced'}")


def note_unsearched(values: Iterable[str]) -> None:
    """Prints a message on stderr if results of tasks are not searched for a stored value, because
    it is too simple."""
    if not all(map(is_searched_in_results, values)):
        note(
            "results of tasks are not searched for it, because such a short or simple text may be"
            " there by chance. Logs mask it, but no task should return it"
        )


def choose(found: Sequence[SecretInfo | ConnectionInfo], workflows: str | None) -> str:
    """Returns the workflow pattern of the selected item. Raises UsageError if there are several
    items and `workflows` selects none."""
    patterns = [each.workflows for each in found]
    if workflows is not None:
        return workflows
    if len(patterns) > 1:
        raise UsageError(f"there are several: choose one with --for, of {', '.join(patterns)}")
    return patterns[0]


def describe_scope(item: SecretInfo | ConnectionInfo) -> str:
    return "earlier names" if item.limited else item.workflows


def print_items(
    noun: str,
    head: Sequence[str],
    rows: Sequence[tuple[str, ...]],
    found: Sequence[SecretInfo | ConnectionInfo],
) -> None:
    """Prints a row for each item, with a mark at those that the cluster cannot read. If there are
    any, prints on stderr how to make them readable."""
    locked = sum(each.locked for each in found)
    if locked:
        head = (head[0], "STATE", *head[1:])
        rows = [
            (row[0], "locked" if each.locked else "", *row[1:])
            for row, each in zip(rows, found, strict=True)
        ]
    print_table(head, rows)
    if locked:
        note(
            f"{locked} of {len(found)} cannot be read, because this cluster lacks their key:"
            " grampus secret unlock FILE.key; if that file is lost: grampus secret delete --locked"
        )
    if any(each.limited for each in found):
        note(
            f"earlier names: it was stored without --for, so it only reaches {EARLIER_NAMES}. To"
            f" choose who gets it: grampus {noun} allow NAME --for PATTERN"
        )


def _print(found: Sequence[SecretInfo]) -> None:
    from grampus.clock import SystemClock

    now = SystemClock().now()
    rows = [(s.name, describe_scope(s), ago(s.changed, now), escape(s.author)) for s in found]
    print_items("secret", ("NAME", "FOR", "CHANGED", "BY"), rows, found)
