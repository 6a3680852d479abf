"""Implements sessions and locks of the metadata center, which a process holds while it is alive.

Threads send the keep-alives of a session. Its time to live counts from the moment at which the
newest confirmed keep-alive was *sent*, so that the session ends here before it ends on the servers
(`domain.cluster.session_deadline`). A session that is over never becomes valid again. A request
for a lock keeps its place in the queue until the lock is released or the session is over. So it can
be repeated, at any server, without effect on the order.
"""

from __future__ import annotations

import os
import secrets
import threading
from collections.abc import Callable
from contextlib import closing, suppress
from typing import TypeVar
from urllib.parse import quote

import msgspec

from grampus.clock import SystemClock
from grampus.domain.cluster.session_deadline import SessionDeadline, revoked_text
from grampus.errors import (
    GrampusError,
    Lagging,
    LockLost,
    NotLeader,
    ProtocolError,
    Refused,
    SessionUnknown,
)
from grampus.http_client.address import Address
from grampus.http_client.transport import Transport
from grampus.sdk.callbacks import call_back, check_callback, log
from grampus.sdk.http.subscriptions import is_outage
from grampus.sdk.http.threads import Closable
from grampus.sdk.keep_alives import Servers
from grampus.system.portable import host_name

T = TypeVar("T")
SESSIONS, LOCKS = "/api/v1/sessions", "/api/v1/locks"
#: Timeout of a keep-alive at one server in seconds. It is at most the time to live divided by
#: TTL_DIVISOR.
KEEP_ALIVE_TIMEOUT_S, TTL_DIVISOR = 1.5, 4
#: Seconds for which a server may delay its answer to a request for a lock: to the first request,
#: and to later ones.
FIRST_LOCK_WAIT_S, LOCK_WAIT_S = 1.0, 10.0
#: Additional seconds without an answer after which the next server is tried.
ANSWER_TIMEOUT_S = 3.0
#: Pause before a lock is requested again when no server could answer.
RETRY_PAUSE_S = 0.3
#: Timeout of the request that ends a session, at one server.
CLOSE_TIMEOUT_S = 2.0


def process_name() -> str:
    """Returns the name of this process's sessions, by which people recognize a holder."""
    return f"{host_name()[:64]}-{os.getpid()}"


class FirstKey(msgspec.Struct, frozen=True):
    """A key that is written together with its session."""

    key: str
    value: bytes


def open_session(
    transport: Transport, name: str, ttl_ms: int, instance: str = "", put: FirstKey | None = None
) -> int:
    """Returns the ID of a new session, or of the live one that has this `instance`."""
    body: dict[str, object] = {"name": name, "ttl": ttl_ms}
    body["instance"] = instance or secrets.token_hex(16)
    if put is not None:
        body["put"] = msgspec.to_builtins(put)
    return _decode(transport.request("POST", SESSIONS, body=body).content, _Opened).session


def end_session(transport: Transport, id: int) -> None:
    """Tries once to end a session. If that fails, it ends by its time to live."""
    with closing(transport.with_timeout(CLOSE_TIMEOUT_S)) as brief, suppress(GrampusError):
        brief.request("DELETE", f"{SESSIONS}/{id}", retry_overloaded=False)


