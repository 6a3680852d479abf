"""`grampus cluster storage`, and snapshots in the bucket."""

from __future__ import annotations

from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.output import note, print_json, short_size
from grampus.domain.health.files import count_files
from grampus.errors import Refused, UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import ConnectionInfo, SecretInfo, StorageInfo
    from grampus.sdk.client import Client


class Action(StrEnum):
    show = "show"
    set = "set"
    unset = "unset"


def storage(
    connect: Connect,
    action: Annotated[
        Action, typer.Argument(metavar="ACTION", help="show (the default), set or unset.")
    ] = Action.show,
    url: Annotated[
        str | None, typer.Argument(metavar="URL", help="Bucket to set, such as s3://BUCKET/PREFIX.")
    ] = None,
    abandon: Annotated[
        bool, typer.Option("--abandon", help="With unset: give up data that only the bucket has.")
    ] = False,
    yes: Yes = False,
    output: Output = Format.text,
) -> None:
    """Keep large results, files and models in a bucket.

    `set URL` checks access to an S3 (s3://), GCS (gs://) or Azure (az://) bucket, and then moves
    everything over 1 MiB there in the background. `unset` moves it back. Each server reads its
    credentials from bucket.toml in its data folder."""
    if action is Action.set and url is None:
        raise UsageError("name the bucket: grampus cluster storage set s3://BUCKET/PREFIX")
    if action is not Action.set and url is not None:
        raise UsageError(f"`storage {action}` takes no URL")
    if abandon:
        if action is not Action.unset:
            raise UsageError("--abandon only works with `storage unset`")
        confirm("Give up all results, files and models that only the bucket has?", yes)
    with connect() as client:
        if url is not None:
            found = client.set_storage(url)
            if url.startswith("file://"):
                _warn_about_running_work(client)
        elif action is Action.unset:
            found = client.unset_storage(abandon=abandon)
        else:
            found = client.storage()
    if output is Format.json:
        print_json(found)
    else:
        _print_storage(found)


def _warn_about_running_work(client: Client) -> None:
    if client.isolation().mode != "off":
        note("Tasks, services and kernels that are running can read this folder: restart them")


def _print_storage(found: StorageInfo) -> None:
    if found.url is None:
        print("storage  the servers' disks")
    else:
        leaving = ", moving back to the servers' disks" if found.state == "leaving" else ""
        print(f"storage  {found.url}{leaving}")
        if found.endpoint:
            print(f"endpoint {found.endpoint}")
            print(f"login    {found.credentials}")
        if found.direct_writes:
            print("workers  read and write directly")
        elif found.indirect_reason:
            route = "read directly, but write" if found.direct_reads else "read and write"
            print(f"workers  {route} through the servers: {found.indirect_reason}")
        print(f"objects  {found.objects:,} ({short_size(found.size)})")
        print(f"to move  {found.pending:,}")
    if found.retired:
        print(f"unused   {found.retired:,}, deleted from the bucket within 14 days")
    if found.advice:
        print(f"→ {found.advice}")
    for server, problem in found.problems.items():
        print(f"→ server {server}: {problem}")
    for worker, problem in found.worker_problems.items():
        print(f"→ worker {worker} uses the servers, because it {problem}")


def snapshot_to_bucket(client: Client, key: Path | None) -> None:
    """Writes a snapshot to the bucket, and prints its URL."""
    secrets: list[SecretInfo | ConnectionInfo] = [
        *client.secrets.list(),
        *client.connections.list(),
    ]
    if secrets and key is None:
        raise UsageError(
            "the cluster has secrets, and their key is never written to the bucket: add --key FILE"
            " to save it on this machine"
        )
    saved = client.save_snapshot_to_bucket(key)
    print(saved.url)
    note(
        f"wrote {short_size(saved.size)}. To restore it within 14 days: grampus cluster restore URL"
        f" --data DIR --bucket-credentials FILE{f' --key {key}' if secrets else ''}"
    )
    if any(each.locked for each in secrets):
        raise Refused(
            f"the snapshot was written, but {key} wasn't, because the cluster can't read some of"
            " its secrets. Run `grampus secret unlock`, then repeat this command"
        )
    if saved.missing:
        raise Refused(describe_incomplete(saved.missing))


def describe_incomplete(missing: int) -> str:
    return (
        f"the snapshot was written, but it lacks {count_files(missing)} that no reachable server"
        " has. Keep your earlier snapshots. To see what is affected: grampus cluster check"
    )
