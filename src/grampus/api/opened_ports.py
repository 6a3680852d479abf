"""The ports of running attempts that people have opened at this server's gateway.

Each one is an endpoint that only this server knows, with a name that nobody can guess. It stays in
the gateway's table only while its worker confirms that the attempt listens there.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Sequence

from msgspec.structs import replace

from grampus.auth.endpoints import attempt_secret
from grampus.auth.kernel_pages import page_name, read_page_name
from grampus.domain.service import OPENED_PORT
from grampus.domain.workbench import is_interpreter
from grampus.errors import GrampusError, NotFound, Refused
from grampus.ledger.runs.views import AttemptView
from grampus.ledger.services.queries.views import EndpointView
from grampus.protocol import Message, OpenPort, PortOpened
from grampus.protocol.visits import VisitRequest

MAX_PORTS = 200
_MAX_OTHER_KERNELS = 10
#: Seconds between two questions to a worker, and until a port without a listener is forgotten.
_CHECK_S, _FORGET_S = 0.5, 600.0
Visit = Callable[[VisitRequest], Awaitable[Message]]


async def no_visits(request: VisitRequest) -> Message:
    raise Refused("this server has no workers")


class OpenedPorts:
    def __init__(
        self, key: Callable[[], bytes] = bytes, on_change: Callable[[], None] = lambda: None
    ) -> None:
        """`key` returns the `auth.endpoints.endpoint_key`."""
        self._key, self._on_change = key, on_change
        self.visit: Visit = no_visits
        #: All ports by name, and those that their workers confirm.
        self._opened: dict[str, EndpointView] = {}
        self.confirmed: dict[str, EndpointView] = {}
        self._added = asyncio.Event()

    def owner_of(self, name: str) -> str | None:
        return self._opened[name].owner if name in self._opened else None

    async def open(self, attempt: AttemptView, port: int, owner: str, scope: str) -> str:
        """Returns the name under which the gateway serves the port to `owner`, for as long as they
        are an author of `scope`."""
        wanted = attempt.session, attempt.n, port, owner
        for view in self._opened.values():
            if (view.session, view.n, view.port, view.owner) == wanted:
                break
        else:
            view = _make_view(OPENED_PORT + secrets.token_hex(12), attempt, port, owner, scope)
        return await self._add(view)

    async def open_page(self, run: str, attempt: AttemptView, port: int, owner: str) -> str:
        """Like `open`, for a kernel. Its owner and admins all get the same name."""
        return await self._add(_make_view(page_name(self._key(), run, port), attempt, port, owner))

    async def open_named_page(self, name: str, endpoints: Sequence[EndpointView]) -> None:
        """Opens the page that a gateway asks for. Its owner's other kernels on that worker count
        too, because `%tensorboard` reuses a server that one of them has started."""
        run, port = read_page_name(self._key(), name) or ("", 0)
        kernels = {each.run: each for each in endpoints if is_interpreter(each.workflow)}
        if (kernel := kernels.pop(run, None)) is None:
            raise NotFound("its kernel has ended")
        place = kernel.session, kernel.owner
        others = [each for each in kernels.values() if (each.session, each.owner) == place]
        refusals = []
        for each in (kernel, *others[:_MAX_OTHER_KERNELS]):
            try:
                await self._add(_make_view(name, each, port, kernel.owner))
                return
            except (NotFound, Refused) as refusal:
                refusals.append(refusal)
        raise refusals[0]

    async def _add(self, view: EndpointView) -> str:
        if view.workflow not in self._opened and len(self._opened) >= MAX_PORTS:
            raise Refused(f"this server already has {MAX_PORTS} open ports")
        await self._confirm(view)
        self._opened[view.workflow] = view
        self._added.set()
        return view.workflow

    async def run(self) -> None:
        """Asks the workers about their ports, until cancelled."""
        watchers: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as tasks:
            while True:
                self._added.clear()
                watchers = {name: task for name, task in watchers.items() if not task.done()}
                for name in self._opened.keys() - watchers.keys():
                    watchers[name] = tasks.create_task(self._watch(name))
                await self._added.wait()

    async def _watch(self, name: str) -> None:
        loop = asyncio.get_running_loop()
        seen = loop.time()
        while loop.time() < seen + _FORGET_S:
            await asyncio.sleep(_CHECK_S)
            try:
                await self._confirm(self._opened[name])
                seen = loop.time()
            except NotFound:
                break
            except GrampusError:
                self._withdraw(name)
                await asyncio.sleep(4 * _CHECK_S)
        self._withdraw(name)
        del self._opened[name]

    def _withdraw(self, name: str) -> None:
        if self.confirmed.pop(name, None) is not None:
            self._on_change()

    async def _confirm(self, view: EndpointView) -> None:
        secret = attempt_secret(self._key(), view.run, view.token)
        answer = await self.visit(OpenPort(view.session, view.n, view.port, secret))
        assert isinstance(answer, PortOpened)
        view = replace(view, relay=answer.relay)
        if self.confirmed.get(view.workflow) != view:
            self.confirmed[view.workflow] = view
            self._on_change()


def _make_view(
    name: str, attempt: AttemptView | EndpointView, port: int, owner: str, scope: str = ""
) -> EndpointView:
    return EndpointView(
        run=name, workflow=name, version=0, name=name, worker=attempt.worker,
        session=attempt.session, n=attempt.n, port=port, relay="", token=0, strip_path=True,
        owner=owner, scope=scope,
    )  # fmt: skip