class Session(Closable):
    """A session: it owns locks and ephemeral keys, which are released and deleted with it.

        with client.kv.session("me", ttl=10) as session:
            client.kv.put("/app/owner", "10.0.0.7", session=session)

    `Client.kv.session` creates it. The end of the `with` block, or `close()`, ends it. A thread in
    the background keeps it alive. Use a session from one thread at a time.
    """

    def __init__(
        self, transport: Transport, name: str, ttl: float, put: FirstKey | None = None
    ) -> None:
        """Creates the session on the servers. `ttl`: seconds after which it is over if no
        keep-alive was confirmed."""
        self._transport = transport
        self._clock = SystemClock()
        self._ttl = round(ttl * 1000)
        self._name, self._process = name, os.getpid()
        sent = self._clock.ticks()
        #: The id of the session in the cluster.
        self.id = open_session(transport, name, self._ttl, put=put)
        #: True once the program has asked about the session after its loss, or has a callback.
        self._is_loss_known = False
        self._was_closed_alive = False
        #: True if somebody broke one of its locks. The servers then keep it until its deadline.
        self._is_revoked = False
        #: Set when a server says that the session is over, and by `close`.
        self._ended = threading.Event()
        #: Shared with the threads that send the keep-alives, and protected by `_guard`.
        self._deadline = SessionDeadline(self._ttl, sent)
        #: Why a server has refused the keep-alives, such as an expired token, or "".
        self.refusal = ""
        self._guard = threading.RLock()
        #: Don't use it in `with`: that runs Python code, where Ctrl-C can leave `_guard` locked.
        self._changed = threading.Condition(self._guard)
        self._closing = threading.Event()
        self._timeout = min(KEEP_ALIVE_TIMEOUT_S, ttl / TTL_DIVISOR)
        addresses = list({each.url: each for each in transport.all_addresses()}.values())
        self._servers = Servers(len(addresses), self._ttl, sent)
        #: The number of each server that gets keep-alives, by its URL.
        self._numbers = {address.url: number for number, address in enumerate(addresses)}
        self._threads: list[threading.Thread] = []
        with self._guard:
            for number, address in enumerate(addresses):
                self._start_thread(number, address)

    def _start_thread(self, server: int, address: Address) -> None:
        thread = threading.Thread(
            target=self._keep_alive,
            args=(server, self._transport.for_address(address, self._timeout)),
            name=f"grampus-session-{self.id}",
            daemon=True,
        )
        thread.start()
        self._threads = [*(each for each in self._threads if each.is_alive()), thread]

    def _follow_servers(self) -> None:
        """Sends keep-alives to new servers too, and no more to those that the client has forgotten.
        The caller holds the guard."""
        addresses = {each.url: each for each in self._transport.all_addresses()}
        if addresses.keys() == self._numbers.keys() or self._closing.is_set():
            return
        for url in self._numbers.keys() - addresses.keys():
            self._servers.on_failed(self._numbers.pop(url))
        for url in addresses.keys() - self._numbers.keys():
            self._numbers[url] = self._servers.add()
            self._start_thread(self._numbers[url], addresses[url])
        self._changed.notify_all()

    def __exit__(self, *_: object) -> None:
        if self._notice_loss():
            log.warning("session %s was lost before its block ended, with its keys", self._name)
        self.close()

    @property
    def lives(self) -> bool:
        """True while the session is valid, and with it all locks and keys that it owns. Check it
        right before each operation that relies on them."""
        return self.left > 0

    @property
    def left(self) -> float:
        """Seconds until the session is over, if no further keep-alive is confirmed."""
        left = self._left()
        self._is_loss_known = self._is_loss_known or not left
        return left

    def _left(self) -> float:
        with self._guard:
            now = self._clock.ticks()
            if self._closing.is_set() or not self._deadline.is_alive(now):
                return 0.0
            return (self._deadline.deadline - now) / 1000

    def _time_to_stop(self) -> float:
        """Like `left`, but a broken lock isn't passed on before the deadline either."""
        left = self.left
        with self._guard:
            if self._is_revoked:
                return max(self._deadline.deadline - self._clock.ticks(), 0) / 1000
        return left

    @property
    def lost(self) -> bool:
        """True if the session ended before you closed it."""
        return not self.lives and not self._was_closed_alive

    def _notice_loss(self) -> bool:
        """Returns True if the session is lost, and the program has not learned that before."""
        return not self._is_loss_known and self.lost

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Calls `callback` once, in another thread, as soon as the session is lost. Closing the
        session doesn't call it."""
        check_callback(callback)
        self._is_loss_known = True

        # The threads of the keep-alives may be waiting for servers at that moment.
        def wait() -> None:
            while left := self._left():
                self._ended.wait(min(left, 1.0))  # A timeout stands still while a laptop sleeps.
            if self.lost:
                call_back(callback)

        threading.Thread(target=wait, name=f"grampus-on-lost-{self.id}", daemon=True).start()

    def check(self) -> None:
        """Raises SessionUnknown if the session is over."""
        if not self.lives:
            raise SessionUnknown(
                f"session {self.id} is over: its keys and locks are gone; begin a new one"
            )

    def lock(
        self, name: str, wait: float | None = None, *, in_line: Callable[[], None] = lambda: None
    ) -> int:
        """Acquires a lock for this session, and returns its fencing token: a number that is higher
        for each later holder, with which others can reject an older one.

        `wait`: seconds after which Refused is raised if others hold the lock. Default: no limit.
            The wait continues while no server answers, as long as the session is valid.
        `in_line`: called once if the lock is not free immediately.
        Raises SessionUnknown when the session is over.
        """
        path = f"{LOCKS}/{quote(name, safe='')}"
        transport = self._transport.with_timeout(LOCK_WAIT_S + ANSWER_TIMEOUT_S)
        end = None if wait is None else self._clock.ticks() + round(wait * 1000)
        server_wait, has_called = FIRST_LOCK_WAIT_S, False
        try:
            while True:
                self.check()
                left = server_wait if end is None else (end - self._clock.ticks()) / 1000
                state = self._request_lock(transport, path, min(server_wait, left))
                self.check()
                if state is not None and state.token is not None:
                    return state.token
                if end is not None and self._clock.ticks() >= end:
                    self._give_up(name, wait)
                if state is not None and not has_called:
                    has_called = True
                    in_line()
                server_wait = LOCK_WAIT_S
        finally:
            transport.close()

    def _request_lock(self, transport: Transport, path: str, wait: float) -> _LockState | None:
        """Requests a lock, or its state if it was requested before. The server answers after `wait`
        seconds at the latest. Returns None when no server can answer now; the place in the queue
        stays."""
        query = {"session": self.id, "wait": max(0, round(1000 * wait))}
        try:
            return _decode(transport.request("POST", path, query=query).content, _LockState)
        except GrampusError as error:
            if not is_outage(error):
                raise
            transport.demote_first()
            self._closing.wait(RETRY_PAUSE_S)
            return None

    def _give_up(self, name: str, wait: float | None) -> None:
        """Leaves the queue for a lock, and raises Refused."""
        with suppress(LockLost):  # Possibly no server has ever received the request.
            self.unlock(name)
        raise Refused(f"lock {name} was not free within {wait:g} s")

    def unlock(self, name: str) -> None:
        """Releases a lock, or leaves the queue for it. Raises LockLost when this session does not
        hold it any more.

        After OutcomeUnknown or ServerUnreachable, from this method or from `lock`, the session may
        still hold the lock or its place in the queue: repeat `unlock`, or close the session."""
        query = {"session": self.id}
        self._transport.request(
            "DELETE", f"{LOCKS}/{quote(name, safe='')}", query=query, idempotent=False
        )

    def close(self) -> None:
        """Ends the session: releases its locks, and deletes its ephemeral keys. If no server
        answers, that happens when its time to live is over."""
        if os.getpid() != self._process:
            return  # The session belongs to the parent of this forked process.
        with self._guard:
            if self._closing.is_set():
                return
            self._was_closed_alive = self._deadline.is_alive(self._clock.ticks())
            self._closing.set()
            self._changed.notify_all()
        self._ended.set()
        for thread in self._threads:
            # A signal handler may have interrupted code that holds the guard, which they need.
            thread.join(KEEP_ALIVE_TIMEOUT_S)
        if self._was_closed_alive or self._is_revoked:
            end_session(self._transport, self.id)

    def _keep_alive_every(self, seconds: float) -> None:
        with self._guard:
            self._servers.interval = round(1000 * seconds)
            self._changed.notify_all()

    def _keep_alive(self, server: int, transport: Transport) -> None:
        """Sends one server's keep-alives until the session is closed or over. Each server has its
        own thread, so one that hangs delays no other."""
        with closing(transport):
            while True:
                with self._guard:
                    now, due = self._clock.ticks(), self._servers.due_at(server)
                    if self._closing.is_set() or not self._deadline.is_alive(now):
                        return
                    if server not in self._numbers.values():
                        return
                    if now < due:
                        self._changed.wait((due - now) / 1000)
                        continue
                    self._servers.on_sent(server, now)
                self._send_keep_alive(server, transport, now)

    def _send_keep_alive(self, server: int, transport: Transport, sent: int) -> None:
        try:
            path = f"{SESSIONS}/{self.id}/keep-alive"
            transport.request("POST", path, retry_overloaded=False, is_write=False)
        except GrampusError as error:
            self._on_keep_alive_failed(server, error)
            return
        with self._guard:
            self.refusal = ""
            self._servers.on_confirmed(server)
            self._deadline.on_confirmed(sent, self._clock.ticks())
            self._follow_servers()

    def _on_keep_alive_failed(self, server: int, error: GrampusError) -> None:
        with self._guard:
            if isinstance(error, SessionUnknown):
                # Another server may have answered already that the locks are gone.
                is_gone = self._ended.is_set() and not self._is_revoked
                self._is_revoked = not is_gone and revoked_text(self.id) in str(error)
                self._deadline.on_lost()
                self._ended.set()
            elif isinstance(error, Refused) and not isinstance(error, NotLeader | Lagging):
                self.refusal = str(error)
            self._servers.on_failed(server)
            self._changed.notify_all()


