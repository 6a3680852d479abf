"""Executes a notebook by nbclient, and writes the output of its cells to stdout and stderr.

The kernel is a process of the attempt, and ends with it. Its sockets are files, not ports, so that
other users of the machine cannot reach it.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import sys
import warnings
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import nbformat
from jupyter_client.kernelspec import KernelSpecManager
from nbclient import NotebookClient
from nbclient.exceptions import CellExecutionError, CellTimeoutError, DeadKernelError
from traitlets.config import Config

from grampus.domain.definition.import_path import import_path
from grampus.domain.training.engines import COPY_VARIABLE, MEMBER_VARIABLE
from grampus.tasks.failure import TaskFailure
from grampus.tasks.installer.layer import Base
from grampus.tasks.masking.cell_outputs import CellMasks, cell_masks
from grampus.tasks.masking.cell_secrets import read_offered
from grampus.tasks.notebook.conflicts import describe_conflict
from grampus.tasks.notebook.kernel_options import (
    PYTHON_KERNEL,
    is_ipython,
    kernel_arguments,
    underlying_kernel,
)
from grampus.tasks.notebook.packages.environment import (
    KernelEnvironment,
    is_workers_python,
)
from grampus.tasks.notebook.parameters import add_parameters
from grampus.tasks.notebook.socket_folder import socket_folder
from grampus.tasks.reports.run_warnings import warn
from grampus.tasks.values.encoding import NOTEBOOK_FIELD

#: How long a kernel may take to start, in seconds. Busy machines need long to import libraries.
START_TIMEOUT_S = 180
#: How long a kernel may take to end before it gets SIGTERM, in seconds. Files that the cells have
#: not closed are complete only then, and Jupyter's 2.5 s are too few on a busy machine.
END_TIMEOUT_S = 30
#: Maximum length of the path of the folder for sockets, in bytes. The path of a socket has at most
#: 107.
_MAX_SOCKET_FOLDER_BYTES = 90
#: How long the outputs of a cell may take to be read after it has ended, in seconds.
OUTPUT_TIMEOUT_S = 900
#: Returns the last value that IPython has shown, as JSON. The variable `_` would not do, because
#: cells assign it. Without a cache IPython keeps no value.
_LAST_VALUE = """
import IPython, json, sys

def plain(value):
    if type(value).__module__ == "numpy" and value.ndim == 0 and value.dtype.kind in "biuf":
        return value.item()
    raise TypeError

def plain_keys(value):
    if isinstance(value, dict):
        key = lambda each: plain(each) if isinstance(each, scalar) else each
        return {key(each): plain_keys(item) for each, item in value.items()}
    return list(map(plain_keys, value)) if isinstance(value, (list, tuple)) else value

numpy = sys.modules.get("numpy")
scalar = (numpy.number, numpy.bool_) if numpy else ()
hook = IPython.get_ipython().displayhook
assert hook.cache_size
try:
    answer = json.dumps(hook._, allow_nan=False, default=plain)
except TypeError:
    answer = json.dumps(plain_keys(hook._), allow_nan=False, default=plain)
"""
#: Lifts the limit of 1,000 unsent messages, beyond which the kernel drops outputs.
_KEEP_OUTPUTS = """
import IPython, zmq

thread = IPython.get_ipython().kernel.iopub_thread
answer = thread.schedule(lambda: thread.socket.setsockopt(zmq.SNDHWM, 0))
"""
#: Makes `exit` and `quit` act as in a script. IPython's own take their argument for `keep_kernel`,
#: so after `exit(1)` all cells would run and the task would succeed.
_EXIT_AS_IN_SCRIPTS = """
import IPython

shell = IPython.get_ipython()

class Exit(type(shell.exiter)):
    def __call__(self, code=None, *, keep_kernel=False):
        raise SystemExit(code)

shell.exiter = Exit(shell)
shell.push({"exit": shell.exiter, "quit": shell.exiter}, interactive=False)
answer = ""
"""
#: At exit, ipykernel closes its output thread while the control thread may still be using it for
#: the request to shut down, and then stalls. Handlers that are registered later run earlier.
_END_IN_ORDER = """
import IPython, atexit

thread = IPython.get_ipython().kernel.control_thread

@atexit.register
def end_control_thread():
    if thread is not None and thread.is_alive():
        thread.join(5)

answer = ""
"""
_START_ENGINE = """
import IPython
from grampus.tasks.engines.kernel import cluster_of

