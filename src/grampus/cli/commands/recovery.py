"""`grampus cluster recover` and `restore`: change or create data folders of stopped servers.

Rule: all checks are done before a folder is created or changed.
"""

from __future__ import annotations

import asyncio
import base64
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from msgspec import Struct

from grampus.cli.commands.restore_report import RestoreReport, print_repeated_work
from grampus.cli.output import note
from grampus.clock import SystemClock
from grampus.config import BUCKET_FILE, Config, load_config
from grampus.domain.cluster.member import Member
from grampus.domain.secrets.backup_key import read_backup_key
from grampus.errors import InvalidInput, Refused, UsageError
from grampus.http_client.author import author
from grampus.ledger.backup import LEDGER, read_contents, unpack
from grampus.ledger.ledger import Ledger
from grampus.rpc.address import is_everywhere
from grampus.server.alerts.restoring import drop_old_alerts
from grampus.server.backups.folder import BackupFolder, require_backup
from grampus.server.bootstrap.founding import (
    check_no_ledger,
    inspect_survivor,
    raft_id,
    read_folder_state,
    recover,
    restore,
)
from grampus.server.bootstrap.identity import with_public_key
from grampus.server.bootstrap.live_servers import find_live_servers
from grampus.server.bootstrap.repeated_work import (
    RepeatedWork,
    mark_ledger,
    mark_repeated_work,
)
from grampus.server.bootstrap.restore_steps import (
    original_peers,
    revoke_join_tokens,
    steps_after_restore,
    steps_for_single_node,
)
from grampus.server.bootstrap.restored_node import (
    end_worker_sessions,
    is_from_single_node,
    write_founder,
)
from grampus.server.bootstrap.startup import create_credentials
from grampus.server.bucket.restoring import download_snapshot, settle_bucket
from grampus.server.repair.migration import migrate_snapshot
from grampus.server.vault.restoring import unlock_ledger
from grampus.storage import secret_file
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.data_folder import ENTROPY, DataFolder
from grampus.storage.machine_id import machine_id

#: Every data folder contains this file. A path without it is not a data folder.
_IDENTITY = "node.toml"


class Survey(Struct, frozen=True):
    """State of a data folder that `recover` would keep."""

    folder: str
    #: Names of all servers that its cluster had.
    servers: list[str]
    #: Index and term of the last entry in its log. They decide which folder to recover.
    last: int
    term: int
    #: Index up to which entries are known to be committed.
    committed: int
    #: Number of entries after `committed`. Their clients may have got OutcomeUnknown.
    uncertain: int


def survey_folder(data: str | None) -> Survey:
    """Inspects the folder for `grampus cluster recover --look`. Raises FolderError and Refused."""
    config = load_config({"data": data})
    with _open_stopped(config) as folder:
        found = inspect_survivor(folder.path)
    names = sorted({member.name for member in found.members.servers})
    return Survey(str(config.data), names, found.last, found.term, found.committed, found.uncertain)


def describe(found: Survey) -> list[str]:
    """Returns the survey as lines of text."""
    kept = f"all entries up to {found.last:,}"
    if found.uncertain:
        last = "the last one is" if found.uncertain == 1 else f"the last {found.uncertain:,} are"
        kept += (
            f"; {last} possibly not committed: their clients may have been told that the outcome"
            " is unknown"
        )
    return [
        f"folder  {found.folder}, of one of the servers {', '.join(found.servers)}",
        f"ends    with entry {found.last:,} of term {found.term}",
        f"keeps   {kept}",
        f"loses   all writes that the others acknowledged after entry {found.last:,}",
        "choose  of all readable folders, the one whose last entry has the highest term; if",
        "        several have it, the one with the highest entry",
    ]


