"""Runs the process of an interpreter: a Jupyter server with one kernel and without pages.

`python -m grampus.workbench.interpreter ID` is the command of the workflow `grampus.interpreter`.
The ID is that of the kernel. The process ends when its kernel is deleted, and when no cell has run
for a long time. It starts another kernel only if the kernel has crashed, and then it tells the
pages, because the variables are lost. With the kernel `terminal`, it runs a shell instead."""

from __future__ import annotations

import argparse
import asyncio
import logging
import os
import signal
import sys
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, cast

from grampus.system import garbage_collector
from grampus.tasks.installer.extras import missing_on_worker, unsupported_versions
from grampus.tasks.reports.run_warnings import warn
from grampus.tasks.tracking.relay.server import connect_notebook

# This comes first, because another version may already fail to import.
if __name__ == "__main__" and (problem := unsupported_versions("workbench")):
    warn(f"on this worker, {problem}")
if __name__ == "__main__":
    garbage_collector.begin_start()

try:
    from jupyter_client.kernelspec import NoSuchKernel
    from jupyter_server.serverapp import ServerApp
    from jupyter_server.services.kernels.kernelmanager import AsyncMappingKernelManager
    from tornado.web import HTTPError
    from traitlets import Unicode
    from traitlets.config import Config
except ModuleNotFoundError as error:
    if __name__ != "__main__":
        raise
    sys.exit(missing_on_worker(error.name, "notes need", "workbench"))

from grampus.clock import SystemClock
from grampus.domain.spark import KERNEL_VARIABLE
from grampus.domain.training.engines import COPY_VARIABLE
from grampus.domain.workbench import TERMINAL
from grampus.tasks.masking.cell_outputs import cell_masks
from grampus.tasks.masking.cell_secrets import read_offered
from grampus.tasks.notebook.kernel_options import kernel_arguments, underlying_kernel
from grampus.tasks.notebook.socket_folder import socket_folder
from grampus.workbench.gateway_identity import GatewayIdentity, take_own_variables
from grampus.workbench.idle_end import IdleStep, idle_step
from grampus.workbench.interpreter_files import InterpreterFiles
from grampus.workbench.kernels.kernel_messages import read_published
from grampus.workbench.kernels.kernel_socket import KernelSocket
from grampus.workbench.kernels.masked_messages import MaskedMessages
from grampus.workbench.memory_use import OomKills, used_memory
from grampus.workbench.outputs.saver import OutputSaver, store_results
from grampus.workbench.own_setup import own_setup
from grampus.workbench.packages.interpreter_packages import InterpreterPackages, TerminalFiles
from grampus.workbench.packages.kernel import KERNEL_MANAGER, serve_packages
from grampus.workbench.page_connection import PageConnection
from grampus.workbench.page_key import ANSWER_HEADERS
from grampus.workbench.ports.served import ServedAddress
from grampus.workbench.status.notices import NOTICES
from grampus.workbench.status.status_socket import StatusSocket
from grampus.workbench.terminals.lifetime import terminal_routes, wait_for_end
from grampus.workbench.terminals.shell import shell_environment, with_home
from grampus.workbench.terminals.terminal import Terminal

#: Base path of all Jupyter servers of the Workbench. For a browser they are one server.
BASE_PATH = "/workbench/"
#: Seconds between two checks whether the kernel still exists and is used.
CHECK_INTERVAL_S = 0.5
#: Type of messages from the interpreter to the user. `page.js` shows their text.
NOTICE = "grampus_notice"
#: Maximum length of the path of the folder for the sockets of the kernel, in bytes. The path of a
#: socket has at most 107, and there is a UUID in its name.
MAX_SOCKET_FOLDER_BYTES = 50
#: Limit of the ZMQ queue for messages of the kernel. With the default, 1,000, a kernel that writes
#: much output drops some of it.
RECEIVE_QUEUE = 100_000


CLOCK = SystemClock()