class Lock(Closable):
    """A lock, and the session that holds it.

        with client.kv.lock("backup", wait=60) as lock:
            copy_some(lock.token)
            lock.check()  # before each step that needs the lock

    `Client.kv.lock` creates it. The end of the `with` block, or `release()`, releases it.
    """

    def __init__(self, session: Session, name: str, token: int) -> None:
        self.session = session
        self.name = name
        #: The fencing token: a number that is higher for each later holder. Pass it to what the
        #: lock protects, so that it can reject an older holder.
        self.token = token

    @property
    def held(self) -> bool:
        """True while this process holds the lock. Check it right before each operation that relies
        on it: a process that was stopped, or cut off from the servers, loses the lock."""
        return self.session.lives

    def check(self) -> None:
        """Raises LockLost if this process does not hold the lock any more."""
        if not self.held:
            raise LockLost(self._describe_loss())

    def _describe_loss(self) -> str:
        return f"lock {self.name} is no longer held: stop what it protects"

    def release(self) -> None:
        """Releases the lock, so that the next one in the queue gets it. If no server answers, that
        happens when the time to live of the session is over."""
        self.session.close()

    def close(self) -> None:
        """The same as `release`."""
        self.release()

    def __exit__(self, *_: object) -> None:
        if self.session._notice_loss():
            log.warning(
                "lock %s was lost before its block ended, so another program may have held it"
                " meanwhile: pass on_lost, or call check() before each step", self.name,
            )  # fmt: skip
        self.release()


class _Opened(msgspec.Struct):
    session: int


class _LockState(msgspec.Struct):
    #: The fencing token; None while others hold the lock.
    token: int | None = None


def _decode(content: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(content, type=kind)
    except msgspec.DecodeError as error:
        raise ProtocolError(
            f"the response to a request for a session is invalid: {error}"
        ) from error
