"""`grampus cluster`: shows and changes the servers of a cluster, and backs it up."""

from __future__ import annotations

from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.commands.expiry import expiry, renew_ca
from grampus.cli.commands.held import held as decide_held
from grampus.cli.commands.safe_stop import wait_to_stop
from grampus.cli.commands.storage import snapshot_to_bucket, storage
from grampus.cli.drill.command import drill
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.output import note, print_json, print_table, short_duration
from grampus.cli.service.summary import describe_endpoints
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import ClusterInfo, LedgerCheck
    from grampus.sdk.client import Client

app = CommandGroup("cluster")
Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of a server.")]


#: Limits of `--life` of a join token.
MIN_TOKEN_LIFE_MS, MAX_TOKEN_LIFE, MAX_REUSABLE_LIFE = 1_000, "7d", "3650d"


#: Number of checks whether a server is silent before it is replaced, and seconds between them.
SILENCE_CHECKS, SILENCE_INTERVAL_S = 12, 0.5


class Role(StrEnum):
    server = "server"
    worker = "worker"


Folder = Annotated[
    str | None, typer.Option("--data", metavar="DIR", help="Data folder of the stopped server.")
]


@app.command()
def status(connect: Connect, output: Output = Format.text) -> None:
    """Show the leader, the servers, and what to do next.

    `can lose` is the number of voters that may still fail before writes are refused. BEHIND is the
    number of log entries that a server has yet to receive."""
    with connect() as client:
        found = client.cluster()
        is_counted = output is Format.text and found.leader is not None
        endpoints = describe_endpoints(client) if is_counted else ""
    if output is Format.json:
        print_json(found)
        return
    print(f"cluster   {found.cluster}, history {found.history}")
    if found.leader is None:
        print(f"leader    none for {short_duration(found.led)} (seen from {found.server})")
    else:
        # A single node reports 0, because it has led since its start.
        since = f" for {short_duration(found.led)}" if found.led else ""
        print(f"leader    {found.leader}{since}, term {found.term}")
    print(f"log       {found.commit:,} entries committed, {found.applied:,} applied")
    print(f"can lose  {_can_lose(found)}")
    if found.held_back:
        print(f"version   {found.apply_version}, held back by {', '.join(found.held_back)}")
    else:
        print(f"version   {found.apply_version}")
    if endpoints:
        print(f"services  {endpoints}")
    print()
    _print_members(found)
    for number, text in enumerate(found.advice):
        print(("\n" if not number else "") + f"→ {text}")


@app.command()
def members(connect: Connect, output: Output = Format.text) -> None:
    """List the servers of the cluster."""
    with connect() as client:
        found = client.cluster()
    if output is Format.json:
        print_json(found.members)
    else:
        _print_members(found)


@app.command()
def check(
    connect: Connect,
    wait: Annotated[
        str,
        typer.Option(
            "--wait", metavar="TIME", help="How long to wait for the servers, for example 5m."
        ),
    ] = "1m",
    output: Output = Format.text,
) -> None:
    """Compare the ledgers of all servers now.

    The exit code is 1 unless all are equal. The servers also do this every 10 minutes; a server
    whose ledger differs stops permanently."""
    with connect() as client:
        found = _compare(client, wait)
    if output is Format.json:
        print_json(found)
    else:
        print(f"entry   {found.index:,}")
        rows = [(each.name, each.state, each.sum[:16]) for each in found.servers]
        print_table(("NAME", "LEDGER", "SUM"), rows)
    for each in found.servers:
        if each.state == "differs":
            note(
                f"the ledger of {each.name} is damaged, and the server stops. To replace it:"
                f" grampus cluster replace {each.name}, then empty its data folder and let it join"
                " again"
            )
        elif each.state == "waits":
            note(
                f"{each.name} has not reported its checksum in time: see grampus cluster status, or"
                " use a longer --wait"
            )
    if any(each.state == "unclear" for each in found.servers):
        note("no majority has the same ledger, so it is unknown which one is correct")
    if any(each.state != "same" for each in found.servers):
        raise typer.Exit(1)


@app.command()
def remove(connect: Connect, name: Name, yes: Yes = False) -> None:
    """Permanently remove a server from the cluster.

    Its process exits. To reuse the machine, empty its data folder first."""
    confirm(f"Remove server {name} for good?", yes)
    _change_member(connect, name, "remove")
    note(f"{name} is removed, and its process ends; empty its data folder before you use it again")


