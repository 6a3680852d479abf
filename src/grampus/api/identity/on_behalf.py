"""Runs each request on behalf of its caller, for as long as they have their rights.

Rule: routes do nothing for this. Whatever is proposed during a request is wrapped in `As`, so the
ledger checks the caller again and writes the audit log. A read is checked again before its answer
begins, which is after its read barrier, and a stream before each piece.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Iterable, Sequence

from starlette.datastructures import Headers
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from grampus.api.backend import Backend
from grampus.api.directory import Directory
from grampus.api.identity.authentication import CHANGES, Authenticator
from grampus.api.identity.client_writes import WRITE, ClientWrite
from grampus.api.identity.targets import target_of
from grampus.api.options.misplaced_options import SPARE_BODY
from grampus.api.problems import address, kind_of, problem
from grampus.api.stale_header import MAX_SILENCE_MS
from grampus.domain.access.caller import Caller, CallerKind
from grampus.domain.access.roles import includes_all
from grampus.errors import Forbidden, GrampusError
from grampus.http_client.author import NO_RUN, RUN_HEADER
from grampus.ledger.access.acting import ACTING, Propose
from grampus.ledger.actor import NO_STAMP, STALE_RIGHTS, As
from grampus.ledger.commands import Refusal, encode_command
from grampus.ledger.datasets.queries import read_trial

#: How often a request is decided again because the rights of its caller keep changing.
MAX_ROUNDS = 3
#: Key in the ASGI scope under which a route can name the target for the audit log.
TARGET = "grampus.target"
_CHANGED = "your rights changed during this request, so nothing was done: send it again"
_MAY_BE_TASKS = (CallerKind.TASK, CallerKind.NODE)


class OnBehalf:
    """ASGI middleware directly around the routes, so that it shares their scope."""

    def __init__(
        self, app: ASGIApp, backend: Backend, directory: Directory, authenticator: Authenticator
    ) -> None:
        self.app = app
        self.backend = backend
        self.directory = directory
        self.authenticator = authenticator

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if "caller" not in scope:
            await self.app(scope, receive, send)
            return
        request = _Request(self, scope, receive, send)
        token = ACTING.set(request)
        try:
            await request.run()
        finally:
            ACTING.reset(token)
            request.has_ended = True


class _Request:
    def __init__(self, parts: OnBehalf, scope: Scope, receive: Receive, send: Send) -> None:
        self._parts = parts
        self._scope = scope
        self._receive = receive
        self._send = send
        #: The caller for whom the route has decided.
        self.caller: Caller = scope["caller"]
        #: The value of `Directory.changes` before the caller was last authenticated.
        self._checked_at: int = scope[CHANGES]
        self._is_read = scope["method"] in ("GET", "HEAD")
        #: True if the request cannot be run again, because it has read its body or has written.
        self._has_acted = False
        self._has_begun = self._is_event_stream = self._is_streaming = False
        #: Why the present answer is dropped: the error, or the caller for another round.
        self._instead: GrampusError | Caller | None = None
        #: Tasks that a request has started can outlast it. They do not act for its caller.
        self.has_ended = False

    async def run(self) -> None:
        if not (self._is_read or self.caller.token):
            await self._parts.app(self._scope, self._receive, self._send)
            return
        for _ in range(MAX_ROUNDS):
            try:
                async with asyncio.timeout(None) as self._stop:
                    await self._parts.app(self._scope, self._note_receive, self._check_and_send)
            except TimeoutError:
                if self._instead is None:
                    raise
            if not isinstance(self._instead, Caller) or self._has_begun:
                break
            self.caller = self._scope["caller"] = self._instead
            self._instead = None
        else:
            self._instead = Forbidden(_CHANGED)
        if self._instead is not None and self._is_event_stream:
            # The client connects again, and is then told what it may see.
            await self._send({"type": "http.response.body", "body": b""})
        elif isinstance(self._instead, GrampusError) and not self._has_begun:
            kind = kind_of(self._instead)
            headers = {"WWW-Authenticate": "Bearer"} if kind == "unauthorized" else None
            answer = problem(kind, str(self._instead), address(self._scope), headers=headers)
            await answer(self._scope, self._receive, self._send)

    # answers

    async def _note_receive(self) -> Message:
        if not self._is_read and SPARE_BODY not in self._scope:
            self._has_acted = True
        return await self._receive()

    async def _check_and_send(self, message: Message) -> None:
        if self._instead is not None:
            return
        is_start = message["type"] == "http.response.start"
        self._is_streaming = self._is_streaming or message.get("more_body", False)
        is_denial = is_start and message["status"] in (403, 404) and not self._has_acted
        if is_denial and self.caller.token:
            await self._catch_up()
        if is_denial or (self._is_read and (is_start or self._is_streaming)):
            self._instead = await self._find_change()
            if self._instead is not None:
                self._stop.reschedule(0)
                return
        if is_start:
            self._has_begun = True
            media = dict(message.get("headers", ())).get(b"content-type", b"")
            self._is_event_stream = media.startswith(b"text/event-stream")
            if message["status"] == 403:
                self._parts.authenticator.log_refusal(
                    self._scope, f"{self.caller.name} lacks a role"
                )
        await self._send(message)

    async def _catch_up(self) -> None:
        """Applies a grant that another server has just answered, before a request is refused."""
        backend = self._parts.backend
        if backend.unheard() < MAX_SILENCE_MS:
            with contextlib.suppress(GrampusError):
                await backend.barrier()

    async def _find_change(self) -> GrampusError | Caller | None:
        """Returns None if the answer may go on, or else the error or the present caller."""
        parts, known = self._parts, self.caller
        may_have_ended = parts.authenticator.may_have_expired(known)
        if self._checked_at == parts.directory.changes and not may_have_ended:
            return None
        self._checked_at = parts.directory.changes
        try:
            present = await parts.authenticator.authenticate(self._scope)
        except GrampusError as error:
            return error
        is_same = (present.grants, present.teams) == (known.grants, known.teams)
        if is_same or (self._has_begun and has_no_less(present, known)):
            self.caller = present
            return None
        return present

    # writes

    async def propose(
        self, propose: Propose, encoded: Sequence[bytes], commands: Sequence[object] | None
    ) -> list[object]:
        """See `ledger.access.acting`."""
        self._has_acted = self._has_acted or not self._is_read
        if self.has_ended:
            return await propose(encoded)
        write: ClientWrite | None = self._scope.get(WRITE)
        # Clients repeat only those changes of keys that recognize their own effect.
        steps = [*map(write.step_of, commands)] if write and commands else [b""] * len(encoded)

        def propose_once(some: Sequence[bytes], numbers: Iterable[int]) -> Awaitable[list[object]]:
            if write is None:
                return propose(some)
            return write.propose(propose, some, [steps[n] for n in numbers])

        if commands is None and not signs_keys(self.caller):
            return await propose_once(encoded, range(len(encoded)))
        answers: list[object] = [None] * len(encoded)
        todo = list(range(len(encoded)))
        tried = await self._run_of_trial()
        for _ in range(MAX_ROUNDS):
            wrapped = [self._wrap(encoded[n], commands and commands[n], tried) for n in todo]
            for n, answer in zip(todo, await propose_once(wrapped, todo), strict=True):
                answers[n] = answer
            stale = [n for n in todo if is_stale(answers[n])]
            if not stale:
                return answers
            todo = stale
            try:
                await self._follow_change()
            except GrampusError as error:
                if len(todo) == len(encoded):
                    raise
                # The first commands were applied, so the request has not failed as a whole.
                refusal = Refusal("conflict", str(error))
                return [refusal if n in todo else each for n, each in enumerate(answers)]
        return answers

    async def _follow_change(self) -> None:
        """Takes the present rights of the caller. Raises if they have lost any."""
        await self._parts.backend.barrier()
        present = await self._parts.authenticator.authenticate(self._scope)
        if not has_no_less(present, self.caller):
            raise Forbidden(_CHANGED)
        self.caller = present

    async def _run_of_trial(self) -> str:
        """Returns the run of a trial's task that uses somebody's token instead of its own
        credential, or "". What it starts or puts must not change the real datasets either."""
        run = Headers(scope=self._scope).get(RUN_HEADER, NO_RUN)
        if self.caller.run or run == NO_RUN:
            return ""
        await self._parts.backend.barrier()
        return run if await self._parts.backend.reads.query(read_trial, run) else ""

    def _wrap(self, data: bytes, command: object, tried: str) -> bytes:
        scope = self._scope
        target, at = scope.get(TARGET) or "keys", self._parts.backend.clock.now()
        if isinstance(command, As):  # from `recording.record`
            target, data = command.target, b""
        elif command is not None:
            target = scope.get(TARGET) or target_of(command)
            target = target or "/".join(map(str, scope["path_params"].values()))
        return as_caller(self.caller, at, scope["route"].operation_id, target, data, tried)


def as_caller(
    caller: Caller, at: int, operation: str, target: str, command: bytes, tried: str = ""
) -> bytes:
    """Wraps a command in `As`. `tried` is the run of a trial that has sent it."""
    is_person = bool(caller.user) or caller.kind is CallerKind.NODE
    who = caller.name
    # Without users, kernels and notebook servers name the person for whom they act.
    is_task = caller.run and not caller.user and caller.kind in _MAY_BE_TASKS
    if is_task:
        who = f"task:{caller.workflow}" if caller.workflow else "task"
    stamp = caller.stamp if is_person else NO_STAMP
    run = tried or (caller.run if is_task or caller.user else "")
    return encode_command(
        As(at, who, caller.user, caller.token, stamp, run, operation, target, command)
    )


def signs_keys(caller: Caller) -> bool:
    """Returns True if a caller's writes of keys are wrapped in `As`: those of users, and of tasks
    that have a share."""
    return bool(caller.user or (caller.run and caller.account))


def is_stale(answer: object) -> bool:
    return isinstance(answer, Refusal) and answer.code == STALE_RIGHTS


def has_no_less(present: Caller, known: Caller) -> bool:
    return includes_all(present.grants, known.grants) and set(known.groups) <= set(present.groups)