def recover_folder(data: str | None, *, hold: bool = True) -> None:
    """Makes the server in this folder the only member of its cluster. The others may have gone on
    without it, so `hold` does what it does for a restore.

    Raises Refused while another server of the cluster answers, because such a server stops
    permanently as soon as it connects to this one. Raises FolderError if the folder cannot be
    used."""
    config = load_config({"data": data})
    with _open_stopped(config) as folder:
        there = read_folder_state(folder.path)
        me = None if there is None else there.members.find(raft_id(folder.identity.node))
        if there is None or me is None:
            raise Refused(f"{folder.path} is not the data folder of a member of a cluster")
        if others := asyncio.run(find_live_servers(folder, me, there.members)):
            names = ", ".join(f"{each.name} at {each.address}" for each in others)
            raise Refused(
                f"other servers still respond: {names}; if they are a majority, no recovery is"
                " needed (see: grampus cluster status), otherwise stop them permanently first"
            )
        held: list[RepeatedWork] = []

        def hold_work(ledger: Ledger) -> None:
            held.append(mark_ledger(ledger, SystemClock().now(), hold=True))

        made = recover(folder.path, me, _new_history(), prepare=hold_work if hold else None)
        folder.adopt(folder.identity.cluster, made.history)
    note(
        f"{config.data} is now the only member, in history {made.history}. Start it: grampus server"
        f" start --data {config.data} --name {me.name} --listen {me.address}. The servers of the"
        " old history cannot connect: let them join again with new folders. Keep their old ones"
        " until grampus cluster check passes, because they may have the only copy of a file"
    )
    for work in held:
        print_repeated_work(work, str(config.data), hold=True)