@app.command()
def replace(connect: Connect, name: Name, yes: Yes = False) -> None:
    """Replace a server whose data folder is lost.

    The next server that joins under this name takes its place. The command prints how to start
    it."""
    confirm(f"Is the data folder of server {name} permanently lost?", yes)
    with connect() as client:
        _wait_for_silence(client, name)
        found = client.change_member(name, "replace")
    was = next((m.address for m in found.members if m.name == name), "HOST:PORT")
    by = next((m.address for m in found.members if m.state == "leads"), "HOST:PORT")
    note(
        f"to start its successor: grampus cluster token > FILE, then grampus server start"
        f" --data EMPTY_DIR --name {name} --listen {was} --join {by} --token-file FILE"
    )


@app.command()
def transfer(connect: Connect, name: Name) -> None:
    """Make another voter the leader.

    Use this before maintenance on the leader's machine."""
    found = _change_member(connect, name, "transfer")
    if found.leader == name:
        note(f"{name} is the leader")
    else:
        note(f"{name} was asked to become the leader; see: grampus cluster status")


app.command()(drill)
app.command("wait-to-stop")(wait_to_stop)


@app.command()
def token(
    connect: Connect,
    role: Annotated[Role, typer.Option("--role", help="Role of the new node.")] = Role.server,
    name: Annotated[
        str, typer.Option("--name", metavar="NAME", help="Accept only a node with this name.")
    ] = "",
    life: Annotated[
        str | None,
        typer.Option(
            "--life",
            metavar="TIME",
            help="How long the token is valid: 1s to 7d (default: 1h). With --reusable, the"
            " default and the limit are 3650d.",
        ),
    ] = None,
    group: Annotated[
        str,
        typer.Option(
            "--group", metavar="GROUP", help="Bind the worker to this group; reserved ones need it."
        ),
    ] = "",
    reusable: Annotated[
        bool, typer.Option("--reusable", help="Let any number of workers join, under new names.")
    ] = False,
    output: Output = Format.text,
) -> None:
    """Create a token for a node to join with.

    Write it to a file that only you can read, and start the new node with --token-file.

    \b
    Example:
      (umask 077; grampus cluster token --role worker > token)
    """
    from grampus.config import load_config, read_duration
    from grampus.errors import UsageError

    if reusable and role is not Role.worker:
        raise UsageError("--reusable is for workers: add --role worker")
    if reusable and name:
        raise UsageError("a reusable token admits many workers, so it takes no --name")
    longest = MAX_REUSABLE_LIFE if reusable else MAX_TOKEN_LIFE
    if life is None:
        life = longest if reusable else "1h"
    try:
        milliseconds = read_duration(life)
    except ValueError as error:
        raise UsageError(f"--life {life}: {error}") from None
    if not MIN_TOKEN_LIFE_MS <= milliseconds <= read_duration(longest):
        raise UsageError(f"--life {life}: a join token lives for 1s to {longest}")
    if group and role is not Role.worker:
        raise UsageError("--group is for workers: add --role worker")
    if group:
        load_config({"group": group})
    if name:
        load_config({"name": name})  # Raises if this is not a valid name of a node.
    with connect() as client:
        if reusable:
            made = client.reusable_join_token(group, milliseconds)
        else:
            made = client.join_token(role.value, name, milliseconds, group)
    if output is Format.json:
        print_json(made)
        return
    print(made.token)
    who = "any number of workers" if reusable else f"one {role.value}"
    note(f"{who} may join with it until {made.expires:%Y-%m-%d %H:%M:%SZ}")
    if group:
        note(f"start {'them' if reusable else 'it'} with --group {group}")


@app.command()
def tokens(connect: Connect, output: Output = Format.text) -> None:
    """List join tokens and who used them, newest first."""
    from grampus.cli.output import ago
    from grampus.clock import SystemClock

    with connect() as client:
        found = client.join_tokens()
    if output is Format.json:
        print_json(found)
        return
    now = SystemClock().now()
    rows = []
    for each in found:
        if each.used is not None:
            state = f"used by {each.used_by} {ago(each.used, now)}"
        elif each.expires.timestamp() * 1000 <= now:
            state = "expired"
        else:
            kind = "reusable" if each.reusable else "open"
            state = f"{kind} until {each.expires:%Y-%m-%d %H:%M:%SZ}"
        role = f"{each.role} of {each.group}" if each.group else each.role
        rows.append((each.id, role, each.name or "any", state))
    print_table(("ID", "FOR", "NAME", "STATE"), rows)


