"""The commands of `grampus kv` that list locks, sessions and registrations, and break a lock."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import (
    ago,
    escape,
    format_value,
    note,
    print_json,
    print_table,
    short_duration,
)
from grampus.clock import SystemClock

if TYPE_CHECKING:
    from datetime import datetime

    from grampus.sdk.answers.holders import ListedLock, ListedSession, SessionHolder

_WHO = ("HOLDER", "USER", "SESSION")


def locks(connect: Connect, output: Output = Format.text) -> None:
    """List locks with their holders and waiters.

    An election is a lock too, and its leader is the holder."""
    with connect() as client:
        found = client.holders.locks()
    rows = [row for lock in found for row in _lock_rows(lock)]
    _show("locks", found, output, ("LOCK", "STATE", *_WHO, "SINCE", "TOKEN", "VALUE"), rows)


def sessions(connect: Connect, output: Output = Format.text) -> None:
    """List sessions with their holders and keys."""
    with connect() as client:
        found = client.holders.sessions()
    rows = [_session_row(each) for each in found]
    _show("sessions", found, output, (*_WHO, "STATE", "SINCE", "TTL", "KEYS"), rows)


def registrations(connect: Connect, output: Output = Format.text) -> None:
    """List all registrations with their holders."""
    with connect() as client:
        found = client.holders.registrations()
    rows = []
    for each in found:
        since = _since(each.session.opened if each.session else None)
        rows.append((each.name, *_who(each.session), since, each.address))
    _show("registrations", found, output, ("NAME", *_WHO, "SINCE", "ADDRESS"), rows)


def break_lock(
    connect: Connect,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the lock.")],
    if_token: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help="Only if the holder has this fencing token."),
    ] = None,
    output: Output = Format.text,
) -> None:
    """Take a lock away from its holder, safely.

    The holder loses its session, with all its locks and keys. This command, and the next in line,
    wait until the holder must have noticed, which can take that session's TTL.

    Exit code 6 if nobody holds the lock, 4 if --if-token does not match."""

    def report(lock: ListedLock) -> None:
        if session := lock.holder.session:
            note(f"waiting up to {short_duration(session.ttl)} for {escape(session.name)} to stop")

    with connect() as client:
        broken = client.holders.break_lock(name, token=if_token, on_broken=report)
    if output is Format.json:
        print_json(broken)
    else:
        note(f"lock {name} is broken: token {broken.holder.token} no longer holds it")


def _show(
    noun: str, found: object, output: Format, head: Sequence[str], rows: Sequence[Sequence[str]]
) -> None:
    if output is Format.json:
        print_json(found)
    elif rows:
        print_table(head, rows)
    else:
        note(f"there are no {noun}")


def _lock_rows(lock: ListedLock) -> list[tuple[str, ...]]:
    is_broken = lock.holder.session is not None and lock.holder.session.revoked
    places = [(lock.holder, "broken" if is_broken else "held", _since(lock.since))]
    places += [(each, "waiting", "-") for each in lock.waiters]
    rows = []
    for place, state, since in places:
        value = format_value(place.value.encode())
        rows.append((lock.name, state, *_who(place.session), since, str(place.token), value))
    if more := lock.waiting - len(lock.waiters):
        rows.append((lock.name, "waiting", f"{more:,} more", "", "", "", "", ""))
    return rows


def _session_row(session: ListedSession) -> tuple[str, ...]:
    keys = ", ".join(session.keys)
    if more := session.key_count - len(session.keys):
        keys += f" and {more} more"
    state = "ending" if session.revoked else "live"
    return (*_who(session), state, _since(session.opened), short_duration(session.ttl), keys)


def _who(session: SessionHolder | None) -> tuple[str, ...]:
    if session is None:
        return "-", "-", "none"
    return session.name, session.user or "-", str(session.id)


def _since(moment: datetime | None) -> str:
    return "-" if moment is None else ago(moment, SystemClock().now())
