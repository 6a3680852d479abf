"""Manages the interpreters of notes, the processes that run their cells. See
`Client().interpreters`."""

from __future__ import annotations

import builtins
from collections.abc import Mapping
from contextlib import closing
from typing import Any
from urllib.parse import quote, urlsplit

import msgspec
from msgspec.structs import replace

from grampus.domain.service import WORKBENCH
from grampus.domain.workflow import DEFAULT_GROUP
from grampus.errors import GrampusError, NotFound, Refused
from grampus.http_client.address import Address
from grampus.http_client.transport import Transport
from grampus.sdk.answers.interpreters import (
    Interpreter,
    InterpreterUse,
    Kernel,
    NoteSession,
    WorkingCopyInfo,
)
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.services import Service

INTERPRETERS = "/interpreters"
#: Timeout in seconds for the answer of an interpreter about its memory and idle time.
USE_TIMEOUT_S = 2.0
SESSIONS = f"{INTERPRETERS}/sessions"


class _Kernel(msgspec.Struct):
    use: InterpreterUse | None = None


class Interpreters:
    """Manages notebook kernels, which the API calls interpreters.

        for each in client.interpreters.list():
            print(each.id, each.note, each.worker)

    Each kernel holds the variables of one notebook.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._api = Documents(transport)

    def list(self, *, use: bool = False) -> builtins.list[Interpreter]:
        """Returns the kernels that haven't ended, oldest first.

        `use`: also asks each kernel for its memory use and idle time.
        """
        found = self._api.items(INTERPRETERS, Interpreter)
        if not use or not any(each.state == "READY" for each in found):
            return found
        try:
            gateway = self._gateway()
        except (Refused, NotFound):  # Only admins get the token of the Workbench.
            return found
        with closing(gateway):
            return [_with_use(gateway, each) for each in found]

    def _gateway(self) -> Transport:
        """Returns a transport to the gateway, through which interpreters are reached."""
        workbench = Service(self._api, WORKBENCH)
        parts = urlsplit(workbench.url)
        ((nearest, _), *_) = self._transport.each_address(USE_TIMEOUT_S)
        address = Address(f"{parts.scheme}://{parts.netloc}", workbench.token(), nearest.ca)
        return Transport([address], USE_TIMEOUT_S)

    def get(self, id: str, *, wait: int = 0) -> Interpreter:
        """Returns a kernel, even one that has ended. Raises NotFound.

        `wait`: how many seconds to wait for it to be READY or to end, up to 30.
        """
        return self._api.get(f"{INTERPRETERS}/{_segment(id)}", Interpreter, wait=wait)

    def start(
        self,
        id: str,
        *,
        kernel: str = "python3",
        group: str = DEFAULT_GROUP,
        note: str = "",
        setup: Mapping[str, object] | None = None,
    ) -> Interpreter:
        """Starts a kernel, and returns it without waiting. Repeating the call with the same ID has
        no effect.

        `id`: a new UUID.
        `kernel`: one of `kernels`.
        `group`: the worker group to run on.
        `setup`: the `setup` field of the HTTP API.
        """
        body = {"id": id, "kernel": kernel, "group": group, "note": note}
        return self._api.post(INTERPRETERS, Interpreter, body | _setup_field(setup))

    def stop(self, id: str) -> None:
        """Stops a kernel, which discards its variables. Raises NotFound."""
        self._api.do("DELETE", f"{INTERPRETERS}/{_segment(id)}")

    def start_workbench(self) -> None:
        """Starts the notebook server, the service `grampus.workbench`, unless it runs. Raises
        Refused if no worker has JupyterLab."""
        self._api.do("POST", "/workbench")

    def kernels(self) -> builtins.list[Kernel]:
        """Returns the kinds of kernel that are installed on the workers."""
        return self._api.items(f"{INTERPRETERS}/kernels", Kernel)

    def secrets(self) -> dict[str, Any]:
        """Returns what is stored for `grampus.notes`, so that cells may use it: `secrets` has
        names, and `connections` has `name` and `kind` of each."""
        return self._api.get(f"{INTERPRETERS}/secrets", dict[str, Any])

    def copies(self) -> builtins.list[WorkingCopyInfo]:
        """Returns the working copies, with the number of files that are only on their worker."""
        return self._api.items(f"{INTERPRETERS}/copies", WorkingCopyInfo)

    def sessions(self) -> builtins.list[NoteSession]:
        """Returns the sessions of notebooks that have a kernel."""
        return self._api.items(SESSIONS, NoteSession)

    def open_session(
        self,
        path: str,
        *,
        name: str = "",
        type: str = "notebook",
        kernel: str = "python3",
        group: str = DEFAULT_GROUP,
        interpreter: str | None = None,
        setup: Mapping[str, object] | None = None,
    ) -> NoteSession:
        """Returns a notebook's session, and starts a kernel if it has none.

        `interpreter`: the ID of a running kernel to use instead.
        `setup`: as for `start`.
        """
        body = {"path": path, "name": name, "type": type, "kernel": kernel, "group": group}
        more = {"interpreter": interpreter, **_setup_field(setup)}
        return self._api.post(SESSIONS, NoteSession, body | more)

    def change_session(self, id: str, **change: object) -> NoteSession:
        """Changes a session's `path`, `name`, `type` or `interpreter`. Passing `kernel`, with
        its `group` and `setup`, starts a new kernel. Raises NotFound."""
        path = f"{API}{SESSIONS}/{_segment(id)}"
        # A repeated request would start a second interpreter.
        response = self._transport.request(
            "PATCH", path, body=change, idempotent="kernel" not in change
        )
        return msgspec.json.decode(response.content, type=NoteSession)

    def delete_session(self, id: str) -> None:
        """Stops a notebook's kernel. Raises NotFound."""
        self._api.do("DELETE", f"{SESSIONS}/{_segment(id)}")


def _setup_field(setup: Mapping[str, object] | None) -> dict[str, object]:
    """Returns the field of a request. An empty setup is left out."""
    return {"setup": dict(setup)} if setup else {}


def _with_use(gateway: Transport, each: Interpreter) -> Interpreter:
    if each.state != "READY":
        return each
    try:
        response = gateway.request("GET", f"/workbench/api/kernels/{each.id}")
        return replace(each, use=msgspec.json.decode(response.content, type=_Kernel).use)
    except (GrampusError, msgspec.DecodeError):
        return each


def _segment(id: str) -> str:
    return quote(id, safe="")