@app.command()
def revoke(
    connect: Connect,
    id: Annotated[
        str, typer.Argument(metavar="ID", help="ID of a join token, from `grampus cluster tokens`.")
    ],
) -> None:
    """Revoke a join token.

    A node that already used it stays in the cluster."""
    with connect() as client:
        client.revoke_token(id)
    note(f"the join token {id} is revoked")


app.command()(expiry)
app.command("renew-ca")(renew_ca)
app.command()(storage)


@app.command()
def snapshot(
    connect: Connect,
    file: Annotated[Path | None, typer.Argument(metavar="FILE", help="File to write.")] = None,
    to_bucket: Annotated[
        bool, typer.Option("--to-bucket", help="Write to the cluster's bucket, and print the URL.")
    ] = False,
    key: Annotated[
        Path | None,
        typer.Option("--key", metavar="FILE", help="With --to-bucket: where to save the key."),
    ] = None,
) -> None:
    """Back up the cluster to a file or its bucket.

    The file contains all workflows, runs, keys and sessions at one point in time, with code and
    results. `grampus cluster restore` creates a node or a cluster from it.

    If there are secrets, the key that opens them is written to FILE.key. Store it separately,
    because anyone with both files can read the secrets. If the cluster doesn't have that key, the
    command writes the snapshot and then fails."""
    from grampus.cli.snapshot_key import refuse_without_key, save_with_key
    from grampus.ledger.backup import read_contents

    if to_bucket == (file is not None):
        raise UsageError("pass either a FILE to write, or --to-bucket")
    if key is not None and not to_bucket:
        raise UsageError(
            f"--key only works with --to-bucket: this snapshot's key goes to {file}.key"
        )
    with connect() as client:
        if file is None:
            snapshot_to_bucket(client, key)
            return
        size, lacks_key = save_with_key(client, file)
    held = read_contents(file)
    if held.missing:
        note(
            f"the snapshot lacks {len(held.missing)} blobs, because no reachable server has them:"
            f" tasks that need them will fail. The first is {held.missing[0]}"
        )
    count = len(held.blobs)
    among = f", bundles and results: {count}" if count else ""
    note(
        f"{file}: {size / 2**20:.1f} MiB{among}; to restore it into an empty folder: grampus"
        f" cluster restore {file} --data DIR (for a cluster, add --name NAME --listen HOST:PORT)"
    )
    if lacks_key:
        refuse_without_key(file)


@app.command()
def recover(
    data: Folder = None,
    look: Annotated[
        bool, typer.Option("--look", help="Only show what would be kept and what would be lost.")
    ] = False,
    yes: Yes = False,
    output: Output = Format.text,
) -> None:
    """Recover from one stopped server after losing the quorum.

    The server permanently becomes the only member. Writes that only the other servers have are
    lost, and those servers can no longer connect. Compare all data folders with --look first."""
    from grampus.cli.commands.recovery import describe, recover_folder, survey_folder

    found = survey_folder(data)
    if look and output is Format.json:
        print_json(found)
        return
    for line in describe(found):
        print(line) if look else note(line)
    if look:
        return
    confirm(
        "Are most of the servers permanently lost? Writes that only they have are lost with them.",
        yes,
    )
    recover_folder(data)


