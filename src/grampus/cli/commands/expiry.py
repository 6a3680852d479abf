"""`grampus cluster expiry` and `renew-ca`, and `grampus alert snapshot`."""

from __future__ import annotations

from typing import Annotated

import typer

from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import note, print_json, print_table
from grampus.errors import UsageError


def expiry(connect: Connect, output: Output = Format.text) -> None:
    """Show when tokens and certificates expire.

    It also shows when the last snapshot was taken. Alert rules for `worker` get the warnings."""
    with connect() as client:
        found = client.expiry()
    if output is Format.json:
        print_json(found)
        return
    last = f"{found.last_snapshot:%Y-%m-%d %H:%M:%SZ}" if found.last_snapshot else "none recorded"
    print(f"last snapshot  {last}")
    if found.items:
        print()
        rows = [(e.kind, e.name, f"{e.expires:%Y-%m-%d %H:%M:%SZ}") for e in found.items]
        print_table(("KIND", "NAME", "EXPIRES"), rows)
    for each in found.items:
        if each.warning:
            print(f"→ {each.warning}")


def renew_ca(connect: Connect, output: Output = Format.text) -> None:
    """Renew the certificate authority, and print the new ca.pem.

    It is valid for ten more years, and keeps its key. Servers pick it up at once, and each worker
    when it next renews its certificate. A client's copy of the old ca.pem works until that
    expires.

    \b
    Example:
      grampus cluster renew-ca > new-ca.pem
    """
    with connect() as client:
        renewed = client.renew_authority()
    if output is Format.json:
        print_json(renewed)
        return
    print(renewed.certificate, end="")
    note(
        f"the certificate authority is valid until {renewed.expires:%Y-%m-%d}. Give this file to"
        " every client that has a copy of ca.pem, before that copy expires"
    )
    note(
        "workers keep their old ca.pem for now, and need nothing from you: each gets the new one"
        " when it next renews its certificate, before the old one expires"
    )


def snapshot(
    connect: Connect,
    max_age: Annotated[
        str, typer.Argument(metavar="TIME", help="How old it may get, such as 2d, or `off`.")
    ],
) -> None:
    """Raise an alert when the newest snapshot is too old.

    The alert goes to the rules for `worker`. `grampus cluster expiry` shows when the next snapshot
    is due."""
    from grampus.config import read_duration

    try:
        milliseconds = 0 if max_age == "off" else read_duration(max_age)
    except ValueError as error:
        raise UsageError(f"{max_age}: expected `off`, or {error}") from None
    with connect() as client:
        client.set_snapshot_age(milliseconds / 1000 or None)
        has_rule = any("worker" in rule.on for rule in client.alerts.rules())
    if not milliseconds:
        note("old snapshots raise no alert")
    elif has_rule:
        note(f"you get an alert if no snapshot is taken for {max_age}")
    else:
        note(
            "no rule receives this alert yet, so only `grampus cluster status` shows it. Add one:"
            " grampus alert add --on worker --to NAME"
        )
