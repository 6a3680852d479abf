"""The replicated state of a cluster: one SQLite file that is changed only by `Ledger.apply`.

Each log entry is applied in one transaction, together with its index. After a crash between the
write to the log and the transaction, the same entries are applied again. The file is written with
synchronous=NORMAL: after a power failure it may be behind the log, but it is never ahead of it and
never corrupt.

Calls to `apply` do not overlap. They come from the writer thread of the replica or, for entries
that are light (`Ledger.is_light`), from its event loop.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from functools import partial, reduce
from operator import or_
from pathlib import Path
from typing import Any, Protocol

import msgspec

from grampus.domain.cluster.history import REVISIONS_PER_HISTORY
from grampus.errors import Diverged, FolderError, Outdated, VersionMismatch
from grampus.ledger import versions
from grampus.ledger.access.key_series import KeySeries
from grampus.ledger.actor import As, without_actor
from grampus.ledger.alerts.commands import AfterAlert
from grampus.ledger.apply_versions import ONCE_VERSION
from grampus.ledger.batch import Batch
from grampus.ledger.calls.commands import is_few_calls
from grampus.ledger.checksum import checksum
from grampus.ledger.commands import (
    COMMAND_TYPES,
    RaiseVersion,
    ReportChecksum,
    TakeChecksum,
    needed_version,
)
from grampus.ledger.datasets.large_tables import LargeTables
from grampus.ledger.dispatch.dispatcher import Dispatcher
from grampus.ledger.header import APPLIED, check_wal
from grampus.ledger.keys.commands import is_small_key_command
from grampus.ledger.keys.handlers import HANDLERS as KEY_HANDLERS
from grampus.ledger.keys.keyspace import Keyspace, forget_history
from grampus.ledger.migrations.scripts import migrate_schema
from grampus.ledger.run_warnings.commands import is_process_record
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import SubmitRun, is_attempt_command, is_submit_command
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.schema_check import schema_differences
from grampus.ledger.writes.commands import Once
from grampus.ledger.writes.gate import WriteGate
from grampus.storage.sqlite import Database

log = logging.getLogger("grampus.ledger")

#: Limits of a light batch: the number of commands and submitted tasks together, and how many small
#: changes of keys count as one of them. Larger batches are applied on the writer's thread.
MAX_LIGHT_COMMANDS, SMALL_CHANGES_PER_COMMAND = 64, 4
#: Size of the WAL in bytes above which a read transaction that does not end is reported.
WAL_ALARM_BYTES = 256 * 1024 * 1024
_OUTDATED = (
    "this server is older than its cluster: entry {index} cannot be applied here ({why});"
    " install the Grampus version of the other servers and start again; no data is lost"
)


class Auditor(Protocol):
    """Compares this ledger with those of the other servers. Its methods are called on the thread
    that applies the log."""

    def on_checksum_requested(self, index: int, reader: Database) -> None:
        """Starts a checksum of the state that `reader` sees, which is the state after entry
        `index`. The auditor closes `reader`."""

    def on_checksum_reported(self, index: int, server: int, sum: str) -> str:
        """Records the checksum that `server` (its Raft id) computed at entry `index`. Returns the
        reason why this ledger must not be used any more, or ""."""


class Ledger:
    """Applies the log to a SQLite file. `apply`, `apply_members` and `begin_history` are the only
    methods that change it."""

    def __init__(
        self, path: Path | None, *, newest: int | None = None, checksums: bool = False
    ) -> None:
        """Opens the ledger file at `path`, and creates it if it does not exist. None opens a ledger
        in memory. For `checksums`, see `Database.open`.

        `newest` limits the apply versions that this ledger knows, as in an older program. None
        means all of them. Raises FolderError when the file was written by a newer program, and
        Diverged when an audit found that its content is wrong."""
        self._path = ":memory:" if path is None else str(path)
        self._db = Database.open(self._path, checksums=checksums)
        self._graphs = GraphCache()
        self._writes = WriteGate(self._db)
        self._has_reported_wal = False
        #: Several entries share one transaction: see `one_transaction`.
        self._in_transaction = False
        self._newest = versions.newest() if newest is None else newest
        kinds: list[Any] = [*COMMAND_TYPES, *versions.command_types(self._newest)]
        if self._newest >= ONCE_VERSION:
            kinds.append(Once)
        self._decoder: msgspec.msgpack.Decoder[Any] = msgspec.msgpack.Decoder(reduce(or_, kinds))
        #: Set on a server of a cluster. None on a single node.
        self.auditor: Auditor | None = None
        #: Is called after an entry has changed the members or the apply version.
        self.on_reconfigured: Callable[[], None] = lambda: None
        try:
            self._load(path)
        except BaseException:
            self._db.abandon()
            raise

    def _load(self, path: Path | None) -> None:
        check_wal(self._db, self._path)
        if self._db.value("SELECT count(*) FROM sqlite_schema WHERE name = 'meta'") == 0:
            self._create()
        meta = dict(self._db.query("SELECT key, value FROM meta ORDER BY key"))
        self._applied: int = meta["applied_index"]
        self._revision: int = meta["revision"]
        self._version: int = meta["apply_version"]
        self._members: bytes = meta.get("members", b"")
        self._history: str = meta.get("history") or ""
        if self._version < versions.OLDEST_APPLIED:
            raise FolderError(
                f"the ledger in {path} has apply version {self._version}, and has to be migrated"
                f" to {versions.OLDEST_APPLIED} before it is opened"
            )
        self._dispatcher = Dispatcher(min(self._version, self._newest), self._decoder)
        if self._version > self._newest:
            raise FolderError(
                f"the ledger in {path} has apply version {self._version}, but this Grampus supports"
                f" {self._newest} at most: it was written by a newer version, and cannot be"
                " downgraded; install that version, or restore a snapshot from before the upgrade"
            )
        if self._version > versions.RELEASED and (differing := schema_differences(self._db)):
            raise FolderError(
                f"the ledger in {path} was written by another development build of Grampus: apply"
                f" version {self._version} is not released yet, and its tables have changed"
                f" ({', '.join(differing[:5])}); start that build again, restore a snapshot from"
                " before the upgrade, or use an empty data folder"
            )
        if why := meta.get("diverged"):
            raise Diverged(why)
        self._large_tables = LargeTables(self._db)

    def _create(self) -> None:
        """Creates the tables and counters of an empty ledger, at the oldest apply version."""
        with self._db.transaction():
            migrate_schema(self._db, versions.OLDEST_APPLIED)
            self._db.executemany(
                "INSERT INTO meta (key, value) VALUES (?, ?)",
                [
                    ("applied_index", 0),
                    ("applied_term", 0),
                    ("revision", 0),
                    ("apply_version", versions.OLDEST_APPLIED),
                    ("epoch", 0),
                    ("run_seq", 0),
                ],
            )

    @property
    def applied_index(self) -> int:
        return self._applied

    @property
    def applied_term(self) -> int:
        """The term of the newest entry that is applied."""
        return int(self._meta("applied_term"))

    @property
    def revision(self) -> int:
        """The revision of the newest event."""
        return self._revision

    def apply(
        self, index: int, term: int, commands: Sequence[bytes]
    ) -> tuple[list[object], list[object]]:
        """Applies one log entry. Returns one answer per command, and the events. An exception must
        end the process."""
        if index != self._applied + 1:
            raise RuntimeError(f"entry {index} cannot follow entry {self._applied}")
        batch = Batch(self._db, index, term, self._revision)
        version, answers, checksum_commands = self._version, list[object](), list[object]()
        with nullcontext() if self._in_transaction else self._db.transaction():
            space = Keyspace(batch)
            tx = RunTransaction(batch, self._graphs, space, version, self._dispatcher)
            series = KeySeries(self._db)
            for data in commands:
                command = self._decode(index, data)
                if type(command) is Once and version >= ONCE_VERSION:
                    apply_inner = partial(self._apply_inner, tx, series)
                    answers.append(self._writes.apply(command, apply_inner))
                elif isinstance(command, RaiseVersion):
                    series.end()
                    # Events of the earlier commands of this entry are stored under the old version.
                    tx.store_events()
                    space.store()
                    version = self._raise_version(index, command.to, version)
                    answers.append(version)
                    space = Keyspace(batch)
                    tx = RunTransaction(batch, self._graphs, space, version, self._dispatcher)
                elif isinstance(command, TakeChecksum | ReportChecksum):
                    series.end()
                    checksum_commands.append(command)
                    answers.append(index if isinstance(command, TakeChecksum) else "told")
                else:
                    answers.append(self._dispatch(tx, series, command))
            series.end()
            tx.store_events()
            space.store()
            # An UPDATE with `key IN (...)` would build a temporary table for each entry.
            self._db.execute(
                "INSERT OR REPLACE INTO meta (key, value)"
                " VALUES ('applied_index', ?), ('applied_term', ?), ('revision', ?)",
                (index, term, batch.revision),
            )
        self._applied = index
        self._revision = batch.revision
        self._large_tables.follow(batch)
        if version != self._version:
            self._version = version
            self.on_reconfigured()
        for command in checksum_commands:
            self._audit(index, command)
        return answers, batch.events

    def _apply_inner(self, tx: RunTransaction, series: KeySeries, data: bytes) -> object:
        return self._dispatch(tx, series, self._decode(tx.index, data))

    def _dispatch(self, tx: RunTransaction, series: KeySeries, command: Any) -> object:
        """Gives a command to its handler, and returns the answer."""
        if (answer := series.apply(tx, command)) is not None:
            return answer
        kind = type(command)
        if kind not in self._dispatcher.known:
            why = f"{kind.__name__} is not of apply version {tx.version}"
            raise Outdated(_OUTDATED.format(index=tx.index, why=why))
        if handle_keys := KEY_HANDLERS.get(kind):
            return handle_keys(tx.space, command)
        answer = self._dispatcher.apply(tx, command)
        series.begin(command, answer)
        return answer

    @contextmanager
    def one_transaction(self) -> Iterator[None]:
        """Within it, `apply` stores several entries in one transaction. Only for light ones: see
        `is_light`."""
        with self._db.transaction():
            self._in_transaction = True
            try:
                yield
            finally:
                self._in_transaction = False

    def _decode(self, index: int, data: bytes) -> Any:
        """Decodes a command. Raises Outdated for a command that this program does not know: it
        stops the process, because skipping the command would make this ledger differ from the
        others."""
        try:
            return self._decoder.decode(data)
        except msgspec.MsgspecError as error:
            raise Outdated(_OUTDATED.format(index=index, why=error)) from error

    def _raise_version(self, index: int, to: int, version: int) -> int:
        """Raises the ledger to apply version `to`, and returns the version that applies from now
        on. Runs within the transaction of `apply`. Changes of attributes are not undone after an
        exception, because it ends the process."""
        if to <= version:
            return version
        if to > self._newest:
            why = f"it raises the ledger to apply version {to}, {self._newest} is known here"
            raise Outdated(_OUTDATED.format(index=index, why=why))
        migrate_schema(self._db, to)
        self._set("apply_version", to)
        self._dispatcher = Dispatcher(to, self._decoder)
        self._graphs.clear()
        return to

    @property
    def apply_version(self) -> int:
        """The apply version of the ledger: it selects the command handlers, and equals the version
        of the schema."""
        return self._version

    def check_apply_version(self, commands: Sequence[bytes]) -> None:
        """Checks that every server can apply `commands`. Can be called on any thread.

        Raises VersionMismatch when a command, one of its fields or the definition in it needs a
        newer apply version. So no command enters the log before all servers can decode and apply
        it."""
        version = self._version  # Another thread may raise it meanwhile.
        if version == self._newest:
            return
        for data in commands:
            command = self._decoder.decode(data)
            if isinstance(command, As | AfterAlert | Once) and command.command:
                self.check_apply_version([command.command])
            if max(needed_version(command), getattr(command, "needs", 0)) > version:
                raise VersionMismatch(
                    f"the cluster is at apply version {version}, and this needs a newer one:"
                    " install the newest Grampus on every server (grampus cluster status shows"
                    " which one is behind), and try again"
                )

    def _audit(self, index: int, command: object) -> None:
        """Passes a checksum command to the auditor after the commit. Raises Diverged when this
        ledger is wrong."""
        if self.auditor is None or self._path == ":memory:":
            return
        if isinstance(command, ReportChecksum):
            if why := self.auditor.on_checksum_reported(command.index, command.server, command.sum):
                with self._db.transaction():
                    self._set("diverged", why)
                raise Diverged(why)
            return
        # The transaction of the reader begins here, so that it sees the ledger as of this entry.
        reader = Database.open(self._path, readonly=True)
        reader.execute("BEGIN")
        reader.value(APPLIED)
        self.auditor.on_checksum_requested(index, reader)

    @property
    def members(self) -> bytes:
        """The encoded `Members` of the cluster; empty before a cluster was founded."""
        return self._members

    def apply_members(self, index: int, term: int, members: bytes) -> None:
        """Applies the entry at `index`, which changes the members and nothing else."""
        if index != self._applied + 1:
            raise RuntimeError(f"entry {index} cannot follow entry {self._applied}")
        with self._db.transaction():
            self._set("applied_index", index)
            self._set("applied_term", term)
            self._set("members", members)
        self._applied = index
        self._members = members
        self.on_reconfigured()

    def begin_history(self, members: bytes, history: str, skip: int = 0) -> tuple[int, int]:
        """Makes this ledger the start of a new cluster history. Call it only while no log continues
        this ledger.

        The revision increases by `skip`, so that revisions of two histories cannot be confused.
        Returns the index and the term of the last entry that the ledger contains."""
        with self._db.transaction():
            self._set("members", members)
            self._set("history", history)
            self._set("revision", self._revision + skip)
            if skip:
                forget_history(self._db, self._revision + skip)
        self._members, self._history = members, history
        self._revision += skip
        return self._applied, self.applied_term

    @property
    def history(self) -> str:
        """The id of the cluster history that this ledger belongs to; "" before a cluster was
        founded. Can be read on any thread."""
        return self._history

    @property
    def earlier_histories(self) -> int:
        """The number of histories of this cluster before the current one; -1 before a cluster was
        founded."""
        return self._revision // REVISIONS_PER_HISTORY if self.history else -1

    def _meta(self, key: str) -> Any:
        return self._db.value("SELECT value FROM meta WHERE key = ?", (key,))

    def _set(self, key: str, value: int | str | bytes) -> None:
        self._db.execute("INSERT OR REPLACE INTO meta (key, value) VALUES (?, ?)", (key, value))

    def snapshot(self, path: Path) -> tuple[int, int, bytes]:
        """Copies one state of the ledger to a new file, while `apply` may continue. Returns the
        index, the term and the members of that state.

        Not available for a ledger in memory. Raises StorageFailed, also when the check of the copy
        fails."""
        reader = Database.open(self._path, readonly=True)
        try:
            reader.copy_to(path)
        finally:
            reader.close()
        copy = Database.open(path, readonly=True)
        try:
            copy.check()
            meta = dict(copy.query("SELECT key, value FROM meta ORDER BY key"))
        finally:
            copy.close()
        return meta["applied_index"], meta["applied_term"], meta.get("members", b"")

    def is_light(self, commands: Sequence[bytes]) -> bool:
        """Returns True if applying `commands` takes a few milliseconds at most: few enough starts
        and reports of attempts, small changes of keys, and submits of workflows that are known to
        be small. Can be called on any thread."""
        budget = MAX_LIGHT_COMMANDS * SMALL_CHANGES_PER_COMMAND
        for given in commands:
            if self._large_tables.users and not is_small_key_command(without_actor(given)):
                return False
            if is_attempt_command(given):
                budget -= SMALL_CHANGES_PER_COMMAND
            elif is_submit_command(data := without_actor(given)):
                command = self._decoder.decode(data)
                assert isinstance(command, SubmitRun)
                graph = self._graphs.peek(command.workflow, command.version)
                tasks = MAX_LIGHT_COMMANDS if graph is None else len(graph.tasks)
                budget -= SMALL_CHANGES_PER_COMMAND * (1 + tasks)
            elif is_attempt_command(data) or is_few_calls(data):
                budget -= SMALL_CHANGES_PER_COMMAND
            elif not data or is_small_key_command(data) or is_process_record(data):
                budget -= 1
            else:
                return False
            if budget < 0:
                return False
        return True

    def checkpoint_part(self) -> Callable[[], None] | None:
        """Returns the part of a checkpoint that can run beside `apply`, on any thread: the sync of
        the WAL, which takes most of the time. None for a ledger in memory."""
        return None if self._path == ":memory:" else partial(Database.checkpoint_partly, self._path)

    def checkpoint(self) -> int | None:
        """Makes all applied entries durable in the ledger file. Returns the index of the last one,
        or None when open read transactions prevented it."""
        applied = self._applied
        done = self._db.checkpoint()
        if not done and self._db.wal_size() > WAL_ALARM_BYTES and not self._has_reported_wal:
            log.error(
                "ALARM: the WAL of the ledger grows, it has %d MiB: a process keeps a read"
                " transaction open; find it by its open file ledger.db (fuser, lsof), and end it",
                self._db.wal_size() >> 20,
            )
        self._has_reported_wal = not done and (
            self._has_reported_wal or self._db.wal_size() > WAL_ALARM_BYTES
        )
        return applied if done else None

    def checksum(self) -> str:
        """Returns a checksum that is equal for ledgers with equal content. It reads the whole
        ledger; for tests."""
        return checksum(self._db)

    @property
    def database(self) -> Database:
        """The connection of the writer: for queries on the writer's thread, and for tests."""
        return self._db

    def close(self) -> None:
        self._db.close()
