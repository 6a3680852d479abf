"""Backs a cluster up, restores it, and recovers it from one server."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from grampus.cli.cluster import upkeep
from grampus.cli.commands.storage import describe_incomplete, snapshot_to_bucket
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.output import note, print_json
from grampus.errors import Refused, UsageError

Folder = Annotated[
    str | None, typer.Option("--data", metavar="DIR", help="Data folder of the stopped server.")
]
Hold = Annotated[
    bool,
    typer.Option(
        "--hold/--no-hold",
        help="Hold unfinished runs, due ticks, users and webhooks until you decide with `grampus"
        " cluster held`.",
    ),
]


def snapshot(
    connect: Connect,
    file: Annotated[Path | None, typer.Argument(metavar="FILE", help="File to write.")] = None,
    to_bucket: Annotated[
        bool, typer.Option("--to-bucket", help="Write to the cluster's bucket, and print the URL.")
    ] = False,
    key: Annotated[
        Path | None,
        typer.Option("--key", metavar="FILE", help="Save the key to the secrets in this file."),
    ] = None,
    now: Annotated[
        bool,
        typer.Option("--now", help="Take the automatic backups now, and print where they are."),
    ] = False,
    show: Annotated[bool, typer.Option("--list", help="List the automatic backups.")] = False,
) -> None:
    """Back up the cluster to a file or its bucket.

    The file contains all workflows, runs, keys and sessions at one point in time, with code and
    results. `grampus cluster restore` creates a node or a cluster from it.

    If there are secrets, the key that opens them is written to FILE.key. Store it separately,
    because anyone with both files can read the secrets. If the cluster doesn't have that key, the
    command writes the snapshot and then fails. It does the same if a stored file is lost.

    Servers also back themselves up twice a day. To restore secrets from those backups, you need the
    key: save it once, with just --key."""
    from grampus.cli.snapshot_key import refuse_without_key, save_with_key
    from grampus.ledger.backup import read_contents

    actions = sum((file is not None, to_bucket, now, show))
    if actions > 1 or not (actions or key):
        raise UsageError("pass either a FILE to write, or --to-bucket, --now, --list or --key")
    if key is not None and file is not None:
        raise UsageError(f"--key doesn't work with a FILE: this snapshot's key goes to {file}.key")
    with connect() as client:
        if to_bucket:
            snapshot_to_bucket(client, key)
            return
        if key is not None:
            upkeep.save_key(client, key)
        if now:
            upkeep.back_up_now(client)
        if show:
            upkeep.list_backups(client)
        if file is None:
            return
        size, lacks_key = save_with_key(client, file)
    held = read_contents(file)
    count = len(held.blobs)
    among = f", bundles and results: {count}" if count else ""
    note(
        f"{file}: {size / 2**20:.1f} MiB{among}; to restore it into an empty folder: grampus"
        f" cluster restore {file} --data DIR (for a cluster, add --name NAME --listen HOST:PORT)"
    )
    if lacks_key:
        if held.missing:
            note(describe_incomplete(len(held.missing)))
        refuse_without_key(file)
    if held.missing:
        raise Refused(describe_incomplete(len(held.missing)))


def recover(
    data: Folder = None,
    look: Annotated[
        bool, typer.Option("--look", help="Only show what would be kept and what would be lost.")
    ] = False,
    hold: Hold = True,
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
    recover_folder(data, hold=hold)


def restore(
    file: Annotated[
        str, typer.Argument(metavar="FILE", help="File, folder or URL of a snapshot or backup.")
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
    hold: Hold = True,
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
    --listen. The command prints how to start it, and lists the work that may run twice and the
    users who come back. Both are held until you release them with `grampus cluster held`.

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
        print_repeated_work(report.may_run_twice, report.folder, hold=hold)
