"""Runs the `reader` of GPUs, and gives up on it when it does not answer."""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
import sys

import msgspec

from grampus.system.process_log import CHILD_VARIABLES
from grampus.worker.gpus.devices import Cuda, Reading

#: How long a reading may take, and the first one of a process, which may have to load the driver.
TIMEOUT_S, FIRST_TIMEOUT_S = 10.0, 60.0
#: No further reader starts while so many have survived KILL, because they wait in the kernel.
_MAX_HANGING = 2
_COMMAND = [sys.executable, "-P", "-m", "grampus.worker.gpus.reader"]


class ReaderProcess:
    """Use it for one request at a time."""

    def __init__(self, sysfs: str = "/sys") -> None:
        self._sysfs = sysfs
        self._process: subprocess.Popen[bytes] | None = None
        self._socket: socket.socket | None = None
        #: Variables of CUDA for the next process.
        self._variables: dict[str, str] = {}
        self._killed: list[subprocess.Popen[bytes]] = []

    async def read(self) -> Reading:
        """Returns what the drivers say, or why they say nothing."""
        try:
            return msgspec.json.decode(await self._ask(b"\n"), type=Reading)
        except TimeoutError:
            problem = "the driver does not respond"
        except (OSError, msgspec.DecodeError) as error:
            problem = f"the driver cannot be asked: {error}"
        self.close()
        return Reading(problem=problem)

    async def try_cuda(self, reading: Reading, order: str = "") -> Cuda:
        """Tries CUDA on the working GPUs of a reading. That takes a new process: after an upgrade
        of the driver, running ones notice nothing. `order` replaces CUDA_DEVICE_ORDER."""
        working = [each.uuid for each in reading.devices if not (each.problem or each.obstacle)]
        if reading.is_amd or not working:
            return Cuda()
        self.close()
        self._variables = {"CUDA_DEVICE_ORDER": order} if order else {}
        if len(working) < len(reading.devices):
            self._variables["CUDA_VISIBLE_DEVICES"] = ",".join(working)
        try:
            return msgspec.json.decode(await self._ask(b"cuda\n"), type=Cuda)
        except TimeoutError:
            return Cuda(problem="the driver does not respond")
        except (OSError, msgspec.DecodeError) as error:
            return Cuda(problem=f"new processes cannot use CUDA: {error}")
        finally:
            self.close()

    async def _ask(self, request: bytes) -> bytes:
        loop, answer = asyncio.get_running_loop(), b""
        async with asyncio.timeout(FIRST_TIMEOUT_S if self._socket is None else TIMEOUT_S):
            sock = self._socket or self._start()
            await loop.sock_sendall(sock, request)
            while not answer.endswith(b"\n"):
                if not (data := await loop.sock_recv(sock, 1 << 16)):
                    raise OSError("the process that asks it has ended")
                answer += data
        return answer

    def _start(self) -> socket.socket:
        self._killed = [each for each in self._killed if each.poll() is None]
        if len(self._killed) >= _MAX_HANGING:
            raise TimeoutError
        hidden = ("CUDA_VISIBLE_DEVICES", "GRAMPUS_TOKEN")
        env = {name: text for name, text in os.environ.items() if name not in hidden}
        env |= CHILD_VARIABLES | self._variables
        self._socket, theirs = socket.socketpair()
        self._socket.setblocking(False)
        with theirs:
            self._process = subprocess.Popen(
                [*_COMMAND, self._sysfs], stdin=theirs.fileno(), stdout=theirs.fileno(), env=env,
                start_new_session=True,
            )  # fmt: skip
        return self._socket

    def close(self) -> None:
        """Kills the process. The next request starts another one."""
        process, self._process = self._process, None
        if self._socket is not None:
            self._socket.close()
            self._socket = None
        if process is not None:
            process.kill()
            try:
                process.wait(0.1)
            except subprocess.TimeoutExpired:
                self._killed.append(process)