@app.command()
def restore(
    file: Annotated[
        str, typer.Argument(metavar="FILE", help="File or URL made by `grampus cluster snapshot`.")
    ],
    name: Annotated[
        str | None, typer.Option("--name", metavar="NAME", help="Name of a cluster's first server.")
    ] = None,
    listen: Annotated[
        str | None, typer.Option("--listen", metavar="HOST:PORT", help="Address of its HTTP API.")
    ] = None,
    data: Annotated[
        str | None, typer.Option("--data", metavar="DIR", help="Empty folder for its data.")
    ] = None,
    key: Annotated[
        Path | None,
        typer.Option(
            "--key",
            metavar="FILE",
            help="Key that decrypts its secrets (default: FILE.key next to the snapshot).",
        ),
    ] = None,
    hold: Annotated[
        bool,
        typer.Option(
            "--hold",
            help="Hold unfinished runs and due ticks until you decide with `grampus cluster held`.",
        ),
    ] = False,
    quiet: Annotated[
        bool,
        typer.Option(
            "--quiet",
            help="Mute all alerts (until `grampus alert mute '*' --for 0`) and omit heartbeat"
            " connections.",
        ),
    ] = False,
    bucket_credentials: Annotated[
        Path | None,
        typer.Option(
            "--bucket-credentials",
            metavar="FILE",
            help="A server's bucket.toml, for a snapshot made with --to-bucket.",
        ),
    ] = None,
    yes: Yes = False,
    output: Output = Format.text,
) -> None:
    """Restore a snapshot into an empty folder.

    You get a single node for `grampus up`. To restore the first server of a cluster, add --name and
    --listen. The command prints how to start it, and lists the work that may run twice.

    Without the key, secrets and connections are locked until `grampus secret unlock`."""
    from grampus.cli.commands.recovery import check_snapshot, restore_folder, restore_from_bucket
    from grampus.cli.commands.restore_report import print_repeated_work

    is_url = "://" in file
    if not is_url:
        check_snapshot(Path(file))
    if (name is None) != (listen is None):
        raise UsageError("pass both --name and --listen for a cluster, or neither for `grampus up`")
    confirm(
        f"Restore {file}? The old servers and workers cannot connect to the copy."
        " Stop them before you start it, or unfinished tasks and schedules will run twice.",
        yes,
    )
    if is_url:
        report = restore_from_bucket(file, data, name, listen, key, quiet, bucket_credentials, hold)
    else:
        report = restore_folder(
            Path(file), data, name, listen, key, quiet=quiet, credentials=bucket_credentials,
            hold=hold,
        )  # fmt: skip
    if output is Format.json:
        print_json(report)
    else:
        print_repeated_work(report.may_run_twice, hold=hold)


app.command("held")(decide_held)


def _change_member(connect: Connect, name: str, action: str) -> ClusterInfo:
    with connect() as client:
        return client.change_member(name, action)


def _wait_for_silence(client: Client, name: str) -> None:
    """Waits some seconds while server `name` counts as active, as it does if it has just ended, or
    while there is no leader."""
    from time import sleep

    for number in range(SILENCE_CHECKS):
        found = client.cluster()
        heard = any(each.name == name and each.state != "silent" for each in found.members)
        if found.server == name or (found.leader and not heard):
            return
        if not number:
            why = f"{name} was still reachable a moment ago: waiting to confirm that it is gone"
            note(why if found.leader else "the cluster has no leader: waiting for one")
        sleep(SILENCE_INTERVAL_S)


def _compare(client: Client, wait: str) -> LedgerCheck:
    """Starts a comparison and returns its result, which is incomplete if `wait` has passed."""
    from time import sleep

    from grampus.clock import SystemClock
    from grampus.config import read_duration
    from grampus.errors import UsageError

    try:
        timeout = read_duration(wait)
    except ValueError as error:
        raise UsageError(f"--wait {wait}: {error}") from None
    clock = SystemClock()
    end = clock.ticks() + timeout
    found, pause = client.begin_check(), 0.05
    while not found.complete and clock.ticks() < end:
        sleep(pause)
        found, pause = client.ledger_check(found.index), min(2 * pause, 1.0)
    return found


def _can_lose(found: ClusterInfo) -> str:
    if found.can_lose is None:
        return "unknown to this server: use --server with the leader"
    voters = sum(1 for each in found.members if each.role != "learner")
    if found.can_lose < 0:
        return f"the majority of {voters} voters is gone: writes are refused"
    return f"{found.can_lose} of {voters} voter{'' if voters == 1 else 's'}"


def _print_members(found: ClusterInfo) -> None:
    rows = []
    for each in found.members:
        behind = "" if each.behind is None else f"{each.behind:,}"
        cpu = "" if each.cpu is None else f"{each.cpu} %"
        free = "" if each.memory is None else f"{each.memory / 2**30:.1f} GiB"
        rows.append(
            (each.name, each.role, each.state, behind, cpu, free, each.address, each.complaint)
        )
    print_table(("NAME", "ROLE", "STATE", "BEHIND", "CPU", "FREE", "ADDRESS", "PROBLEM"), rows)
