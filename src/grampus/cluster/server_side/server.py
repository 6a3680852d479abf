"""Implements all operations of the metadata center on one server, for the HTTP API and the node
port.

A write is answered after its commit, or by an error that says whether it was carried out. A read is
linearizable by a read barrier unless a stale one was requested, and never returns a state older
than the client has seen. This module stores nothing: keys, sessions and locks are in the ledger.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from functools import partial
from typing import TypeVar

from msgspec.structs import replace

from grampus.clock import Clock
from grampus.cluster import locks
from grampus.cluster.client_side.messages import NOW, Got, Seen, View
from grampus.cluster.server_side.compaction import HistoryCompactor
from grampus.cluster.server_side.read_batcher import ReadBatcher
from grampus.cluster.server_side.session_driver import SessionDriver
from grampus.cluster.server_side.watch import IDLE_INTERVAL_S, OnResult, PendingWatch, WatchHub
from grampus.cluster.server_side.write_batcher import WriteBatcher, encoded
from grampus.consensus.interfaces import Replica, Stopped
from grampus.domain.cluster.key_names import BROKEN, LOCKS, OF_GRAMPUS
from grampus.errors import (
    GrampusError,
    NoQuorum,
    Refused,
    WrongHistory,
)
from grampus.ledger.keys.commands import (
    BeginSession,
    BeginWithKey,
    Compare,
    Deleted,
    DeleteOp,
    EndSession,
    Op,
    Origin,
    TxnDone,
    Written,
)
from grampus.ledger.keys.endpoint_keys import is_of_endpoint
from grampus.ledger.keys.limits import (
    MAX_SESSIONS_PER_NODE,
    TXN_LIMIT,
    check_key,
    check_name,
    check_prefix,
    check_ttl,
    check_value,
    end_of_prefix,
)
from grampus.ledger.keys.queries import HistoryPage, KeyQueries, Page
from grampus.ledger.keys.reader_pool import KeyReaders
from grampus.ledger.keys.values import KeyValue
from grampus.system.side_work import keep_running

T = TypeVar("T")
#: Timeouts in seconds: of a read that waits until this server has applied the revision that the
#: client has seen, and of a read barrier.
CATCH_UP_TIMEOUT_S = 1.0
BARRIER_TIMEOUT_S = 2.0
#: Seconds for which the result of a check for a majority is reused.
MAJORITY_CHECK_TTL_S = 1.0


class ClusterServer:
    """The metadata center on one server. `run` keeps sessions and compacts history; all else works
    while the replica is open.
    """

    def __init__(
        self,
        replica: Replica,
        reads: KeyReaders,
        clock: Clock,
        history: str,
        entropy: Callable[[int], bytes],
    ) -> None:
        self._replica = replica
        self._reads = reads
        self._clock = clock
        self._entropy = entropy
        self.history = history
        self.watch_hub = WatchHub(reads)
        #: The tasks of `run`; None while it does not run.
        self._tasks: asyncio.TaskGroup | None = None
        self._majority_lock = asyncio.Lock()
        #: Time of the last check for a majority, in seconds of the loop's clock, and its error.
        self._majority_check: tuple[float, NoQuorum | Stopped | None] = (
            -MAJORITY_CHECK_TTL_S,
            None,
        )
        self.sessions = SessionDriver(replica, reads, clock)
        self._compactor = HistoryCompactor(replica, clock)
        self._read_batcher = ReadBatcher(self.read_barrier)
        self.writes = WriteBatcher(replica, clock)
        #: Instances of sessions that are being opened, by node.
        self._opening: dict[str, Counter[str]] = {}
        replica.subscribe(self.watch_hub.on_commit)
        replica.subscribe(self.sessions.on_commit)
        self.watch_hub.start()

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as group:
            self._tasks = group
            group.create_task(self.writes.run())
            group.create_task(self.sessions.run())
            group.create_task(keep_running("compacting keys", self._compactor.run))
            try:
                await asyncio.get_running_loop().create_future()
            finally:
                self._tasks = None

    def close(self) -> None:
        """Ends all watches."""
        self.watch_hub.close()

    @property
    def seen(self) -> Seen:
        """The cluster history of this server, and its newest revision."""
        return Seen(self.history, self.watch_hub.revision)

    # reads

    async def get(self, key: bytes, view: View = NOW) -> Got:
        """Returns a key, and the revision at which it was read."""
        check_key(key)
        await self._prepare_read(view)
        return Got(*self._reads.get(key))

    def get_after_barrier(self, key: bytes) -> tuple[int, KeyValue | None]:
        """Does the rest of `get` for a caller that has waited for `read_barrier`."""
        return self._reads.get(key)

    async def range(
        self, prefix: bytes, limit: int = 100, after: bytes = b"", view: View = NOW
    ) -> Page:
        """Returns keys that begin with `prefix`, in order, beyond `after`; at most `limit` keys and
        1 MiB.
        """
        check_prefix(prefix)
        if after:
            check_key(after, "after")
        await self._prepare_read(view)
        start = max(prefix, after + b"\0" if after else prefix)
        return await self._reads.range(start, end_of_prefix(prefix), limit)

    async def count(self, prefix: bytes, view: View = NOW) -> int:
        """Returns the number of keys that begin with `prefix`."""
        check_prefix(prefix)
        await self._prepare_read(view)
        return await self._reads.count(prefix, end_of_prefix(prefix))

    async def query(self, query: Callable[[KeyQueries], T], view: View = NOW) -> T:
        """Runs a function of `ledger.keys.holders`, by default as a linearizable read."""
        await self._prepare_read(view)
        return await self._reads.query(query)

    async def watch(
        self,
        prefix: bytes,
        first: int | None = None,
        view: View = NOW,
        idle_interval: float = IDLE_INTERVAL_S,
    ) -> AsyncGenerator[HistoryPage, None]:
        """Yields the changes under `prefix` from revision `first` on; by default from now on.

        The first page has no changes, and names the revision after which the changes follow. After
        `idle_interval` seconds without a change there is a page without changes. Raises Compacted.
        Instead of such a page it raises NoQuorum if this server has no majority, because it does
        not learn of changes then. If stale reads are allowed, this is not checked.
        """
        after = await self.begin_watch(prefix, first, view)
        yield HistoryPage(min(after, self.watch_hub.revision), ())
        async with aclosing(
            self.watch_hub.watch(prefix, end_of_prefix(prefix), after, idle_interval)
        ) as pages:
            async for page in pages:
                if not page.facts and not view.stale:
                    await self.check_majority()
                yield page

    async def begin_watch(self, prefix: bytes, first: int | None, view: View) -> int:
        """Returns the revision after which the changes of a watch follow. Raises Compacted."""
        check_prefix(prefix)
        await self._prepare_read(view)
        after = self.watch_hub.revision if first is None else max(first - 1, 0)
        self._reads.check_not_compacted(after)
        return after

    async def changes(
        self, prefix: bytes, first: int | None, wait: float, view: View = NOW
    ) -> HistoryPage:
        """Returns the first changes under `prefix` from revision `first` on as soon as there are
        any, or a page without changes after `wait` seconds. Without `first` it returns immediately
        the revision to continue from.

        Raises Compacted; NoQuorum when there is no change and this server has no majority, so that
        it might not have learned of one; Stopped when the server ends.
        """
        check_prefix(prefix)
        await self._prepare_read(view)
        if first is None:
            return HistoryPage(self.watch_hub.revision, ())
        after = max(first - 1, 0)
        self._reads.check_not_compacted(after)
        async with aclosing(
            self.watch_hub.watch(prefix, end_of_prefix(prefix), after, wait)
        ) as pages:
            async for page in pages:
                if not page.facts:
                    await self.check_majority()
                return page
        raise Stopped("the server stops: ask another one")

    def watch_next(
        self, prefix: bytes, first: int | None, wait: float, view: View, on_result: OnResult
    ) -> PendingWatch | None:
        """Does the same as `changes` without a task, and calls `on_result` once.

        Returns None if the request would have to wait before the watch can begin.
        """
        seen = view.seen
        if first is None or not view.stale or (seen is not None and seen.history != self.history):
            return None
        if seen is not None and seen.revision > self.watch_hub.revision:
            return None
        check_prefix(prefix)
        on_answer = partial(self._on_watch_result, on_result)
        return self.watch_hub.watch_next(
            prefix, end_of_prefix(prefix), max(first - 1, 0), wait, on_answer
        )

    def _on_watch_result(self, on_result: OnResult, answer: HistoryPage | GrampusError) -> None:
        """Passes on the result of a watch. One without changes is confirmed by a majority first."""
        if isinstance(answer, GrampusError) or answer.facts:
            on_result(answer)
        elif self._tasks is None:
            on_result(Stopped("the server stops: ask another one"))
        else:
            telling = self._confirm_unchanged(on_result, answer)
            try:
                self._tasks.create_task(telling)
            except RuntimeError:  # the group is closing
                telling.close()
                on_result(Stopped("the server stops: ask another one"))

    async def _confirm_unchanged(self, on_result: OnResult, nothing: HistoryPage) -> None:
        """Reports that there are no changes, after a majority has confirmed that this server has
        all commits.
        """
        try:
            await self.check_majority()
        except GrampusError as error:
            on_result(error)
        except asyncio.CancelledError:
            on_result(Stopped("the server stops: ask another one"))
            raise
        else:
            on_result(nothing)

    async def _prepare_read(self, view: View) -> None:
        """Waits until the server may answer a read with this view. Raises WrongHistory, Lagging and
        NoQuorum.
        """
        if view.seen is not None:
            if view.seen.history != self.history:
                raise WrongHistory(
                    "the cluster was restored or recovered since, or this server was left behind"
                    " by that: read everything anew, without what was seen before",
                    self.history,
                    self.watch_hub.revision,
                )
            await self.watch_hub.wait_for_revision(view.seen.revision, CATCH_UP_TIMEOUT_S)
        if not view.stale:
            await self._read_batcher.wait()

    async def check_majority(self) -> None:
        """Raises NoQuorum or Stopped unless this server learns of commits, now or within the last
        second.

        One check serves all callers that wait meanwhile.
        """
        loop = asyncio.get_running_loop()
        async with self._majority_lock:
            at, error = self._majority_check
            if loop.time() - at >= MAJORITY_CHECK_TTL_S:
                error = None
                try:
                    await self.read_barrier()
                except (NoQuorum, Stopped) as found:
                    error = found
                self._majority_check = loop.time(), error
        if error is not None:
            raise type(error)(str(error))

    async def read_barrier(self) -> None:
        """Waits until a majority has answered, and this server has applied all entries that were
        committed before. Raises NoQuorum after `BARRIER_TIMEOUT_S`.
        """
        try:
            async with asyncio.timeout(BARRIER_TIMEOUT_S):
                await self._replica.read_barrier()
        except TimeoutError:
            raise NoQuorum(
                f"no majority of servers responded for {BARRIER_TIMEOUT_S:g} s, or this server is"
                " still catching up: try again, or ask for a stale read"
            ) from None

    # writes

    async def put(
        self, key: bytes, value: bytes, *, origin: Origin | None = None, ephemeral: bool = False
    ) -> Written:
        """Writes a key. An ephemeral key needs an `origin`, and is deleted with its session."""
        answer = await self.writes.propose(self.writes.put(key, value, origin, ephemeral))
        assert isinstance(answer, Written)
        return answer

    async def delete(self, key: bytes, *, origin: Origin | None = None) -> Deleted:
        return await self._delete(key, False, origin)

    async def delete_prefix(self, prefix: bytes, *, origin: Origin | None = None) -> Deleted:
        """Deletes all keys that begin with `prefix`, in one revision. Raises Refused if there are
        too many.
        """
        return await self._delete(prefix, True, origin)

    async def delete_in_steps(self, prefix: bytes, limit: int | None) -> Deleted:
        """Deletes the keys that begin with `prefix`, up to `limit`, in as many revisions as that
        takes. Other writes get their turn in between."""
        check_key(prefix, "prefix")
        start, end = prefix, end_of_prefix(prefix)
        revision, count = self.watch_hub.revision, 0
        while limit is None or count < limit:
            step = TXN_LIMIT if limit is None else min(TXN_LIMIT, limit - count)
            found = await self.query(partial(KeyQueries.keys, start=start, end=end, limit=step))
            if not found:
                break
            done = await self.txn((), [DeleteOp(key) for key in found if _goes_with(prefix, key)])
            count += sum(each.count for each in done.results if isinstance(each, Deleted))
            start, revision = found[-1] + b"\0", done.revision
        return Deleted(revision, count)

    async def _delete(self, start: bytes, prefix: bool, origin: Origin | None) -> Deleted:
        answer = await self.writes.propose(self.writes.delete(start, prefix, origin))
        assert isinstance(answer, Deleted)
        return answer

    async def txn(
        self,
        compare: Sequence[Compare],
        then: Sequence[Op],
        orelse: Sequence[Op] = (),
        *,
        origin: Origin | None = None,
    ) -> TxnDone:
        """Carries out `then` if all comparisons hold, else `orelse`, in one revision."""
        answer = await self.writes.propose(self.writes.txn(compare, then, orelse, origin))
        assert isinstance(answer, TxnDone)
        return answer

    # sessions

    async def open_session(
        self, name: str, ttl: int, instance: str | None = None, owner: str = ""
    ) -> int:
        """Opens a session and returns its id. It expires when no keep-alive was confirmed for `ttl`
        ms.

        A repeated call with the same random `instance` returns the same session. `owner` is the
        node that requests it: the number of its sessions is limited, and its instances are separate
        from those of other nodes. It is "" for a user.
        """
        begin = self._new_session(name, ttl, instance)
        if not owner:
            return await self._begin(begin)
        instance = f"{owner}/{begin.instance}"
        opened = self._reads.session_instances(owner, MAX_SESSIONS_PER_NODE)
        known = {*opened, *self._opening.get(owner, ())}
        if len(known) >= MAX_SESSIONS_PER_NODE and instance not in known:
            raise Refused(
                f"{owner.replace('.', ' ', 1)} has {MAX_SESSIONS_PER_NODE} sessions already:"
                " close some"
            )
        opening = self._opening.setdefault(owner, Counter())
        opening[instance] += 1
        try:
            return await self._begin(replace(begin, instance=instance))
        finally:
            opening[instance] -= 1
            if not opening[instance]:
                del opening[instance]
            if not opening:
                self._opening.pop(owner, None)

    async def open_session_with_key(
        self, name: str, ttl: int, instance: str | None, key: bytes, value: bytes
    ) -> int:
        """Opens a user's session and puts an ephemeral key, in one commit."""
        check_key(key)
        check_value(value)
        return await self._begin(BeginWithKey(self._new_session(name, ttl, instance), key, value))

    def _new_session(self, name: str, ttl: int, instance: str | None) -> BeginSession:
        check_name(name, "session")
        check_ttl(ttl)
        return BeginSession(self._clock.now(), instance or self._entropy(16).hex(), name, ttl)

    async def _begin(self, command: BeginSession | BeginWithKey) -> int:
        answer = await self.writes.propose(encoded(command))
        assert isinstance(answer, int)
        return answer

    async def keep_alive(self, session: int) -> None:
        """Renews the time of a session. Raises SessionUnknown, NotLeader, or NoQuorum when it
        was not confirmed.
        """
        await self.sessions.keep_alive(session)

    def owner_of(self, session: int) -> str:
        """Returns a session's owner, which never changes; "" if it has none, or this server doesn't
        know it."""
        found = self._reads.session(session)
        return "" if found is None else found.owner

    async def session_keys(self, session: int) -> list[bytes]:
        """Returns the keys that end with a session."""
        await self._prepare_read(NOW)
        return await self._reads.session_keys(session)

    async def close_session(self, session: int) -> None:
        """Ends a session. Its keys are deleted when this returns. Raises SessionUnknown when it was
        over before.
        """
        await self.writes.propose(encoded(EndSession(self._clock.now(), session, "closed")))

    # locks

    async def lock(self, name: str, session: int, patience: float) -> int:
        """Waits for a lock and returns its fencing token. See `locks.acquire`."""
        return await locks.acquire(_SessionKeys(self, session), name, patience)

    async def unlock(self, name: str, session: int) -> None:
        """Releases a lock. Raises LockLost when the session did not hold it any more."""
        await locks.release(_SessionKeys(self, session), name)