answer = cluster_of(IPython.get_ipython()).start()
"""
#: Sends `answer` as the text of an error. A value would pass through IPython's formatters, which
#: cells can replace: those of rich add colours.
_ANSWER = "GrampusAnswer"
_RAISE_ANSWER = f"\nraise type({_ANSWER!r}, (Exception,), {{}})(answer)"
_COLOURS = re.compile(r"\x1b\[[0-9;]*m")


class KernelPlace(NamedTuple):
    """Where a kernel runs."""

    #: Its working directory.
    folder: str = "."
    #: Returns the environment of the folder, with its packages. Without it, the kernel gets an
    #: empty one, which is deleted afterwards.
    environment: Callable[[], KernelEnvironment] | None = None
    #: The revision of the notes in the folder.
    revision: int | None = None
    #: The root of its working copy, if it has one.
    copy: str = ""


def execute(
    name: str,
    content: bytes,
    params: Mapping[str, Any],
    kernel: str | None,
    bundle: str | None,
    python: Sequence[str] = (),
    place: KernelPlace = KernelPlace(),  # noqa: B008
) -> bytes:
    """Returns the executed notebook, with its result in the metadata. `name` is for messages.
    `python`: command that runs a module in the environment of the task; () for the environment of
    the worker.

    Raises TaskFailure, which contains the notebook as far as it was executed."""
    if problem := describe_conflict(name, content):
        raise TaskFailure(problem)
    with warnings.catch_warnings():
        # nbformat warns of cells without an id, which old notebooks have.
        warnings.simplefilter("ignore")
        try:
            notebook = nbformat.reads(content.decode(), as_version=4)
        except Exception as error:  # nbformat raises errors of many types.
            raise TaskFailure(f"{name} is not a notebook that can be read: {error}") from None
        wanted = notebook.metadata.get("kernelspec", {})
        language = str(wanted.get("language") or _language(notebook))
        kernel = _find_kernel(kernel, str(wanted.get("name") or PYTHON_KERNEL), language)
        kernel, variables = underlying_kernel(kernel, KernelSpecManager().find_kernel_specs())
        add_parameters(notebook, language, params)
        notebook.metadata.pop(NOTEBOOK_FIELD, None)
        for cell in notebook.cells:
            if cell.cell_type == "code":
                # Saved outputs of a cell that does not run would pass for those of this run.
                cell.outputs, cell.execution_count = [], None
        with socket_folder(_MAX_SOCKET_FOLDER_BYTES) as folder:
            sockets = {"transport": "ipc", "connection_file": f"{folder}/kernel.json"}
            config = Config({"KernelManager": {**sockets, "shutdown_wait_time": 2 * END_TIMEOUT_S}})
            command = KernelSpecManager().get_kernel_spec(kernel).argv
            client = _Client(
                notebook, kernel_name=kernel, config=config, startup_timeout=START_TIMEOUT_S,
                timeout=None, extra_arguments=kernel_arguments(command),
                iopub_timeout=OUTPUT_TIMEOUT_S, raise_on_iopub_timeout=True,
            )  # fmt: skip
            client.command, env = _launch(command, python, place, Path(folder, "env"))
            env |= variables
            if MEMBER_VARIABLE in env:
                env[COPY_VARIABLE] = place.copy
            client.masks = cell_masks(read_offered())
            result = asyncio.run(_run(client, notebook, language, bundle, env, place.folder))
        revision = {} if place.revision is None else {"notes_revision": place.revision}
        notebook.metadata[NOTEBOOK_FIELD] = {"result": result, **revision}
        return _encode(notebook)


def _launch(
    command: Sequence[str], python: Sequence[str], place: KernelPlace, spare: Path
) -> tuple[list[str], dict[str, str]]:
    """Returns the command and the variables of the kernel. `spare`: the folder for an environment
    of this attempt alone. Raises TaskFailure."""
    if place.environment is not None and is_workers_python(command):
        return place.environment().kernel(command, os.environ)
    base = None
    if python and is_ipython(command):
        # Other tasks share the environment of `requires`, so nobody may install into it.
        command = [sys.executable, *python[1:], "ipykernel_launcher", "-f", "{connection_file}"]
        if python[0] != sys.executable:
            base = Base.of(python[0])
    environment = KernelEnvironment(spare, base)
    try:
        environment.create()
    except OSError as error:
        raise TaskFailure(f"the environment of the kernel cannot be made: {error}") from None
    return environment.kernel(command, os.environ)


class _Client(NotebookClient):
    """A notebook client that also writes each output to the log of the attempt when it arrives."""

    #: Replaces the command of the kernel spec.
    command: list[str]
    masks: CellMasks | None

    def mask(self, shown: Any) -> Any:
        """Masks what a cell has shown. The worker alone would miss a secret that is shortened or
        has colours in it."""
        return shown if self.masks is None else self.masks.value(shown)

    def create_kernel_manager(self) -> Any:
        manager = super().create_kernel_manager()
        manager.kernel_spec.argv = self.command
        return manager

    async def async_start_new_kernel_client(self) -> Any:
        create = self.km.client

        def without_limit() -> Any:
            client = create()
            client.context.rcvhwm = 0  # A full queue would make the kernel drop outputs.
            return client

        self.km.client = without_limit
        return await super().async_start_new_kernel_client()

    async def ask(self, code: str) -> str | None:
        """Runs Python code apart from the variables of the cells. Returns its variable
        `answer` as a text, or None if it fails."""
        expression = f"__import__('builtins').exec({code + _RAISE_ANSWER!r}, {{}})"
        request = self.kc.execute(
            "", silent=True, store_history=False, user_expressions={"value": expression}
        )
        reply = await self.async_wait_for_reply(request)
        found = ((reply or {}).get("content", {}).get("user_expressions") or {}).get("value", {})
        return found["evalue"] if found.get("ename") == _ANSWER else None

    def output(self, outs: Any, msg: Any, display_id: Any, cell_index: int) -> Any:
        found = super().output(outs, msg, display_id, cell_index)
        if found is not None:
            _log(found, self.mask)
        return found


def _log(output: Any, mask: Callable[[str], str]) -> None:
    if output.output_type == "stream":
        stream = sys.stderr if output.name == "stderr" else sys.stdout
        stream.write(mask(output.text))
        stream.flush()
    elif text := output.get("data", {}).get("text/plain"):
        print(mask(text), flush=True)


async def _run(
    client: _Client,
    notebook: Any,
    language: str,
    bundle: str | None,
    env: dict[str, str],
    folder: str,
) -> Any:
    """Executes all cells, and returns the value of the last one. Raises TaskFailure."""
    env.pop("GRAMPUS_OUTPUT", None)
    if bundle is not None:
        env["PYTHONPATH"] = os.pathsep.join(
            filter(None, (*import_path(bundle, env), env.get("PYTHONPATH")))
        )
    number, task = 0, asyncio.current_task()
    assert task is not None
    try:
        async with client.async_setup_kernel(env=env, cwd=folder):
            # nbclient's own handler would take the kernel away from under the running cell.
            with suppress(RuntimeError):  # Only the main thread can handle signals.
                asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
            if language == "python":
                await client.ask(_KEEP_OUTPUTS)
                await client.ask(_EXIT_AS_IN_SCRIPTS)
                await client.ask(_END_IN_ORDER)
            if MEMBER_VARIABLE in env and (problem := await client.ask(_START_ENGINE)) != "":
                raise TaskFailure(problem or "`engine` needs a Python kernel that has grampus")
            for index, cell in enumerate(notebook.cells):
                number = client.code_cells_executed + 1
                await client.async_execute_cell(cell, index, execution_count=number)
            client.set_widgets_metadata()
            return await _last_value(client, notebook, language)
    except CellExecutionError as error:
        if error.ename == "SystemExit" and error.evalue in ("", "0", "None", "False"):
            print(f"cell [{number}] has ended the notebook with exit", file=sys.stderr, flush=True)
            return None  # As in a Python task, this is a success without a result.
        traceback = _COLOURS.sub("", str(error.traceback)).strip()
        print(client.mask(traceback), file=sys.stderr, flush=True)
        what = f"{error.ename}: {error.evalue}".strip(": ")
        text = f"cell [{number}] failed: {client.mask(_COLOURS.sub('', what))}"
        raise TaskFailure(text, (error.ename, "Exception"), _encode(notebook)) from None
    except CellTimeoutError:
        text = f"the outputs of cell [{number}] did not arrive within {OUTPUT_TIMEOUT_S} s"
        raise TaskFailure(text, notebook=_encode(notebook)) from None
    except (DeadKernelError, asyncio.CancelledError):
        text = f"the kernel ended while cell [{number}] ran: it may have used too much memory"
        if task.cancelling():
            text = f"cell [{number}] was stopped: the task reached its timeout, or was told to end"
        raise TaskFailure(text, notebook=_encode(notebook)) from None
    except RuntimeError as error:
        text = f"the kernel {client.kernel_name} does not start: {error}"
        raise TaskFailure(text, notebook=_encode(notebook)) from None


async def _last_value(client: _Client, notebook: Any, language: str) -> Any:
    """Returns the value of the last cell that ran if JSON can hold it, else its text; None if it
    has no value."""
    codes = [cell for cell in notebook.cells if cell.get("execution_count") is not None]
    outputs = codes[-1].outputs if codes else []
    results = [output for output in outputs if output.output_type == "execute_result"]
    if not results:
        return None
    if language == "python" and (text := await client.ask(_LAST_VALUE)):
        return json.loads(text)
    data = results[-1].data
    return data.get("application/json", client.mask(data.get("text/plain")))


def _encode(notebook: Any) -> bytes:
    text: str = nbformat.writes(notebook, version=nbformat.NO_CONVERT)
    return text.encode("utf-8", "replace")


def _language(notebook: Any) -> str:
    return str(notebook.metadata.get("language_info", {}).get("name") or "python")


def _find_kernel(asked: str | None, own: str, language: str) -> str:
    """Returns the name of the kernel to use. Raises TaskFailure if this machine does not have it.

    A Python notebook often names the environment in which it was written. Then the kernel of this
    machine runs it."""
    known = sorted(KernelSpecManager().find_kernel_specs())
    # The Workbench adds the group of workers to the name.
    name = asked or (own if own in known else own.partition("--")[0])
    if underlying_kernel(name, known)[0] in known:
        return name
    if asked is None and language == "python" and PYTHON_KERNEL in known:
        warn(f"there is no kernel {name} here: {PYTHON_KERNEL} runs the notebook")
        return PYTHON_KERNEL
    advice = "pip install ipykernel" if name == PYTHON_KERNEL else "install it, or set `kernel`"
    listed = f"it has {', '.join(known)}" if known else "it has none"
    raise TaskFailure(f"this worker has no Jupyter kernel {name!r}, {listed}: {advice}")
