"""`grampus connection`: stores how to reach databases, APIs and channels for alerts."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.commands.secret import (
    Patterns,
    WhichWorkflows,
    Workflows,
    choose,
    describe_scope,
    note_unsearched,
    print_items,
    report,
)
from grampus.cli.login import provider
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.output import ago, escape, note, print_json
from grampus.cli.secret_input import AS_ARGUMENT, read_lines, read_offered_line
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.secrets.connection import (
    CHANNEL_KINDS,
    SECRET_URL_KINDS,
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
from grampus.domain.secrets.url_hosts import dialect_of
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import ConnectionInfo

app = CommandGroup("connection")
Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of the connection.")]
#: Kinds with a header, which is optional.
_HEADERS = (ConnectionKind.HTTP, ConnectionKind.WEBHOOK)
_HEADER = "Header, as `Authorization: Bearer TOKEN` (empty for none)"
#: Schemes of URLs that name a file, and have no password.
_FILES = ("sqlite", "duckdb", "file")


@app.command(context_settings={"allow_extra_args": True})
def put(
    ctx: typer.Context,
    connect: Connect,
    name: Name,
    target: Annotated[
        str,
        typer.Argument(
            metavar="URL|KIND",
            help="URL without password; or sql, http, mail, slack, teams, discord, pagerduty,"
            " webhook or heartbeat, to be asked for the URL or key; or oidc for single sign-on.",
        ),
    ],
    workflows: Workflows = None,
    sender: Annotated[
        str,
        typer.Option(
            "--from",
            metavar="ADDRESS",
            help="For email: the sender, as ADDRESS or 'NAME <ADDRESS>'.",
        ),
    ] = "",
    to: Annotated[
        list[str] | None,
        typer.Option(
            "--to", metavar="ADDRESSES", help="For mail: recipients. Repeat it, or use commas."
        ),
    ] = None,
    no_password: Annotated[
        bool, typer.Option("--no-password", help="Don't prompt for a password or header.")
    ] = False,
    issuer: provider.Issuer = "",
    client_id: provider.ClientId = "",
    scopes: provider.Scopes = None,
    groups_claim: provider.GroupsClaim = "",
    name_claim: provider.NameClaim = "",
    provider_ca: provider.Authority = "",
    output: Output = Format.text,
) -> None:
    """Create or replace a connection.

    On a terminal, the command prompts for credentials. Otherwise it reads them from stdin, one per
    line. Tasks refer to a connection as `connection: NAME`, templates as `connections.NAME.url`.

    \b
    Examples:
      grampus connection put warehouse postgresql://etl@db.example.org/dw
      grampus connection put crm https://crm.example.org/api --for 'etl_*'
      grampus connection put team slack
      grampus connection put pager pagerduty < routing-key.txt
      grampus connection put cache redis://cache.example.org/0 < password.txt
      grampus connection put ops smtp://bot@mail.example.org \\
        --from bot@example.org --to ops@example.org
      grampus connection put sso oidc --client grampus \\
        --issuer https://id.example.org/realms/team
    """
    if ctx.args:
        raise UsageError(AS_ARGUMENT)
    kind, url = _read_target(name, target)
    sso = provider.Options(
        issuer, client_id, " ".join(scopes or ()), groups_claim, name_claim, provider_ca
    )
    if kind is ConnectionKind.OIDC:
        if sender or to:
            raise UsageError("--from and --to are only for mail")
        created = provider.put(connect, name, workflows or "*", sso, no_password)
        if output is Format.json:
            report("connection", name, workflows, created, output)
        return
    if any(sso):
        raise UsageError(f"these options are only for single sign-on: {provider.USAGE}")
    header = key = ""
    if kind is ConnectionKind.PAGERDUTY:
        url, key = _ask_for_pagerduty()
    else:
        url, header = _ask(kind, url, no_password)
    with connect() as client:
        created = client.connections.put(
            name, url, kind=kind.value, header=header, sender=sender, to=",".join(to or ()),
            routing_key=key, workflows=workflows,
        )  # fmt: skip
    report("connection", name, workflows, created, output)
    if kind is ConnectionKind.SQL and (scheme := foreign_scheme(url)):
        note(
            f"{scheme}:// is not a database, so no task can use it as its `connection`. Pass it to"
            f' a task with `env: {{URL: "{{{{ connections.{name}.url }}}}"}}`'
        )
    if kind in CHANNEL_KINDS and workflows not in (None, "*"):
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
    if kind in SECRET_URL_KINDS or mask_field("url", target):
        raise UsageError(
            f"this URL contains a password or a token; {AS_ARGUMENT}. To enter the whole URL:"
            f" grampus connection put {name} {kind}"
        )
    return kind, target


def _ask(kind: ConnectionKind, url: str, no_password: bool) -> tuple[str, str]:
    """Reads the secret parts from the user. Returns the complete URL, and the header or ""."""
    has_header = kind in _HEADERS and not no_password
    if not url:
        url, *header = read_lines(["URL", _HEADER] if has_header else ["URL"])
        return url, "".join(header)
    if no_password or dialect_of(url) in _FILES:
        return url, ""
    if user := user_of(url):
        (password,) = read_lines([f"Password of {user}"])
        if not password:
            raise UsageError("the password is empty: if there is none, use --no-password")
        return with_password(url, password), ""
    if has_header:
        return url, read_offered_line("header", _HEADER)
    password = read_offered_line("password")
    if password and kind is ConnectionKind.MAIL:
        raise UsageError(
            "stdin has a password, but the URL names no user to log in with: write"
            " smtp://USER@HOST (an @ in USER as %40), or use --no-password"
        )
    if password:
        note("the line on stdin is used as the password")
    return with_password(url, password) if password else url, ""


def _ask_for_pagerduty() -> tuple[str, str]:
    """Returns the URL, or "" for the usual one, and the routing key."""
    key, url = read_lines(["Routing key", "URL (empty for events.pagerduty.com)"])
    # Other kinds have the URL in the first line, and a key cannot be mistaken for one.
    return (key.strip(), url.strip()) if "://" in key else (url.strip(), key.strip())


@app.command()
def allow(connect: Connect, name: Name, workflows: Patterns) -> None:
    """Choose which workflows get a connection.

    You don't have to enter it again. The connection for `*`, or the only one with this name, is
    stored for each pattern instead. Other workflows no longer get it.

    \b
    Example:
      grampus connection allow warehouse --for 'etl_*' --for sales_report
    """
    with connect() as client:
        client.connections.allow(name, workflows)
    note(f"connection {name} is now for {', '.join(workflows)}")


@app.command("list")
def list_(connect: Connect, output: Output = Format.text) -> None:
    """List connections, without their credentials."""
    with connect() as client:
        found = client.connections.list()
    if output is Format.json:
        print_json(found)
    elif found:
        _print(found)
    else:
        note("there are no connections: store one with grampus connection put NAME URL")


@app.command()
def show(connect: Connect, name: Name, output: Output = Format.text) -> None:
    """Show a connection, without its credentials."""
    with connect() as client:
        found = client.connections.show(name)
    if output is Format.json:
        print_json(found)
    else:
        _print(found)


@app.command()
def delete(
    connect: Connect, name: Name, workflows: WhichWorkflows = None, yes: Yes = False
) -> None:
    """Delete a connection.

    Tasks that use it fail until you create it again."""
    with connect() as client:
        pattern = choose(client.connections.show(name), workflows)
        for rule in client.alerts.rules():
            if rule.to == name:
                note(
                    f"rule {rule.id} sends alerts to it; to remove the rule: grampus alert remove"
                    f" {rule.id}"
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
        rows.append((each.name, each.kind, describe_scope(each), changed, fields))
    print_items("connection", ("NAME", "KIND", "FOR", "CHANGED", "TARGET"), rows, found)
