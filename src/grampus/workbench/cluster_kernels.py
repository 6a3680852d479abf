"""Connects a notebook server of Jupyter to the interpreters of the cluster.

A notebook server has no kernels. It starts and lists interpreters through the HTTP API. Messages
between a page and its interpreter do not pass the notebook server: the gateway routes them by the
id in the path.
"""

from __future__ import annotations

import uuid
from contextlib import suppress
from typing import Any

from jupyter_server import CallContext
from jupyter_server.services.kernels.kernelmanager import AsyncMappingKernelManager
from jupyter_server.services.sessions.sessionmanager import SessionManager
from msgspec.structs import replace
from tornado.web import HTTPError

from grampus.domain.secrets.note_needs import GPU_MARK, GROUP_MARK
from grampus.domain.workbench import InterpreterSetup
from grampus.domain.workflow import DEFAULT_GROUP
from grampus.sdk.answers import Interpreter, NoteSession
from grampus.workbench.cluster_client import CLIENT
from grampus.workbench.visitor import visitor

#: Seconds in which an interpreter has to answer. Then the page gets an error with the reason.
READY_WITHIN_S = 60
#: Seconds for which one request to the HTTP API waits until the interpreter answers.
WAIT_S = 20
_ASKED = ("secrets", "connections", "memory", "worker", "engine", "nodes", "cpu", "jars")


def page_name(kernel: str, group: str, has_gpu: bool = False) -> str:
    """Returns the name by which pages know a kernel of a group of workers."""
    name = kernel if group == DEFAULT_GROUP else f"{kernel}{GROUP_MARK}{group}"
    return name + GPU_MARK if has_gpu else name


def split_name(name: str | None) -> tuple[str, str]:
    """Returns kernel and group for a `page_name`."""
    kernel, _, group = (name or "python3").removesuffix(GPU_MARK).partition(GROUP_MARK)
    return kernel, group or DEFAULT_GROUP


def _requested_setup(name: str | None) -> dict[str, object]:
    """Returns the setup for the interpreter that the present request starts: its user, and what
    the user has allowed in the page. `name` is the `page_name` of its kernel."""
    handler = CallContext.get(CallContext.JUPYTER_HANDLER)
    asked = ((handler.get_json_body() or {}).get("kernel") or {}).get("grampus")
    fields = asked if isinstance(asked, dict) else {}
    setup = {kind: fields[kind] for kind in _ASKED if fields.get(kind)}
    if name and name.endswith(GPU_MARK):
        setup["gpu"] = fields.get("gpu") or 1
    if (person := handler.current_user.username) != InterpreterSetup().person:
        setup["person"] = person
    return setup


def kernel_model(each: Interpreter) -> dict[str, Any]:
    """Returns an interpreter in Jupyter's format for kernels. It does not say whether the
    interpreter is busy: the interpreter itself tells that to its pages."""
    model = {
        "id": each.id,
        "name": page_name(each.kernel, each.group, each.gpu > 0),
        "last_activity": each.created.isoformat(),
        "execution_state": _STATES.get(each.state, "unknown"),
        "connections": 0,
        # `start_wait.js` reads this field. Jupyter does not have it.
        "interpreter": {
            "state": each.state,
            "reason": each.reason,
            "worker": each.worker,
            "gpu": each.gpu,
        },
    }
    if model["execution_state"] == "dead":
        why = f" ({each.reason})" if each.reason else ""
        # JupyterLab shows this text in a dialog without wrapping its lines.
        model["reason"] = (
            f"The kernel has stopped{why}, and its variables are lost.\n"
            "The notebook is unchanged. The next cell that you run starts a new kernel:\n"
            "begin with the first cell."
        )
    return model


#: Jupyter's names for the states of interpreters.
_STATES = {
    "WAITING": "starting",
    "STARTING": "starting",
    "READY": "idle",
    "STOPPING": "dead",
    "ENDED": "dead",
}


