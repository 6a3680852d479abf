"""Takes each plain request of one connection from its head to its response."""

from __future__ import annotations

import hmac
import re
from urllib.parse import unquote_to_bytes

from fastapi import Request, Response
from starlette.types import Message

from grampus.api.compression import MIN_BYTES, Compression
from grampus.api.http.plain_connection import PlainConnection
from grampus.api.http.plain_requests import (
    IF_MATCH,
    IF_NONE_MATCH,
    Head,
    encode_chunk,
    encode_headers,
    encode_status,
)
from grampus.api.http.request_guard import COMMON_HEADERS
from grampus.api.http.server_list import CONNECTION
from grampus.api.identity.on_behalf import as_caller, signs_keys
from grampus.api.problems import HttpProblem, error_response
from grampus.api.requests.conditional_requests import condition_failed
from grampus.api.rights.keys import (
    check_list,
    check_read,
    check_write,
    may_use_all_sessions,
    owns_session,
)
from grampus.api.routes.keys import kv
from grampus.api.routes.runs.streams import SSE
from grampus.api.schemas.keys.keys import encode_key
from grampus.api.short_path.coordination import Coordination
from grampus.api.short_path.sender import Sender
from grampus.api.short_path.shared import ShortPath, Unusual, as_write, is_turned_away, read_seen
from grampus.api.short_path.watch_stream import WatchStream, read_watch
from grampus.cluster.client_side.messages import Seen, View
from grampus.cluster.server_side.write_batcher import error_of
from grampus.domain.cluster.key_names import LOCKS
from grampus.domain.service import INTERPRETER_KEYS
from grampus.errors import GrampusError, NoQuorum, NotFound
from grampus.http_client.author import NO_RUN, RUN_HEADER
from grampus.ledger.commands import Refusal
from grampus.ledger.keys.commands import Compare, Origin, PutOp, TxnDone, Written
from grampus.ledger.keys.limits import check_key

_KEYS, _LIST = b"/api/v1/kv/", b"/api/v1/kv?"
#: The only query of a put that needs no validation. Every registration has it.
_SESSION = re.compile(rb"session=([1-9][0-9]{0,17})")
_RUN, _NO_RUN, _RAW = RUN_HEADER.lower().encode(), NO_RUN.encode(), kv.RAW.encode()
_REVISION_TAG = re.compile(rb'"([1-9][0-9]{0,17})"')
#: A body may contain options.
_UNUSUAL_FOR_READS = frozenset({b"content-length", IF_MATCH, IF_NONE_MATCH})
_JSON = b"application/json"
_OK = (
    b'HTTP/1.1 200 OK\r\n%sgrampus-seen: %s:%d\r\netag: "%d"\r\ncontent-length: %d\r\n'
    b"content-type: %s\r\n%s\r\n%s"
)