class _SessionKeys:
    """Access to the keys in the name of one session, for `locks`."""

    def __init__(self, keys: ClusterServer, session: int) -> None:
        self._keys = keys
        self.session = session
        self._origin = Origin(session)
        #: Includes the session's newest write: a server that does not lead may apply it after the
        #: answer.
        self._view = View(stale=True)

    async def txn(
        self, compare: Sequence[Compare], then: Sequence[Op], orelse: Sequence[Op] = ()
    ) -> TxnDone:
        done = await self._keys.txn(compare, then, orelse, origin=self._origin)
        self._view = View(stale=True, seen=Seen(self._keys.history, done.revision))
        return done

    async def delete(self, key: bytes) -> Deleted:
        return await self._keys.delete(key, origin=self._origin)

    async def range(self, prefix: bytes, limit: int = 100, after: bytes = b"") -> Page:
        return await self._keys.range(prefix, limit, after, self._view)

    async def changes(self, prefix: bytes, first: int) -> HistoryPage:
        return await self._keys.changes(prefix, first, IDLE_INTERVAL_S, View(stale=True))


def _goes_with(prefix: bytes, key: bytes) -> bool:
    """Returns True if deleting by this prefix includes the key. A wide prefix spares Grampus's own
    keys. The place of a broken lock would only be put back."""
    if is_of_endpoint(key) or (key.startswith(LOCKS) and key.endswith(BROKEN)):
        return False
    return prefix.startswith(OF_GRAMPUS) or not key.startswith(OF_GRAMPUS)