class ClusterKernels(AsyncMappingKernelManager):
    """A replacement for Jupyter's manager of kernels, which uses the interpreters of the
    cluster."""

    def __len__(self) -> int:
        """Returns 0 without a request to the cluster, because traitlets calls this very often."""
        return 0

    def __bool__(self) -> bool:
        return True

    def __contains__(self, kernel_id: object) -> bool:
        """Returns True. Jupyter calls this before it gives a kernel to a session, and then
        `ClusterSessions` checks whether the interpreter exists."""
        return True

    def get_kernel(self, kernel_id: str) -> Any:
        """Raises HTTPError, because a page that wants to connect to an interpreter only arrives
        here while that does not answer."""
        raise HTTPError(503, f"kernel {kernel_id} is not responding")

    async def wait(self, id: str) -> Interpreter:
        """Waits until the interpreter answers, and returns it. Raises HTTPError with the reason if
        it does not answer within `READY_WITHIN_S`."""
        for _ in range(READY_WITHIN_S // WAIT_S):
            found = await CLIENT.call(lambda client: client.interpreters.get(id, wait=WAIT_S))
            if found.state not in ("WAITING", "STARTING"):
                break
        if found.state == "READY":
            return found
        raise HTTPError(503, f"{found.reason}. See: grampus kernel explain {found.id}")

    async def start_kernel(
        self, *, kernel_id: str | None = None, kernel_name: str | None = None, **options: Any
    ) -> str:
        id = kernel_id or str(uuid.uuid4())
        kernel, group = split_name(kernel_name)
        setup = {"gpu": 1} if (kernel_name or "").endswith(GPU_MARK) else {}
        # Without a note, the kernel would have no files.
        note = f"editor-{id}" if visitor().is_editor else ""
        await CLIENT.call(
            lambda client: client.interpreters.start(
                id, kernel=kernel, group=group, note=note, setup=setup
            )
        )
        try:
            await self.wait(id)
        except HTTPError:
            # The client never learns its ID, so it would hold its memory and GPUs for nobody.
            with suppress(HTTPError):
                await self.shutdown_kernel(id)
            raise
        return id

    async def kernel_model(self, kernel_id: str) -> dict[str, Any]:
        return kernel_model(await CLIENT.call(lambda client: client.interpreters.get(kernel_id)))

    async def list_kernels(self) -> list[dict[str, Any]]:
        found = await CLIENT.call(lambda client: client.interpreters.list())
        return [kernel_model(each) for each in found if each.state != "STOPPING"]

    async def shutdown_kernel(
        self, kernel_id: str, now: bool = False, restart: bool = False
    ) -> None:
        await CLIENT.call(lambda client: client.interpreters.stop(kernel_id))

    async def shutdown_all(self, now: bool = False) -> None:
        """Does nothing: interpreters continue when a notebook server ends."""


class ClusterSessions(SessionManager):
    """A replacement for Jupyter's table of sessions, which uses the sessions of the cluster.

    Its answers do not wait until an interpreter has started. Without the id of the interpreter, the
    page drops cells that the user runs meanwhile."""

    kernel_manager: ClusterKernels

    async def create_session(
        self,
        path: str | None = None,
        name: str | None = None,
        type: str | None = None,
        kernel_name: str | None = None,
        kernel_id: str | None = None,
    ) -> dict[str, Any]:
        kernel, group = split_name(kernel_name)
        setup = _requested_setup(kernel_name)
        session = await CLIENT.call_patiently(
            lambda client: client.interpreters.open_session(
                path or "", name=name or "", type=type or "notebook", kernel=kernel, group=group,
                interpreter=kernel_id, setup=setup,
            )
        )  # fmt: skip
        if visitor().is_editor:
            session = await self._wait_for_kernel(session)
        return _session_model(session)

    async def _wait_for_kernel(self, session: NoteSession) -> NoteSession:
        """An editor lacks `start_wait.js`, so it would give up on a kernel without saying why."""
        try:
            return replace(
                session, interpreter=await self.kernel_manager.wait(session.interpreter.id)
            )
        except HTTPError:
            # The editor's next try has another path, so nobody would ever use this kernel.
            if session.interpreter.state in ("WAITING", "STARTING"):
                await self.delete_session(session.id)
            raise

    async def session_exists(self, path: str) -> bool:
        return any(each.path == path for each in await self._all())

    async def list_sessions(self) -> list[dict[str, Any]]:
        return [_session_model(each) for each in await self._all(is_poll=True)]

    async def get_session(self, **wanted: str) -> dict[str, Any]:
        """Returns the session in which all these fields are equal. They can be `session_id`, `path`
        and `kernel_id`. Raises HTTPError if there is none."""
        for each in await self._all():
            fields = {"session_id": each.id, "path": each.path, "kernel_id": each.interpreter.id}
            if wanted.items() <= fields.items():
                return _session_model(each)
        raise HTTPError(404, f"there is no session with {wanted}")

    async def start_kernel_for_session(
        self, session_id: str, kernel_name: str | None = None, **options: Any
    ) -> str:
        """Starts a new interpreter for the session, and returns its id. Jupyter ends the earlier
        one."""
        kernel, group = split_name(kernel_name)
        setup = _requested_setup(kernel_name)
        session = await CLIENT.call(
            lambda client: client.interpreters.change_session(
                session_id, kernel=kernel, group=group, setup=setup
            )
        )
        return session.interpreter.id

    async def update_session(self, session_id: str, **change: str) -> None:
        if "kernel_id" in change:
            change["interpreter"] = change.pop("kernel_id")
        await CLIENT.call_patiently(
            lambda client: client.interpreters.change_session(session_id, **change)
        )

    async def delete_session(self, session_id: str) -> None:
        await CLIENT.call(lambda client: client.interpreters.delete_session(session_id))

    async def _all(self, *, is_poll: bool = False) -> list[NoteSession]:
        """Returns all sessions. One with aliases is listed once for each of its ids, because a page
        drops its session if the id is missing."""
        call = CLIENT.call if is_poll else CLIENT.call_patiently
        found = await call(lambda client: client.interpreters.sessions())
        return [replace(each, id=id) for each in found for id in (each.id, *each.aliases)]


def _session_model(each: NoteSession) -> dict[str, Any]:
    """Returns a session in Jupyter's format. Old clients read the field `notebook`."""
    model = {
        "id": each.id,
        "path": each.path,
        "name": each.name,
        "type": each.type,
        "kernel": kernel_model(each.interpreter),
    }
    if each.type == "notebook":
        model["notebook"] = {"path": each.path, "name": each.name}
    return model