class Handler:
    """A request counts as active at the guard from `_serve` until `_finish` or `_hand_over`."""

    _head: Head
    _sender: Sender
    _key: bytes
    _seen: Seen | None

    def __init__(self, path: ShortPath, connection: PlainConnection) -> None:
        self._path = path
        self._connection = connection
        self._keys = path.state.backend.keys
        #: The headers of the last sender, if they may be remembered.
        self._identity = b""
        #: The guard's headers for that sender, unless they can change.
        self._guard_headers = b""
        self._watch: WatchStream | None = None

    def start(self, head: Head, body: bytes) -> None:
        self._head = head
        is_known = hmac.compare_digest(head.headers.identity, self._identity)
        if (
            is_known
            and self._sender.is_lasting
            and self._sender.is_current()
            and self._path.guard.try_to_enter()
        ):
            self._serve(body)
        else:
            self._connection.spawn(self._admit(body))

    def on_connection_lost(self) -> None:
        if self._watch is not None:
            self._watch.end()

    async def _admit(self, body: bytes) -> None:
        guard, authenticator = self._path.guard, self._path.authenticator
        scope, epoch = self._connection.scope_of(self._head), authenticator.epoch
        self._identity = b""
        try:
            refusal = await guard.find_refusal(scope)
        except Exception:
            self._connection.hand_over()  # It logs the bug, and responds with 500.
            return
        if refusal is not None:
            self._connection.finish(self._encode_head(refusal, COMMON_HEADERS) + refusal.body)
            return
        self._sender = Sender(authenticator, scope, epoch)
        self._identity = self._head.headers.identity
        wants_servers = CONNECTION in self._head.headers.by_name
        self._guard_headers = b"" if wants_servers else encode_headers(guard.headers_for(scope))
        await guard.enter(self._sender.caller.user)
        self._serve(body)

    def _serve(self, body: bytes) -> None:
        head = self._head
        try:
            if head.method == b"PUT":
                self._start_put(body)
            elif head.method != b"GET":
                self._check_writer()
                self._connection.spawn(self._coordinate(body))
            elif not _UNUSUAL_FOR_READS.isdisjoint(head.headers.by_name):
                raise Unusual
            elif head.target.startswith(_KEYS):
                self._start_get()
            elif not head.target.startswith(_LIST):
                raise Unusual
            elif asked := read_watch(head):
                self._start_watch(*asked)
            else:
                self._connection.spawn(self._coordinate(body))
        except (Unusual, GrampusError):
            self._hand_over()

    def _check_writer(self) -> None:
        # With somebody's token, a task may belong to a trial.
        names_run = self._head.headers.by_name.get(_RUN, _NO_RUN) != _NO_RUN
        if (names_run and not self._sender.caller.run) or not self._keys.writes.is_running:
            raise Unusual

    # lists, transactions and locks

    async def _coordinate(self, body: bytes) -> None:
        request = Coordination(self._path.state, self._sender, self._connection)
        try:
            response = await request.answer(self._head, body)
        except Unusual:
            self._hand_over()
        except (GrampusError, HttpProblem) as error:
            # Repeating a write could do harm, and repeating a barrier would double the wait.
            if request.has_written or (isinstance(error, NoQuorum) and self._sender.is_current()):
                self._respond_error(error)
            else:
                self._hand_over()
        except BaseException:
            self._path.guard.leave()
            raise
        else:
            await self._respond(response)

    # puts

    def _start_put(self, value: bytes) -> None:
        self._check_writer()
        key, query = _key_and_query(self._head.target)
        caller, writes = self._sender.caller, self._keys.writes
        session = _SESSION.fullmatch(query) if query else None
        if key.startswith(LOCKS) or (query and not session):
            raise Unusual
        rights = self._sender.rights_for("putKey")
        origin = Origin(int(session[1])) if session else None
        if origin and not (
            may_use_all_sessions(rights) or owns_session(rights, self._keys, origin.session)
        ):
            raise Unusual
        check_write(rights, key)
        self._key = key
        if condition := _condition_of(key, self._head.headers.by_name):
            # Few transactions that read fit into a proposal, so this one reads nothing.
            command = writes.txn([condition], [PutOp(key, value, origin is not None)], [], origin)
        else:
            command = writes.put(key, value, origin, origin is not None)
        if signs_keys(caller):
            now = self._path.state.backend.clock.now()
            command = as_caller(caller, now, "putKey", "keys", command)
        command = as_write(self._head, self._path.state, self._connection, command)
        writes.add(command, self._on_written)

    def _on_written(self, answer: object) -> None:
        if isinstance(answer, TxnDone) and not answer.succeeded:
            self._connection.spawn(self._refuse_put(answer.revision))
        elif isinstance(answer, Written | TxnDone):
            revision = answer.revision
            self._respond_ok(revision, revision, _JSON, b'{"revision":%d}' % revision)
        elif is_turned_away(answer):
            self._hand_over()  # Nothing was written.
        else:
            error = error_of(answer) if isinstance(answer, Refusal) else answer
            assert isinstance(error, GrampusError)
            self._respond_error(error)

    async def _refuse_put(self, failed_at: int) -> None:
        """Responds with the key that has failed the condition, unless that has changed since."""
        try:
            view = View(stale=True, seen=Seen(self._keys.history, failed_at))
            got = await self._keys.get(self._key, view)
        except GrampusError:
            self._hand_over()
            return
        if got.item is None:
            is_certain = IF_MATCH in self._head.headers.by_name
        else:
            is_certain = got.item.modified <= failed_at
        if is_certain:
            request = Request(self._connection.scope_of(self._head))
            problem = condition_failed(self._key, got.revision, got.item)
            await self._respond(error_response(request, problem))
        else:
            self._hand_over()  # Nothing was written.

    # gets

    def _start_get(self) -> None:
        key, query = _key_and_query(self._head.target)
        if query or key.startswith(INTERPRETER_KEYS):
            raise Unusual
        check_key(key)
        check_read(self._sender.rights_for("getKey"), key)
        self._key, self._seen = key, read_seen(self._head, self._path.state)
        self._path.after_barrier(self._get, self._connection)

    def _get(self, error: Exception | None) -> None:
        try:
            if not self._sender.is_current():
                raise Unusual
            if error is not None:
                raise error
            revision, item = self._keys.get_after_barrier(self._key)
            if self._seen is not None and self._seen.revision > revision:
                raise Unusual
            if item is None:
                raise NotFound(f"there is no key {self._key.decode()}")
        except GrampusError as refusal:
            self._respond_error(refusal)
            return
        except Exception:
            self._hand_over()  # It also logs a bug, and responds with 500.
            return
        if _RAW in self._head.headers.by_name.get(b"accept", b""):
            self._respond_ok(revision, item.modified, _RAW, item.value)
        elif len(body := encode_key(item)) < MIN_BYTES:
            self._respond_ok(revision, item.modified, _JSON, body)
        else:
            headers = kv.revision_headers(self._keys, revision, item.modified)
            self._connection.spawn(self._respond(Response(body, 200, headers, _JSON.decode())))

    # watches

    def _start_watch(self, prefix: bytes, first: int | None) -> None:
        if self._path.state.notifier.is_closed:
            raise Unusual
        check_list(self._sender.rights_for("listKeys"), prefix)
        view = View(False, read_seen(self._head, self._path.state))
        self._connection.spawn(self._open_watch(prefix, first, view))

    async def _open_watch(self, prefix: bytes, first: int | None, view: View) -> None:
        state, sender = self._path.state, self._sender
        heartbeat_s = kv.heartbeat_for(state.watches)
        try:
            after = await self._keys.begin_watch(prefix, first, view)
            state.watches.check_room(sender.caller.account)
            if not sender.is_current() or self._connection.transport.is_closing():
                raise Unusual
            until = min(after, self._keys.watch_hub.revision)
            watch = WatchStream(self._path, self._connection, sender, prefix, after, self._on_end)
        except Exception as error:
            if isinstance(error, GrampusError) and sender.is_current():
                self._respond_error(error)
            else:
                self._hand_over()
            return
        headers = kv.watch_headers(self._keys, until, heartbeat_s)
        response = Response(headers=headers, media_type=SSE)
        del response.headers["content-length"]
        more = [*self._headers_of_guard(), (b"Transfer-Encoding", b"chunked")]
        self._watch = watch
        watch.begin(self._encode_head(response, more), until, heartbeat_s)

    def _on_end(self) -> None:
        self._watch = None
        self._finish(encode_chunk(b""))

    # responses

    def _respond_ok(self, revision: int, etag: int, media_type: bytes, body: bytes) -> None:
        more = self._guard_headers or encode_headers(self._headers_of_guard())
        date, history = self._connection.date_header(), self._keys.history.encode()
        self._finish(_OK % (date, history, revision, etag, len(body), media_type, more, body))

    def _respond_error(self, error: GrampusError | HttpProblem) -> None:
        request = Request(self._connection.scope_of(self._head))
        self._connection.spawn(self._respond(error_response(request, error)))

    async def _respond(self, response: Response) -> None:
        """Sends any response, compressed as the ordinary path would."""
        sent: list[Message] = []

        async def receive() -> Message:
            return {"type": "http.disconnect"}

        async def send(message: Message) -> None:
            sent.append(message)

        await Compression(response)(self._connection.scope_of(self._head), receive, send)
        start, body = sent
        response.raw_headers = start["headers"]
        self._finish(self._encode_head(response, self._headers_of_guard()) + body["body"])

    def _headers_of_guard(self) -> list[tuple[bytes, bytes]]:
        return self._path.guard.headers_for(self._connection.scope_of(self._head))

    def _encode_head(self, response: Response, more: list[tuple[bytes, bytes]]) -> bytes:
        start = encode_status(response.status_code) + self._connection.date_header()
        return start + encode_headers([*response.raw_headers, *more]) + b"\r\n"

    def _finish(self, response: bytes) -> None:
        self._path.guard.leave()
        self._connection.finish(response)

    def _hand_over(self) -> None:
        self._path.guard.leave()
        self._connection.hand_over()


def _condition_of(key: bytes, headers: dict[bytes, bytes]) -> Compare | None:
    """Raises Unusual, unless the condition names one revision, or that the key must be new."""
    match headers.get(IF_MATCH), headers.get(IF_NONE_MATCH):
        case None, None:
            return None
        case None, b"*":
            return Compare(key, "version", "=", 0)
        case bytes(tag), None if revision := _REVISION_TAG.fullmatch(tag):
            return Compare(key, "modified", "=", int(revision[1]))
    raise Unusual


def _key_and_query(target: bytes) -> tuple[bytes, bytes]:
    path, _, query = target.partition(b"?")
    if not path.startswith(_KEYS):
        raise Unusual
    key = path[len(_KEYS) :]
    if b"%" in key:
        key = unquote_to_bytes(key)
        if b"\n" in key:  # The router's patterns don't match a line break.
            raise Unusual
    return key, query