class OneKernel(AsyncMappingKernelManager):
    """Jupyter's manager of kernels, restricted to one kernel."""

    #: ID of the kernel.
    only = Unicode(config=True)
    files: InterpreterFiles
    packages: InterpreterPackages
    _restarting = asyncio.Lock()

    async def start_kernel(self, *, kernel_id: str | None = None, **options: Any) -> str:
        if kernel_id != self.only or kernel_id in self:
            raise HTTPError(409, "this interpreter has its kernel already")
        spec = self.kernel_spec_manager.get_kernel_spec(options["kernel_name"])
        self._name_note()
        started: str = await super().start_kernel(
            kernel_id=kernel_id,
            extra_arguments=kernel_arguments(spec.argv),
            cwd=str(self.files.folder),
            **options,
        )
        return started

    def follow_note(self) -> None:
        """Makes the next process of the kernel start in the folder in which the note is now."""
        self.get_kernel(self.only)._launch_args["cwd"] = str(self.files.folder)
        self._name_note()

    def _name_note(self) -> None:
        """Sets the variable by which programs find their notebook, as in any Jupyter."""
        if (copy := self.files.copy) is not None:
            os.environ["JPY_SESSION_NAME"] = str(copy.local(copy.note))

    async def interrupt_kernel(self, kernel_id: str) -> None:
        await super().interrupt_kernel(kernel_id)
        self.files.stop_waiting()
        self.packages.interrupt()

    def start_watching_activity(self, kernel_id: str) -> None:
        """Subscribes to the kernel's messages once for all pages. Passes them on, and records the
        state of the kernel."""
        kernel = self.get_kernel(kernel_id)
        kernel.last_activity = _utc_now()

        def on_published(messages: list[list[bytes]]) -> None:
            may_wait = True
            for message in messages:
                state, is_used, is_announcement = read_published(kernel.execution_state, message)
                if is_used or kernel.execution_state == "busy":
                    kernel.last_activity = _utc_now()
                if state != kernel.execution_state:
                    kernel.execution_state = state
                    self.files.set_busy(state == "busy")
                may_wait = may_wait and is_announcement
            PageConnection.publish(messages, may_wait=may_wait)

        # Jupyter closes the socket in this attribute when it ends the kernel.
        kernel._activity_stream = KernelSocket(kernel.connect_iopub(), on_published)

    def kernel_model(self, kernel_id: str) -> Any:
        """Returns Jupyter's description of the kernel, with the fields of
        `sdk.answers.InterpreterUse` in `use`."""
        kernel = self.get_kernel(kernel_id)
        is_busy = kernel.execution_state == "busy"
        idle = 0 if is_busy else (_utc_now() - kernel.last_activity).total_seconds()
        use = {"memory": used_memory(), "idle": max(0, round(idle))}
        name = os.environ.get(KERNEL_VARIABLE, kernel.kernel_name)
        return super().kernel_model(kernel_id) | {
            "name": name,
            "use": use,
            "has_status": True,
            "worker": self.files.status.worker,
        }

    async def restart_kernel(self, kernel_id: str, now: bool = False) -> Any:
        """Replaces the process of the kernel, and waits until the new one answers."""
        PageConnection.has_published.clear()
        PageConnection.gate.clear()
        PageConnection.followers.on_kernel_end(
            "The kernel was restarted while this cell was running"
        )
        if self.files.status.download is None:
            await self.files.before_cell()  # The note may have been moved a moment ago.
        self.packages.begin()
        return await self.replace_process(now)

    async def replace_process(self, now: bool = False) -> Any:
        """Restarts the kernel, and keeps the cells that wait in front of it."""
        async with self._restarting:
            return await self._replace_process(now)

    async def _replace_process(self, now: bool) -> Any:
        PageConnection.has_published.clear()
        self.follow_note()
        is_up = await super().restart_kernel(self.only, now=now)
        # If a cell was running, the state is still `busy`.
        self.get_kernel(self.only).execution_state = "starting"
        answer = await is_up
        PageConnection.has_published.clear()
        return answer


