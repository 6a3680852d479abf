"""`grampus up` as a user runs it, and the means to hurt it.

A `Ground` is a folder with everything that one node and its user have; `Node` is one life of the
process. Every process that comes from here carries the mark of its ground in its environment, so
that nothing can stay behind unseen.
"""

from __future__ import annotations

import os
import re
import selectors
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

import psutil

from grampus.config import load_config
from grampus.ledger.versions import newest
from grampus.sdk.client import Client
from tests.support.waiting import PATIENCE, until

COMMAND = [sys.executable, "-m", "grampus.cli.main"]


def says_something(pipe: IO[bytes], within: float) -> bool:
    """Whether something can be read from it within so many seconds."""
    with selectors.DefaultSelector() as selector:
        selector.register(pipe, selectors.EVENT_READ)
        return bool(selector.select(within))


def programs_of_run(run: str) -> list[str]:
    """Returns the sorted command lines of the processes that have this run's variables."""
    found = (each.info for each in psutil.process_iter(["environ", "cmdline"]))
    own = [each for each in found if (each["environ"] or {}).get("GRAMPUS_RUN") == run]
    return sorted(" ".join(each["cmdline"] or ()) for each in own)


class Ground:
    """Data, state and files below one folder."""

    def __init__(
        self, folder: Path, data: Path | None = None, python: str = sys.executable
    ) -> None:
        self.folder = folder
        self.base_command = [python, *COMMAND[1:]]
        self.data = data or folder / "data"
        self.mark = f"GRAMPUS_GROUND={folder}"
        # Tasks share this TMPDIR with their test, and it marks their processes.
        self.tmp = folder / "tmp"
        self.tmp.mkdir(parents=True, exist_ok=True)
        kept = {k: v for k, v in os.environ.items() if not k.startswith("GRAMPUS_")}
        paths = [os.path.abspath(p) for p in kept.get("PYTHONPATH", "").split(os.pathsep) if p]
        self.env = kept | {
            "PYTHONPATH": os.pathsep.join(paths),
            "GRAMPUS_STATE": str(folder / "state"),
            "XDG_CONFIG_HOME": str(folder / "etc"),
            "GRAMPUS_DATA": str(self.data),
            "TMPDIR": str(self.tmp),
            "GRAMPUS_PASS_ENV": "TMPDIR",
        }

    def processes(self) -> dict[int, str]:
        """What runs of this ground, by process id: the command line. Zombies do not count."""
        wanted = f"TMPDIR={self.tmp}".encode()
        found: dict[int, str] = {}
        for name in os.listdir("/proc"):
            if not name.isdigit():
                continue
            with suppress(OSError):
                if wanted in Path(f"/proc/{name}/environ").read_bytes().split(b"\0"):
                    line = Path(f"/proc/{name}/cmdline").read_bytes()
                    found[int(name)] = line.replace(b"\0", b" ").decode(errors="replace")
        return found

    def gateways(self) -> list[int]:
        """Gateways and relays that serve clients, without their fork servers."""
        serving = []
        for pid, line in self.processes().items():
            with suppress(psutil.NoSuchProcess):
                if "-m grampus.gateway" in line and psutil.Process(pid).net_connections("inet"):
                    serving.append(pid)
        return serving

    def wait_for_gateway(self) -> int:
        """Returns the process id of the only gateway, which starts with the first endpoint."""
        return until(lambda: len(found := self.gateways()) == 1 and found[0])

    def wait_for_version(self) -> None:
        """Waits for the newest apply version, which the leader may raise only after `ready`."""
        with self.client(PATIENCE) as client:
            until(lambda: client.cluster().apply_version >= newest())

    def wait_for_worker(self, name: str) -> None:
        """Waits until a worker has published its key, which is the last step of its start."""
        with self.client(PATIENCE) as client:
            until(lambda: any(k.key.endswith(f"/{name}") for k in client.kv.range("/workers/")))

    def wardens(self) -> list[int]:
        """Wardens and their shims; a warden is the parent of its shims."""
        return [pid for pid, line in self.processes().items() if "grampus.worker.warden" in line]

    def write(self, name: str, text: str) -> Path:
        path = self.folder / name
        path.write_text(text)
        return path

    def client(self, timeout: float = 10.0) -> Client:
        """For the node that is ready now."""
        config = load_config({}, environ=self.env)
        return Client(config=config, timeout=timeout)

    def cli(self, *arguments: str, timeout: float = 60) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*self.base_command, *arguments],
            env=self.env,
            capture_output=True,
            text=True,
            timeout=timeout,
        )

    def start(self, *options: str, slots: int = 4, prefix: list[str] | None = None) -> Node:
        """A node that is not ready yet."""
        return Node(self, [*(prefix or []), *self.base_command, "up", "--listen", "127.0.0.1:0",
                           "--slots", str(slots), *options])  # fmt: skip

    @contextmanager
    def up(self, *options: str, slots: int = 4, prefix: list[str] | None = None) -> Iterator[Node]:
        """A node that is ready; it is stopped when the block is left, and nothing stays behind."""
        node = self.start(*options, slots=slots, prefix=prefix)
        try:
            node.ready()
            self.wait_for_version()
            yield node
            node.stop()
        except BaseException:
            node.kill()
            self.kill_all()
            raise
        finally:
            node.kill()
        until(lambda: not self.processes(), 20)

    def kill_all(self) -> None:
        """After a failure: a warden and its attempts outlive their node, and would run beside other
        tests."""
        for _ in range(50):
            if not (left := self.processes()):
                return
            for pid in left:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            time.sleep(0.1)


