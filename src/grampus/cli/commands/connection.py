"""`grampus connection`: stores how to reach databases, APIs and channels for alerts."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.commands.secret import (
    WhichWorkflows,
    Workflows,
    choose,
    note_unsearched,
    print_items,
    report,
)
from grampus.cli.options import Format, Output, Server, TokenFile, Yes, confirm, connect
from grampus.cli.output import ago, escape, note, print_json
from grampus.cli.secret_input import AS_ARGUMENT, read_lines
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.secrets.connection import (
    CHANNEL_KINDS,
    TASK_KINDS,
    ConnectionKind,
    find_url_problem,
    foreign_scheme,
    kind_of_url,
    mask_field,
    read_kind,
    user_of,
    with_password,
)
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import ConnectionInfo

app = CommandGroup("connection")
Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of the connection.")]
#: Kinds whose whole URL is secret.
_SECRET_URLS = (ConnectionKind.SLACK, ConnectionKind.WEBHOOK, ConnectionKind.HEARTBEAT)
#: Kinds with a header, which is optional.
_HEADERS = (ConnectionKind.HTTP, ConnectionKind.WEBHOOK)
_HEADER = "Header, as `Authorization: Bearer TOKEN` (empty for none)"


@app.command(context_settings={"allow_extra_args": True})
def put(
    ctx: typer.Context,
    name: Name,
    target: Annotated[
        str,
        typer.Argument(
            metavar="URL|KIND",
            help="URL without password; or sql, http, mail, slack, webhook or heartbeat, to be"
            " asked for the URL, too.",
        ),
    ],
    workflows: Workflows = "*",
    sender: Annotated[
        str, typer.Option("--from", metavar="ADDRESS", help="For mail: who sends it.")
    ] = "",
    to: Annotated[
        str,
        typer.Option("--to", metavar="ADDRESSES", help="For mail: who gets it, with commas."),
    ] = "",
    no_password: Annotated[
        bool, typer.Option("--no-password", help="There is no password and no header to ask for.")
    ] = False,
    output: Output = Format.text,
    server: Server = None,
    token_file: TokenFile = None,
) -> None:
    """Store a connection, in place of an earlier one with this name.

    The command asks for what is secret on a terminal, and reads it from stdin otherwise, one line
    for each. Tasks name a connection as `connection: NAME`, templates as `connections.NAME.url`.

    \b
    Examples:
      grampus connection put warehouse postgresql://etl@db.example.org/dw
      grampus connection put crm https://crm.example.org/api --for 'etl_*'
      grampus connection put team slack
      grampus connection put ops smtp://bot@mail.example.org \\
        --from bot@example.org --to ops@example.org
    """
    if ctx.args:
        raise UsageError(AS_ARGUMENT)
    kind, url = _read_target(name, target)
    url, header = _ask(kind, url, no_password)
    with connect(ctx, server, token_file) as client:
        created = client.connections.put(
            name, url, kind=kind.value, header=header, sender=sender, to=to, workflows=workflows
        )
    report("connection", name, workflows, created, output)
    if kind is ConnectionKind.SQL and (scheme := foreign_scheme(url)):
        note(
            f"{scheme}:// is not a database, so that no task can name it as its `connection`. A"
            f' task gets it by `env: {{URL: "{{{{ connections.{name}.url }}}}"}}`'
        )
    if kind in CHANNEL_KINDS and workflows != "*":
        note(
            "--for does not select its alerts: all alerts to this name go to one receiver, that for"
            " `*` if there are several. Give each receiver a name of its own, and a rule: grampus"
            f" alert add --on failed --to {name} --for '{workflows}'"
        )
    if kind in TASK_KINDS:
        hidden = *mask_field("url", url), *(mask_field("header", header) if header else ())
        note_unsearched(hidden)


def _read_target(name: str, target: str) -> tuple[ConnectionKind, str]:
    """Returns the kind, and the URL or "". Raises UsageError, without the URL if it is secret."""
    kind = read_kind(target)
    if kind is not None:
        return kind, ""
    if ":" not in target:
        known = [each.value for each in ConnectionKind]
        raise UsageError(
            f"{target} is neither a URL nor a kind of connection{did_you_mean(target, known)}: give"
            f" a URL, or one of {', '.join(known)}"
        )
    kind = kind_of_url(target)
    if problem := find_url_problem(kind, target):
        raise UsageError(f"this URL cannot be used: {problem}")
    if kind in _SECRET_URLS or mask_field("url", target):
        raise UsageError(
            f"this URL contains a password or a token; {AS_ARGUMENT}. To enter the whole URL:"
            f" grampus connection put {name} {kind}"
        )
    return kind, target


def _ask(kind: ConnectionKind, url: str, no_password: bool) -> tuple[str, str]:
    """Reads the secret parts from the user. Returns the complete URL, and the header or ""."""
    user = user_of(url) if url else ""
    prompts = [] if url else ["URL"]
    if user and not no_password:
        prompts.append(f"Password of {user}")
    elif kind in _HEADERS and not no_password:
        prompts.append(_HEADER)
    given = dict(zip(prompts, read_lines(prompts), strict=True))
    url = given.get("URL", url)
    if user and not no_password:
        password = given[prompts[-1]]
        if not password:
            raise UsageError("the password is empty: if there is none, use --no-password")
        url = with_password(url, password)
    return url, given.get(_HEADER, "")


@app.command("list")
def list_(
    ctx: typer.Context,
    output: Output = Format.text,
    server: Server = None,
    token_file: TokenFile = None,
) -> None:
    """List connections, without what is secret."""
    with connect(ctx, server, token_file) as client:
        found = client.connections.list()
    if output is Format.json:
        print_json(found)
    elif found:
        _print(found)
    else:
        note("there are no connections: store one with grampus connection put NAME URL")


@app.command()
def show(
    ctx: typer.Context,
    name: Name,
    output: Output = Format.text,
    server: Server = None,
    token_file: TokenFile = None,
) -> None:
    """Show a connection, without what is secret."""
    with connect(ctx, server, token_file) as client:
        found = client.connections.show(name)
    if output is Format.json:
        print_json(found)
    else:
        _print(found)


@app.command()
def delete(
    ctx: typer.Context,
    name: Name,
    workflows: WhichWorkflows = None,
    yes: Yes = False,
    server: Server = None,
    token_file: TokenFile = None,
) -> None:
    """Delete a connection.

    Tasks that name it fail until there is one again."""
    with connect(ctx, server, token_file) as client:
        pattern = choose(client.connections.show(name), workflows)
        for rule in client.alerts.rules():
            if rule.to == name:
                note(
                    f"rule {rule.id} sends alerts to it; to end it: grampus alert remove {rule.id}"
                )
        confirm(f"Delete the connection {name} for {pattern}? It cannot be restored.", yes)
        client.connections.delete(name, workflows=pattern)
    note(f"the connection {name} for {pattern} is deleted")


def _print(found: Sequence[ConnectionInfo]) -> None:
    from grampus.clock import SystemClock

    now = SystemClock().now()
    rows = []
    for each in found:
        others = [f"{name} {text}" for name, text in each.fields.items() if name != "url"]
        fields = ", ".join([each.fields.get("url", ""), *others])
        changed = f"{ago(each.changed, now)} by {escape(each.author)}"
        rows.append((each.name, each.kind, each.workflows, changed, fields))
    print_items(("NAME", "KIND", "FOR", "CHANGED", "TARGET"), rows, found)
