"""Machines that each have their own installation of Grampus, at first the newest release. Workers
run as an ordinary user, which full isolation needs."""

from __future__ import annotations

import compileall
import os
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

import grampus
from grampus.config import load_config
from grampus.sdk.client import Client
from tests.integration.workers.test_warden_ordinary_user import NOBODY, WITH_OWN_MOUNTS
from tests.promises.releases import NEWEST, install, unpack_program
from tests.soak.cluster.faults import SERVERS, WORKERS
from tests.soak.cluster.lifetime import short_retention
from tests.support.processes.lan import Lan, Machines
from tests.support.processes.node import Node

KEPT_BACKUPS = 2


class Hosts(Machines):
    def __init__(self, folder: Path, lan: Lan, servers: str, keep_s: int) -> None:
        """`keep_s` is how long finished runs and unused files are kept."""
        super().__init__(folder, lan, servers)
        self.keep_s, self.programs = keep_s, folder / "programs"
        for name in ("GRAMPUS_WORKBENCH", "PYTHONPATH", "XDG_DATA_HOME", "XDG_CACHE_HOME"):
            self.env.pop(name, None)
        self.env |= {
            "SOAK_KEEP_S": str(keep_s),
            "GRAMPUS_RETENTION": f"{keep_s}s",
            "GRAMPUS_BACKUP_INTERVAL": f"{2 * keep_s}s",
            "GRAMPUS_BACKUP_KEEP": str(KEPT_BACKUPS),
            "DOCKER_HOST": f"unix://{folder}/no-docker.sock",
            "CONTAINER_HOST": f"unix://{folder}/no-podman.sock",
        }
        os.chown(folder, 0, NOBODY)
        folder.chmod(0o750)
        self.tmp.chmod(0o1777)
        for name in WORKERS:
            for owned in (self.folder_of(name), self.home_of(name)):
                owned.mkdir(0o700)
                os.chown(owned, NOBODY, NOBODY)
        self._install_release()

    def _install_release(self) -> None:
        release = unpack_program(NEWEST, self.programs)
        shutil.copytree(Path(grampus.__file__).parent, self.programs / "today/grampus")
        compileall.compile_dir(self.programs, quiet=1)
        shutil.copy(short_retention.__file__, self.programs)
        for name in SERVERS + WORKERS:
            venv = self.programs / name
            install(venv / "source", venv)
            shutil.copytree(release, venv / "source")
            shutil.copytree(Path(sys.prefix, "share/jupyter"), venv / "share/jupyter")

    def install_today(self, name: str) -> None:
        """Replaces the files in place, as pip does."""
        shutil.rmtree(self.programs / name / "source/grampus")
        shutil.copytree(self.programs / "today/grampus", self.programs / name / "source/grampus")

    def home_of(self, name: str) -> Path:
        return self.folder / f"home-{name}"

    def program(self, name: str) -> list[str]:
        return [f"{self.programs}/{name}/bin/python", "-P", f"{self.programs}/short_retention.py"]

    def launch_worker(self, name: str, *options: str, prefix: Sequence[str] = ()) -> Node:
        if name not in self.workers:
            os.chown(token := self.token("worker"), NOBODY, NOBODY)
            options = (*options, "--token-file", token)
        home = self.home_of(name)
        command = [
            "ip", "netns", "exec", self.lan.space(name), *WITH_OWN_MOUNTS, *prefix,
            "env", f"HOME={home}", f"GRAMPUS_STATE={home}/state",
            f"PATH={self.programs}/{name}/bin:/usr/bin:/bin",
            *self.program(name), "worker", "start", "--data", str(self.folder_of(name)),
            "--name", name, "--join", ",".join(map(self.address, SERVERS)), "--slots", "4",
            *options,
        ]  # fmt: skip
        node = self.workers[name] = Node(self, command, log=f"{name}.log")
        return node

    def ready(self, name: str) -> None:
        """Clients get their own copy of the credentials, because servers' folders get damaged."""
        super().ready(name)
        if not self.authority.exists():
            shutil.copy(self.folder_of(name) / "tls/ca.pem", self.authority)
            shutil.copy(self.folder_of(name) / "token", self.token_file("admin"))

    @property
    def authority(self) -> Path:
        return self.folder / "ca.pem"

    def token_file(self, user: str) -> Path:
        return self.folder / f"{user}.token"

    def client(
        self, timeout: float = 10.0, *, servers: str = "", stale: bool = False, user: str = "admin"
    ) -> Client:
        flags = {
            "server": ",".join(f"https://{self.address(name)}" for name in servers or SERVERS),
            "token_file": str(self.token_file(user)),
            "ca": str(self.authority),
        }
        return Client(config=load_config(flags, environ=self.env), timeout=timeout, stale=stale)

    def command(self, user: str, *arguments: str) -> str:
        """Runs the `grampus` command that is installed on the first server."""
        self.base_command = [
            "env", f"GRAMPUS_SERVER=https://{self.address('a')}", f"GRAMPUS_CA={self.authority}",
            f"GRAMPUS_TOKEN_FILE={self.token_file(user)}",
            f"{self.programs}/a/bin/python", "-m", "grampus.cli.main",
        ]  # fmt: skip
        done = self.cli(*arguments, timeout=180)
        assert done.returncode == 0, (arguments, done.stdout, done.stderr)
        return done.stdout + done.stderr