class InterpreterServer(ServerApp):
    """Jupyter's server with only the routes for kernels."""

    name = "grampus-interpreter"
    default_services = ("kernels",)
    files: InterpreterFiles
    packages: InterpreterPackages
    saver: OutputSaver

    def load_config_file(self, suppress_errors: bool = True) -> None:
        """Ignores the configuration that this user has for other Jupyter servers."""

    async def run(self, id: str, kernel: str, idle_limit: float) -> int:
        """Serves a kernel or a terminal until it has ended. Returns the exit code."""
        await self.files.open()
        status = (f"{BASE_PATH}api/kernels/{id}/status", StatusSocket, {"files": self.files})
        served = (rf"{BASE_PATH}api/kernels/{id}/served/([0-9]{{1,5}})", ServedAddress)
        self.web_app.add_handlers(".*", [status, served])
        async with serve_packages(self, f"{BASE_PATH}api/kernels/{id}", self.files) as packages:
            self.packages = packages
            if kernel == TERMINAL:
                return await self.run_terminal(id, idle_limit)
            return await self.run_kernel(id, kernel, idle_limit)

    async def run_terminal(self, id: str, idle_limit: float) -> int:
        env = shell_environment(self.packages.variables(), own_setup().in_team)
        if (home := self.files.own_home) is not None:
            home.mkdir(0o700, parents=True, exist_ok=True)
            env = with_home(env, home)
        terminal = Terminal(self.files.folder, env, TerminalFiles(self.files, self.packages))
        path = f"{BASE_PATH}api/kernels/{id}"
        self.web_app.add_handlers(".*", terminal_routes(path, id, terminal))
        self.init_httpserver()
        self.packages.begin()
        print("the terminal is ready", flush=True)
        try:
            await wait_for_end(terminal, idle_limit)
        finally:
            await terminal.close()
        return 0

    async def run_kernel(self, id: str, kernel: str, idle_limit: float) -> int:
        """Starts the kernel, and serves it until it has ended. Returns the exit code."""
        kernels = cast("OneKernel", self.kernel_manager)
        kernels.files, kernels.packages = self.files, self.packages
        if self.files.copy is not None:
            PageConnection.gate.conditions.append(self.files.before_cell)
            if own_setup().engine:
                os.environ[COPY_VARIABLE] = str(self.files.copy.root)
        connect_notebook(read_offered())
        spec, variables = underlying_kernel(kernel, kernels.kernel_spec_manager.find_kernel_specs())
        os.environ.update(variables)
        await kernels.start_kernel(kernel_id=id, kernel_name=spec)
        manager = kernels.get_kernel(id)
        self.packages.attach(kernels.replace_process, lambda: manager.execution_state == "busy")
        self.packages.begin()
        PageConnection.gate.conditions.append(self.packages.before_cell)
        PageConnection.masks = MaskedMessages(cell_masks(read_offered()), manager.session.sign)
        has_died = asyncio.Event()
        kills = OomKills()
        manager.add_restart_callback(lambda: _on_crash(manager, kills))
        manager.add_restart_callback(kernels.follow_note)
        manager.add_restart_callback(lambda: _tell_state("dead"), "dead")
        manager.add_restart_callback(has_died.set, "dead")
        # The port is opened last, because an endpoint counts as ready when its port accepts
        # connections.
        self.init_httpserver()
        self.io_loop.add_callback(self.saver.run)
        print(f"the kernel {kernel} is ready", flush=True)
        # By the clock of the event loop: neither a wall clock that jumps nor a machine that was
        # suspended may end a kernel, because its variables would be lost.
        loop, is_warned = asyncio.get_running_loop(), False
        used, used_at = manager.last_activity, loop.time()
        while id in kernels:
            if manager.last_activity != used:
                used, used_at = manager.last_activity, loop.time()
            idle_for = loop.time() - used_at
            is_busy = manager.execution_state == "busy"
            match idle_step(idle_for, idle_limit, is_busy, is_warned):
                case IdleStep.END:
                    print(f"the interpreter ends: no cell has run for {idle_for:.0f} s", flush=True)
                    await kernels.shutdown_kernel(id)
                case IdleStep.WARN:
                    is_warned = True
                    _tell("warning", _warning(idle_for, idle_limit))
                case IdleStep.NOTHING if is_warned and idle_for < idle_limit / 2:
                    is_warned = False
                    _tell("over", "")
            await asyncio.sleep(CHECK_INTERVAL_S)
        if has_died.is_set():
            print("the interpreter ends: its kernel keeps crashing", file=sys.stderr)
            # In this time the pages get the last messages.
            await asyncio.sleep(CHECK_INTERVAL_S)
        return int(has_died.is_set())


def _utc_now() -> datetime:
    return datetime.fromtimestamp(CLOCK.now() / 1000, UTC)


def _warning(idle_for: float, limit: float) -> str:
    minutes = max(1, round((limit - idle_for) / 60))
    return (
        f"No cell has run for {idle_for / 3600:.1f} hours. The kernel will shut down in {minutes}"
        " min and lose its variables. Run any cell to keep it alive."
    )


def _tell(kind: str, text: str) -> None:
    """Shows a text on all pages, also on those that are opened later. With the `kind` "over", the
    last text is removed."""
    notice: dict[str, object] = {"kind": kind, "text": text}
    PageConnection.greeting = (NOTICE, notice) if text else None
    for page in PageConnection.pages.values():
        page.notify(NOTICE, notice)