def restore_from_bucket(
    url: str,
    data: str | None,
    name: str | None,
    listen: str | None,
    key: Path | None,
    quiet: bool,
    credentials: Path | None,
    hold: bool = True,
) -> RestoreReport:
    """Like `restore_folder`, for a snapshot in a bucket."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "snapshot.tar")
        download_snapshot(url, credentials or load_config({"data": data}).bucket_file, file)
        return restore_folder(
            file, data, name, listen, key, quiet=quiet, credentials=credentials, url=url, hold=hold
        )


def restore_folder(
    file: Path,
    data: str | None,
    name: str | None,
    listen: str | None,
    key: Path | None = None,
    *,
    quiet: bool = False,
    credentials: Path | None = None,
    url: str = "",
    hold: bool = True,
) -> RestoreReport:
    """Restores a snapshot into an empty folder. Raises UsageError, Refused and FolderError.

    `grampus server start` can start the folder if it has a `name` and `listen`. `grampus up` can if
    it has neither, or if the snapshot is that of a single node.

    `key` is the file with the backup key. By default it is FILE.key, if that exists. With `quiet`,
    no alerts are raised, and heartbeats are deleted. `credentials` for the bucket are copied into
    the folder. `url` is where the file was downloaded from. With `hold`, the work that may run
    twice waits for an admin, and so do the users."""
    config = load_config({"data": data, "name": name, "listen": listen})
    check_snapshot(file)
    backup_key = _read_key(file, key)
    if credentials is not None and not (credentials.is_file() and os.access(credentials, os.R_OK)):
        raise UsageError(f"{credentials} isn't a file that you can read")
    source = url or file
    at = config.listen
    if name and is_everywhere(at.host):
        raise UsageError(
            f"--listen {at}: {at.host} stands for every address of this machine; give the one at"
            " which the other servers can connect, or omit --name and --listen for `grampus up`"
        )
    with _open_folder(config) as folder:
        check_no_ledger(folder.path)
        me, now = None, SystemClock().now()
        if name:
            me = Member(raft_id(folder.identity.node), name, at.host, at.port, at.node_port)
        aside = folder.path / "restoring"
        shutil.rmtree(aside, ignore_errors=True)
        aside.mkdir(mode=0o700)
        try:
            read = BackupFolder(file).unpack if file.is_dir() else partial(unpack, file)
            found = read(aside / LEDGER, LocalBlobStore(folder.blobs))
            is_upgraded = migrate_snapshot(aside / LEDGER)
            peers = original_peers(aside / LEDGER)
            about_bucket = settle_bucket(
                aside / LEDGER, found, credentials or config.bucket_file, now, keep=bool(url)
            )
            is_open = unlock_ledger(aside / LEDGER, folder.path, backup_key, author())
            if not is_open and key is not None:
                raise Refused(f"{key} does not open the secrets in {source}: nothing was restored")
            heartbeats = drop_old_alerts(aside / LEDGER, author(), quiet=quiet)
            if credentials is not None:
                secret_file.write(folder.path / BUCKET_FILE, credentials.read_bytes())
            work = mark_repeated_work(aside / LEDGER, now, hold=hold)
            steps = _install(folder, aside / LEDGER, me, peers, now) + about_bucket
        finally:
            shutil.rmtree(aside)
    if found.missing:
        note(f"{source} lacks {len(found.missing)} blobs; the first is {found.missing[0]}")
    if not is_open:
        note(
            f"the secrets and connections in {source} are locked, because their key is missing:"
            " after the start, run grampus secret unlock FILE.key"
        )
    if heartbeats:
        note(
            "heartbeats are not in the copy, so it calls no external service:"
            f" {', '.join(heartbeats)}. To call one from it: grampus connection put"
            f" {heartbeats[0]} heartbeat"
        )
    note(f"{config.data} contains the state of {source}. Start it: {steps[0]}")
    for line in steps[1:]:
        note(line)
    if is_upgraded:
        note("The copy needs this release. To run an older one, restore with that release instead.")
    note("A snapshot doesn't include the logs and metric curves of earlier runs.")
    return RestoreReport(str(config.data), steps[0], hold, work)


def _install(
    folder: DataFolder, ledger: Path, me: Member | None, peers: tuple[str, ...], now: int
) -> list[str]:
    """Makes `ledger` that of the folder. Returns the command that starts it, followed by the lines
    that describe the other steps."""
    options = f"--data {folder.path}"
    if me is not None:
        options += f" --name {me.name} --listen {me.address}"
        # At another address, the old command doesn't fit.
        peers = peers if me.address in peers else ()
        create_credentials(folder, me, now, always_tls=bool(peers))
        me = with_public_key(folder.path, me)
    server = f"grampus server start {options}"
    if me is None or is_from_single_node(ledger):
        interrupted = end_worker_sessions(ledger, now)
        steps = [f"grampus up {options}", *steps_for_single_node(folder.path, interrupted)]
        made = restore(folder.path, ledger, None, _new_history())
        if me is not None:
            write_founder(folder.path, me)
            steps.append(f"To start it as the first server of a cluster instead: {server}")
    else:
        if peers:
            server += f" --peers {','.join(peers)} --secret-file FILE"
        steps = [server, "Then:", *steps_after_restore(ledger, folder.path, me, peers)]
        revoke_join_tokens(ledger, me, peers, now)
        made = restore(folder.path, ledger, me, _new_history())
    folder.adopt(folder.identity.cluster, made.history)
    return steps


def _read_key(file: Path, key: Path | None) -> list[str]:
    """Returns the keys in the file `key`, or in that beside the snapshot `file`."""
    path = key or Path(f"{file}.key")
    if key is None and not path.exists():
        return []
    try:
        return read_backup_key(path.read_text())
    except InvalidInput as error:
        raise UsageError(f"{path}: {error}") from None
    except (OSError, UnicodeDecodeError) as error:
        why = getattr(error, "strerror", None) or "it is not a text"
        raise UsageError(f"{path} cannot be read: {why}") from None


def check_snapshot(file: Path) -> None:
    """Raises UsageError if the file does not exist, and Refused if it is not a snapshot."""
    if file.is_dir():
        require_backup(file)
        return
    if not file.is_file():
        raise UsageError(f"there is no file {file}")
    read_contents(file)


@contextmanager
def _open_stopped(config: Config) -> Iterator[DataFolder]:
    """Opens the data folder of a stopped server. Raises UsageError if there is none, instead of
    creating it: the path may be mistyped."""
    if not (config.data / _IDENTITY).is_file():
        raise UsageError(
            f"{config.data} is not a data folder: use --data DIR with the folder of a stopped"
            " server"
        )
    with _open_folder(config) as folder:
        yield folder


def _open_folder(config: Config) -> DataFolder:
    return DataFolder.open(config.data, machine=machine_id(), entropy=os.urandom(ENTROPY))


def _new_history() -> str:
    return base64.b32encode(os.urandom(10)).decode().lower()
