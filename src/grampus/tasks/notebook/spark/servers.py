"""The three kinds of Spark that a kernel can use: its own, the service, and one at an address."""

from __future__ import annotations

import asyncio
import json
import os
import secrets
import subprocess
import tempfile
import threading
from contextlib import closing, suppress
from pathlib import Path

from msgspec.structs import replace

from grampus.domain.spark import DEFAULT_SPARK, is_on_worker, loopback_remote
from grampus.errors import GrampusError, NotFound, Refused
from grampus.http_client.address import Address
from grampus.http_client.attempt_client import AttemptClient, attempt_addresses
from grampus.tasks.failure import TaskFailure
from grampus.tasks.notebook.spark.tables import WAREHOUSE
from grampus.tasks.spark_server import launch, tunnel

NO_SERVICE = (
    "there is no service `spark` that you may use. Start one (`grampus service apply`) and run this"
    " cell again, switch to the kernel Spark (local), or connect to your own Spark with"
    " SparkSession.builder.remote('sc://...')"
)
#: Runs a command until stdin closes, as when the kernel is killed. Then deletes the folder $0.
_UNTIL_EOF = 'exec 3<&0; (read _ <&3; kill -9 $$; rm -rf "$0"; kill -9 0) & exec "$@" </dev/null'
_LOG_TAIL = 3000


class Server:
    """A Spark Connect server at a fixed address."""

    def __init__(self, remote: str = "") -> None:
        self._remote = remote
        #: True if it runs on the kernel's worker.
        self.is_here = is_on_worker(remote)

    def find(self) -> str:
        """Returns its current address. Raises OSError if waiting may help, or else Refused."""
        return self._remote


class LocalServer(Server):
    """A Spark that starts in the notebook's folder when it is needed, and ends with the kernel."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.is_here = True
        #: The settings for its next start.
        self.conf: dict[str, object] = {}
        self._folder = folder
        self._process: subprocess.Popen[bytes] | None = None
        self._has_listened = False

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def find(self) -> str:
        if self._process is not None and not self.is_running and not self._has_listened:
            log = self._log.read_text(errors="replace")[-_LOG_TAIL:]
            self.stop()
            self.conf.clear()
            raise Refused(f"Spark failed to start:\n{log}")
        if not self.is_running:
            self.stop()
            self._start()
        if not launch.is_listening(self._port):
            raise OSError("it is starting")
        self._has_listened = True
        return self._remote

    def _start(self) -> None:
        scratch, token = Path(tempfile.mkdtemp(prefix="spark-")), secrets.token_hex(24)
        conf = {
            "spark.local.dir": scratch,
            "spark.sql.warehouse.dir": f"file:{self._folder / WAREHOUSE}",
            # Partitions are found on the disk, because `tables` doesn't record them.
            "spark.sql.hive.manageFilesourcePartitions": False,
            # The kernel's session lasts as long as this Spark.
            "spark.connect.session.manager.defaultSessionTimeout": "3650d",
            **self.conf,
        }
        master = str(conf.pop("spark.master", "local[*]"))
        try:
            server = launch.prepare(scratch, token, master, conf)
        except TaskFailure as error:
            scratch.rmdir()
            self.conf.clear()
            raise Refused(str(error)) from None
        self._log, self._port, self._has_listened = scratch / "spark.log", server.port, False
        self._remote = loopback_remote(server.port, token)
        # UDFs can use the modules beside the notebook, as they can with a classic Spark.
        paths = (str(self._folder), server.env.get("PYTHONPATH"))
        server.env["PYTHONPATH"] = os.pathsep.join(filter(None, paths))
        with self._log.open("wb") as log:
            # Interrupting a cell signals the kernel's whole process group.
            self._process = subprocess.Popen(
                ["sh", "-c", _UNTIL_EOF, str(scratch), *server.command], env=server.env,
                cwd=self._folder, stdin=subprocess.PIPE, stdout=log, stderr=log,
                start_new_session=True,
            )  # fmt: skip

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.communicate()
            self._process = None


class ServiceServer(Server):
    """The service `spark`, on this worker or through a gateway. It can move between workers."""

    def __init__(self, file: str) -> None:
        """`file` has its address while it runs on this worker."""
        super().__init__()
        self._file = Path(file)
        self._bridge: asyncio.Server | None = None
        self._gateway: Address | None = None

    def exists(self) -> bool:
        try:
            return self._file.is_file() or bool(_find_gateway())
        except Refused:
            return False

    def find(self) -> str:
        with suppress(OSError):
            remote = self._file.read_text()
            self.is_here = True
            return remote
        self.is_here = False
        if self._bridge is None:
            loop = asyncio.new_event_loop()
            threading.Thread(target=loop.run_forever, name="spark-bridge", daemon=True).start()
            opening = asyncio.start_server(self._carry, launch.LOOPBACK, 0)
            self._bridge = asyncio.run_coroutine_threadsafe(opening, loop).result()
        token = asyncio.run_coroutine_threadsafe(self._token(), self._bridge.get_loop()).result()
        return loopback_remote(self._bridge.sockets[0].getsockname()[1], token)

    async def _dial(self) -> tuple[tunnel.Stream, str]:
        if self._gateway is not None:
            with suppress(OSError):
                return await tunnel.dial(self._gateway)
        self._gateway = await asyncio.to_thread(_find_gateway)
        return await tunnel.dial(self._gateway)

    async def _token(self) -> str:
        (_, writer), token = await self._dial()
        writer.close()
        return token

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, Refused):  # `find` reports the reason.
            spark, _ = await self._dial()
            await tunnel.join((reader, writer), spark)


def _find_gateway() -> Address:
    if not attempt_addresses():
        raise Refused(NO_SERVICE)
    with closing(AttemptClient(waits=False)) as client:
        try:
            answer = client.request("GET", f"/api/v1/services/{DEFAULT_SPARK}/address")
        except NotFound:
            raise Refused(NO_SERVICE) from None
        except GrampusError as error:
            client.demote_first()
            raise OSError(f"cannot look up the service `spark`: {error}") from None
        return replace(client.address, url=json.loads(answer.content)["url"])