def _on_crash(kernel: Any, kills: OomKills) -> None:
    PageConnection.has_published.clear()
    # If a cell was running, the state is still `busy`.
    kernel.execution_state = "starting"
    print("the kernel has crashed, and starts again without variables", file=sys.stderr, flush=True)
    process = getattr(kernel.provisioner, "process", None)
    if kills.has_new() and getattr(process, "returncode", None) == -signal.SIGKILL:
        text = "The kernel was restarted because its machine ran out of memory."
        print(text, file=sys.stderr, flush=True)
        NOTICES.show("memory", text, kind="warning")
    PageConnection.followers.on_kernel_end("The kernel crashed while this cell was running")
    _tell_state("restarting")


def _tell_state(state: str) -> None:
    for page in PageConnection.pages.values():
        page.notify("status", {"execution_state": state})


def _config(id: str, port: int, secret: str) -> Config:
    return Config(
        {
            "Application": {"log_level": "WARN"},
            "ServerApp": {
                "ip": "127.0.0.1",
                "port": port,
                "port_retries": 0,
                "base_url": BASE_PATH,
                "open_browser": False,
                "allow_root": True,
                # The header `Host` has the name that the browser uses for the gateway.
                "allow_remote_access": True,
                "identity_provider_class": GatewayIdentity,
                "kernel_manager_class": OneKernel,
                "kernel_websocket_connection_class": PageConnection,
                "root_dir": str(Path.cwd()),
                "tornado_settings": {"headers": dict(ANSWER_HEADERS)},
            },
            "GatewayIdentity": {"secret": secret},
            "OneKernel": {"only": id, "kernel_manager_class": KERNEL_MANAGER},
            "KernelManager": {"transport": "ipc"},
            "KernelRestarter": {"random_ports_until_alive": False},
            # Jupyter's limit on output rates drops messages. `delivery` has its own limits.
            "ZMQChannelsWebsocketConnection": {"limit_rate": False},
        }
    )


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser("python -m grampus.workbench.interpreter")
    parser.add_argument("id", help="UUID of the kernel")
    parser.add_argument("--kernel", default="python3", help="name of the kernel spec")
    parser.add_argument("--idle", type=float, default=0, help="seconds without a cell; 0: no limit")
    options = parser.parse_args(arguments)
    own = take_own_variables()
    # The Spark session has the id of the interpreter, which stays the same when the kernel
    # restarts. So the kernel finds its views again.
    session = os.environ["GRAMPUS_SPARK_SESSION"] = f";session_id={options.id}"
    if remote := os.environ.get("SPARK_REMOTE"):
        os.environ["SPARK_REMOTE"] = remote + session
    # `%tensorboard` builds the address of its frame in a script, where `links.js` can't see it.
    os.environ["TENSORBOARD_PROXY_URL"] = f"{BASE_PATH}ports/{options.id}/%PORT%/"
    # The working directory is the folder of the attempt.
    with socket_folder(MAX_SOCKET_FOLDER_BYTES, ".") as folder:
        os.environ["JUPYTER_RUNTIME_DIR"] = folder
        return _serve(options, int(own["PORT"]), own["GRAMPUS_SERVICE_SECRET"])


def _serve(options: argparse.Namespace, port: int, secret: str) -> int:
    """Runs the server until the kernel has ended. Returns the exit code."""
    server = InterpreterServer(config=_config(options.id, port, secret))
    # Without this, each interpreter would load extensions such as JupyterLab.
    server.initialize([], find_extensions=False, new_httpserver=False)
    server.files = InterpreterFiles(own_setup())
    followers = PageConnection.followers
    server.saver = OutputSaver(followers.unwatched, lambda x: store_results(server.files.copy, x))
    server.kernel_manager.context.rcvhwm = RECEIVE_QUEUE
    # tornado logs a warning at each connection about ping intervals that Jupyter itself sets.
    logging.getLogger("tornado.general").setLevel(logging.ERROR)
    code = 1

    async def run() -> None:
        nonlocal code
        try:
            code = await server.run(options.id, options.kernel, options.idle)
        except NoSuchKernel:
            print(f"this worker has no kernel {options.kernel}", file=sys.stderr)
        finally:
            server.stop()

    server.io_loop.add_callback(run)
    try:
        server.start()
    finally:
        followers.executions.end_all("The kernel was shut down while this cell was running")
        server.saver.save_before_exit()
        server.files.close()
    return code


if __name__ == "__main__":
    garbage_collector.end_start()
    sys.exit(main())