class Node:
    """One process of `grampus up`, or another one that says when it is ready."""

    def __init__(self, ground: Ground, command: list[str], log: str = "node.log") -> None:
        self.ground = ground
        self.url = ""
        self._path = ground.folder / log
        self._log = self._path.open("ab")
        self._from = self._log.tell()
        self.process = subprocess.Popen(
            command, env=ground.env, stdout=subprocess.PIPE, stderr=self._log
        )

    @property
    def pid(self) -> int:
        return self.process.pid

    def said(self) -> str:
        """What this process wrote to stderr."""
        data = self._path.read_bytes()[self._from :]
        return data.decode(errors="replace")

    def ready(
        self, within: float = PATIENCE, pattern: str = r"ready (https?://127(?:\.0\.0)?\.1:(\d+))\n"
    ) -> Node:
        assert self.process.stdout is not None
        assert says_something(self.process.stdout, within), f"not ready: {self.said()}"
        line = self.process.stdout.readline().decode()
        match = re.fullmatch(pattern, line)
        assert match, f"{line!r}: {self.said()}"
        self.url = match[1] if match.groups() else ""
        return self

    @property
    def port(self) -> int:
        return int(self.url.rpartition(":")[2])

    def node_port(self) -> int:
        """Where its worker speaks to it. With its first task, the worker opens a port for MLflow
        too, and records which one that is."""
        recorded = self.ground.data / "worker" / "mlflow-port"

        def others() -> list[int]:
            sockets = psutil.Process(self.pid).net_connections("tcp")
            ports = {each.laddr.port for each in sockets if each.status == psutil.CONN_LISTEN}
            of_mlflow = recorded.read_text().split()[:1] if recorded.exists() else []
            return sorted(ports - {self.port, *map(int, of_mlflow)})

        return until(lambda: len(found := others()) == 1 and found[0])

    def warden(self) -> int:
        """The process id of its warden: the root of them, for one that was adopted is not a
        child."""
        found = set(self.ground.wardens())
        for pid in found:
            with suppress(OSError):
                parent = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
                if parent not in found:
                    return pid
        return 0

    def shims(self) -> list[int]:
        warden = self.warden()
        return [pid for pid in self.ground.wardens() if pid != warden]

    def stop(self, within: float = PATIENCE) -> str:
        """SIGTERM; it ends well, without a traceback. What it said."""
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(within) == 0, self.said()
        said = self.said()
        assert "Traceback" not in said, said
        return said

    def ended(self, within: float = PATIENCE) -> tuple[int, str]:
        """Its exit code, and what it said, when it has ended by itself."""
        return self.process.wait(within), self.said()

    def kill(self) -> None:
        """SIGKILL to this one process; it is safe to do so again."""
        self.process.kill()
        self.process.wait()
        if self.process.stdout is not None:
            self.process.stdout.close()
        self._log.close()
