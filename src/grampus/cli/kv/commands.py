"""`grampus kv`: reads, writes and watches keys of the metadata center, and holds locks."""

from __future__ import annotations

import sys
from itertools import islice
from typing import Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.kv import holders, register, txn
from grampus.cli.kv.arguments import (
    RUNS_COMMAND,
    Command,
    ReconnectTimeout,
    command_after,
    reconnect_seconds,
    seconds_of,
)
from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import (
    escape,
    format_value,
    note,
    print_json,
    print_json_line,
    print_result,
    print_table,
)
from grampus.errors import UsageError

app = CommandGroup("kv")
Key = Annotated[str, typer.Argument(metavar="KEY", help="Name of the key.")]
Prefix = Annotated[
    str, typer.Argument(metavar="PREFIX", help="Only keys that begin with it (default: all keys).")
]
IfRevision = Annotated[
    int | None,
    typer.Option(
        "--if-revision",
        min=0,
        metavar="N",
        help="Only if the key was last written at revision N. With 0, only if it does not exist.",
    ),
]
Stale = Annotated[
    bool,
    typer.Option("--stale", help="Read from one server. The result may be out of date."),
]


@app.command()
def get(connect: Connect, key: Key, stale: Stale = False, output: Output = Format.text) -> None:
    """Print the value of a key.

    Exit code 6 if the key does not exist. With `-o json` the value is in base64."""
    with connect() as client:
        found = client.kv.get(key, stale=stale)
    if output is Format.json:
        print_json(found)
        return
    if sys.stdout.isatty():
        print_result(found.value.decode(errors="backslashreplace").removesuffix("\n"))
        return
    sys.stdout.flush()
    sys.stdout.buffer.write(found.value)
    sys.stdout.buffer.flush()


@app.command()
def put(
    connect: Connect,
    key: Key,
    value: Annotated[
        str, typer.Argument(metavar="VALUE", help="The value; `-` reads it from stdin.")
    ],
    if_revision: IfRevision = None,
    ttl: Annotated[
        str | None, typer.Option("--ttl", metavar="TIME", help="Delete the key after this time.")
    ] = None,
    output: Output = Format.text,
) -> None:
    """Write a key and print the new revision.

    Exit code 4 if --if-revision does not match."""
    seconds = None if ttl is None else seconds_of("--ttl", ttl)
    data = sys.stdin.buffer.read() if value == "-" else value.encode()
    with connect() as client:
        revision = client.kv.put(key, data, if_revision=if_revision, ttl=seconds)
    if output is Format.json:
        print_json({"revision": revision})
    else:
        print(revision)


@app.command()
def delete(
    connect: Connect,
    key: Key,
    if_revision: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help="Only if the key was last written at revision N."),
    ] = None,
    prefix: Annotated[
        bool,
        typer.Option("--prefix", help="Delete all keys that begin with KEY, and print how many."),
    ] = False,
    output: Output = Format.text,
) -> None:
    """Delete a key and print the new revision.

    Exit code 6 if the key does not exist, 4 if --if-revision does not match.

    \b
    Example:
      grampus kv delete --prefix /ml_cache/
    """
    if prefix:
        if if_revision is not None:
            raise UsageError("--if-revision is for a single key: leave it out, or --prefix")
        with connect() as client:
            count = client.kv.delete_prefix(key)
        if output is Format.json:
            print_json({"deleted": count})
        else:
            print(f"deleted {count} {'key' if count == 1 else 'keys'}")
        return
    with connect() as client:
        revision = client.kv.delete(key, if_revision=if_revision)
    if output is Format.json:
        print_json({"revision": revision})
    else:
        print(revision)


@app.command("range")
def range_(
    connect: Connect,
    prefix: Prefix = "",
    limit: Annotated[int, typer.Option(min=1, metavar="N", help="Number of keys to print.")] = 1000,
    stale: Stale = False,
    output: Output = Format.text,
) -> None:
    """List keys by prefix, in the order of their bytes."""
    with connect() as client:
        found = list(client.kv.range(prefix, limit=limit, stale=stale))
    if output is Format.json:
        print_json(found)
        return
    if not found:
        note(f"no key begins with {prefix}" if prefix else "there is no key")
        return
    rows = [(k.key, str(k.mod_revision), str(k.version), format_value(k.value)) for k in found]
    print_table(("KEY", "REVISION", "VERSION", "VALUE"), rows)
    if len(found) == limit:
        note(f"only the first {limit} keys are shown; use --limit for more")


@app.command()
def watch(
    connect: Connect,
    prefix: Prefix = "",
    first: Annotated[
        int | None,
        typer.Option(
            "--from", min=0, metavar="N", help="First revision to print (default: the next one)."
        ),
    ] = None,
    limit: Annotated[
        int | None, typer.Option(min=1, metavar="N", help="Exit after this many revisions.")
    ] = None,
    reconnect_timeout: ReconnectTimeout = "1m",
    output: Output = Format.text,
) -> None:
    """Print changes of keys, until Ctrl-C or --limit.

    With `-o json`, one line per revision."""
    timeout = reconnect_seconds(reconnect_timeout)
    with connect() as client:
        changes = client.kv.watch(prefix, first=first, reconnect_timeout=timeout)
        for changed in islice(changes, limit):
            if output is Format.json:
                print_json_line(changed)
                continue
            for change in changed.changes:
                value = "" if change.value is None else escape(format_value(change.value))
                text = f"{changed.revision} {change.type} {escape(change.key)} {value}"
                print(text.rstrip(), flush=True)


@app.command(context_settings=RUNS_COMMAND)
def lock(
    connect: Connect,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the lock.")],
    command: Command = None,
    wait: Annotated[
        str | None,
        typer.Option(
            "--wait", metavar="TIME", help="How long to wait for the lock (default: no limit)."
        ),
    ] = None,
    ttl: Annotated[
        str,
        typer.Option(
            "--ttl", metavar="TIME", help="The lock is lost after this time without a connection."
        ),
    ] = "10s",
    output: Output = Format.text,
) -> None:
    """Hold a lock while COMMAND runs, or until Ctrl-C.

    Only one client of the cluster holds a lock at a time; the others wait in the order of their
    requests. Options of `kv lock` come before NAME.

    COMMAND finds the fencing token, which increases with every holder, in GRAMPUS_FENCING_TOKEN.
    Without COMMAND the token is printed. The exit code is that of COMMAND, or 4 if the lock was
    lost or not free within --wait.

    \b
    Example:
      grampus kv lock --wait 5m backup -- ./backup.sh
    """
    from grampus.cli.kv.foreground import until_signal
    from grampus.cli.kv.lock import run

    command = command_after("NAME", command)
    seconds = seconds_of("--ttl", ttl)
    timeout = None if wait is None else seconds_of("--wait", wait)
    with connect() as client:
        held = client.kv.lock(
            name, timeout, ttl=seconds, in_line=lambda: note(f"lock {name} is held: waiting")
        )
        with held:
            if command:
                code = run(held, seconds, command)
                if code:
                    raise typer.Exit(code)
                return

            def report() -> None:
                if output is Format.json:
                    print_json({"lock": name, "session": held.session.id, "token": held.token})
                else:
                    print(held.token, flush=True)

            until_signal(report, held.check)
    note(f"lock {name} is released")


app.command("locks")(holders.locks)
app.command("break")(holders.break_lock)
app.command("sessions")(holders.sessions)
app.command("register", context_settings=RUNS_COMMAND)(register.register)
app.command("registrations")(holders.registrations)
app.command("txn")(txn.txn)
