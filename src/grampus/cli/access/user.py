"""`grampus user`: adds users, and gives them roles."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated
from urllib.parse import urlsplit

import typer

from grampus.cli.access.common import ROLES, confirm_notices, grants_text, local_time
from grampus.cli.command_group import CommandGroup
from grampus.cli.options import Connect, Format, Output, Yes
from grampus.cli.output import escape, note, print_json, print_table
from grampus.domain.scalars.loopback import is_local_host
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.sdk.access.answers import Grants, Invitation, OwnedInfo

app = CommandGroup("user")
Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of the user.")]
Who = Annotated[
    str,
    typer.Argument(metavar="WHO", help="A user, or group:NAME for a group of the OIDC provider."),
]
Patterns = Annotated[
    list[str] | None,
    typer.Option(
        "--for",
        metavar="PATTERN",
        help="The workflows, services, models and folders of notes to which the role applies: a"
        " name, or a pattern such as 'etl_*'; may be repeated (default: '*').",
    ),
]
_CHANGES = "This changes the following:"
_END_COMMANDS = {
    "job": "grampus run cancel",
    "invitation": "grampus token revoke",
    "token": "grampus token revoke",
    "webhook": "grampus webhook delete",
}


@app.command()
def add(
    connect: Connect,
    name: Name,
    role: Annotated[
        str | None, typer.Option("--role", metavar="ROLE", help=f"One of {ROLES}.")
    ] = None,
    patterns: Patterns = None,
    no_login: Annotated[
        bool, typer.Option("--no-login", help="Create a service account, which has only tokens.")
    ] = False,
    yes: Yes = False,
    output: Output = Format.text,
) -> None:
    """Add a user with a role.

    Viewers can read. Operators can also start and control runs. Authors can also publish workflows
    and run notebooks. Admins can do everything, and guests can only open services.

    The command prints a link where the user sets a password. The first user turns on logins and
    roles for the whole cluster: the command lists the changes and asks for confirmation.

    \b
    Examples:
      grampus user add anna --role author --for 'etl_*'
      grampus user add ben --role viewer
      grampus user add ci --role author --for 'etl_*' --no-login
    """
    if role is None and patterns:
        raise UsageError(f"--for needs --role: {ROLES}")
    with connect() as client:
        wanted = (name, role, patterns or "*")
        notices = client.users.add(*wanted, login=not no_login, dry_run=True).notices
        confirm_notices(_CHANGES, notices, f"Add {name}?", yes)
        added = client.users.add(*wanted, login=not no_login)
        invitation = None if no_login else client.users.invite(name)
    if output is Format.json:
        link = invitation and invitation.link
        print_json({"user": added.user, "notices": added.notices, "link": link})
        return
    note(f"added {name}: {grants_text(added.user.grants)}")
    _print_later_notices(added.notices, notices)
    if role is None:
        note(f"to give them a role: grampus user grant {name} --role viewer")
    if invitation is None:
        note(f"to create a token: grampus token create NAME --user {name}")
    else:
        _print_invitation(invitation)


@app.command()
def invite(connect: Connect, name: Name, output: Output = Format.text) -> None:
    """Print a link where a user can set a new password.

    Use it when an invitation has expired or a password is forgotten. On its page, the user can also
    choose single sign-on. Their current password and logins work until they use the link."""
    with connect() as client:
        invitation = client.users.invite(name)
    if output is Format.json:
        print_json({"user": name, "link": invitation.link, "expires": invitation.expires})
    else:
        _print_invitation(invitation)


def _print_invitation(invitation: Invitation) -> None:
    note(
        f"send {invitation.user} this link. It works once, until {local_time(invitation.expires)}:"
    )
    print(invitation.link, flush=True)
    if is_local_host(urlsplit(invitation.link).hostname or ""):
        note(
            "on another machine, append the part from # onward to any console URL. To get that URL"
            " in links, put it in the setting `url`"
        )


@app.command("list")
def list_(connect: Connect, output: Output = Format.text) -> None:
    """List users and groups with their roles."""
    with connect() as client:
        found = client.users.list()
    if output is Format.json:
        print_json(found)
        return
    if not found.items and not found.groups:
        note("there are no users; to add the first one: grampus user add NAME --role admin")
        return
    rows = [
        (
            each.name,
            "disabled" if each.disabled else each.login,
            local_time(each.last_login) if each.last_login else "",
            grants_text(each.grants) if each.grants or not each.groups else "those of their groups",
        )
        for each in found.items
    ]
    rows += [(each.name, "", "", grants_text(each.grants)) for each in found.groups]
    print_table(("NAME", "LOGIN", "LAST LOGIN", "ROLES"), rows)
    for warning in found.warnings:
        note(f"warning: {escape(warning)}")


@app.command()
def show(connect: Connect, name: Name, output: Output = Format.text) -> None:
    """Show a user's roles and what they own.

    This includes their groups, tokens, jobs, invitations and webhooks.
    """
    from grampus.cli.access.token import print_tokens

    with connect() as client:
        user = client.users.show(name)
        if output is Format.json:
            print_json(user)
            return
        groups = {each.name: each.grants for each in client.users.list().groups}
        tokens = client.tokens.list(name)
    print(f"{user.name}{' (disabled)' * user.disabled}")
    print(f"roles:       {grants_text(user.grants)}")
    for group in user.groups:
        print(f"group:       {escape(group)}: {grants_text(groups.get(f'group:{group}', ()))}")
    print(f"login:       {user.login}")
    print(f"last login:  {local_time(user.last_login) if user.last_login else 'never'}")
    print(f"added:       {local_time(user.created)}")
    if tokens:
        print()
        print_tokens(tokens)
    if user.owned:
        print()
        _print_owned(user.owned)


def _print_owned(items: tuple[OwnedInfo, ...]) -> None:
    """Prints lines instead of a table, which could cut off the commands."""
    for item in items:
        print(f"{_describe(item)}; to end it: {_END_COMMANDS[item.kind]} {item.id}")


def _describe(item: OwnedInfo) -> str:
    if item.kind == "job":
        return f"job {item.id} of {item.name}"
    what = f"{item.kind} {item.name}".rstrip()
    return f"{what} for {item.user}" if item.user else what


@app.command()
def grant(
    connect: Connect,
    who: Who,
    role: Annotated[str, typer.Option("--role", metavar="ROLE", help=f"One of {ROLES}.")],
    patterns: Patterns = None,
    yes: Yes = False,
    output: Output = Format.text,
) -> None:
    """Give a user or group a role.

    It replaces their previous role on the same pattern, and applies immediately to their tokens
    and logins. Where several patterns match a name, the highest role counts.

    \b
    Examples:
      grampus user grant anna --role viewer --for '*'
      grampus user grant group:/data/etl --role author --for 'etl_*'
    """
    with connect() as client:
        checked = [client.users.grant(who, role, each, dry_run=True) for each in patterns or "*"]
        confirm_notices(_CHANGES, checked[0].notices, f"Give {escape(who)} this role?", yes)
        granted = [client.users.grant(who, role, each) for each in patterns or "*"]
    for each in granted:
        _print_later_notices(each.notices, checked[0].notices)
    _print_grants(granted[-1], output)


def _print_later_notices(notices: Sequence[str], shown: Sequence[str]) -> None:
    for notice in notices:
        if notice not in shown:
            note(escape(notice))


@app.command()
def revoke(
    connect: Connect,
    who: Who,
    role: Annotated[
        str | None, typer.Option("--role", metavar="ROLE", help="Only grants of this role.")
    ] = None,
    pattern: Annotated[
        str | None,
        typer.Option("--for", metavar="PATTERN", help="Only the grant on exactly this pattern."),
    ] = None,
    everything: Annotated[bool, typer.Option("--all", help="All their grants.")] = False,
    output: Output = Format.text,
) -> None:
    """Take a role away from a user or group.

    \b
    Examples:
      grampus user revoke anna --for 'etl_*'
      grampus user revoke anna --role admin
    """
    if everything == (role is not None or pattern is not None):
        raise UsageError("choose the grants with --role and --for, or else with --all")
    with connect() as client:
        _print_grants(client.users.revoke(who, role, pattern), output)


def _print_grants(found: Grants, output: Format) -> None:
    if output is Format.json:
        print_json(found)
    else:
        note(f"{escape(found.who)} has: {grants_text(found.grants)}")


@app.command()
def disable(connect: Connect, name: Name, output: Output = Format.text) -> None:
    """Disable a user, and revoke all their tokens and logins.

    Use this when someone leaves. It also cancels their jobs and trials, and revokes the invitations
    that they sent. Their webhooks and the tokens that they created for others keep working, and are
    listed for you to review. Workflows that they applied keep running."""
    with connect() as client:
        user = client.users.disable(name)
    if output is Format.json:
        print_json(user)
        return
    note(f"{name} is disabled, and all their tokens and logins are revoked")
    for item in user.ended:
        note(f"ended the {_describe(item)}")
    if user.owned:
        note(f"warning: these still work, and {name} may have kept their secrets:")
        _print_owned(user.owned)


@app.command()
def enable(connect: Connect, name: Name, output: Output = Format.text) -> None:
    """Enable a user again. Their tokens stay revoked."""
    with connect() as client:
        user = client.users.enable(name)
    if output is Format.json:
        print_json(user)
    else:
        note(f"{name} is enabled: {grants_text(user.grants)}")
