"""Follows a guide as its reader would: saves each file that it shows, and types each command."""

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.fakes.receivers import receiving
from tests.support.manual.pages import arguments_of, commands_of
from tests.support.ports import free_port
from tests.support.processes.node import Ground


class Reader:
    def __init__(self, ground: Ground, port: int) -> None:
        self.ground = ground
        self.folder = ground.folder / "work"
        self.folder.mkdir()
        self._ports = {f":{8470 + step}": f":{port + step}" for step in (0, 2, 9)}

    def use_project(self) -> None:
        (self.folder / "grampus.yaml").write_text("project: manual\nworkflows: [.]\n")

    def commands(self, page: str) -> Iterator[tuple[str, str]]:
        """Yields each command with the output on the page, after saving the files above it."""
        for block in re.finditer(r"^```\w*\n(.*?)^```", page, re.DOTALL | re.MULTILINE):
            if name := re.match(r"# (\S+\.\w+)\n", block[1]):
                (self.folder / name[1]).write_text(block[1])
            yield from commands_of(block[0])

    def type(self, command: str) -> str:
        """Returns stdout and stderr with the manual's ports, and fails if the command does."""
        for shown, real in self._ports.items():
            command = command.replace(shown, real)
        # Without a shell around it, `grampus` starts as a cheap fork.
        command = re.sub(r"\$\((grampus .*?)\)", lambda inner: self._stdout(inner[1]), command)
        command, _, source = command.partition(" < ")
        done = subprocess.run(
            arguments_of(command), env=self.ground.env, cwd=self.folder, text=True, timeout=120,
            input=(self.folder / source).read_text() if source else "",
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False,
        )  # fmt: skip
        assert done.returncode == 0, f"$ {command}\n{done.stdout}"
        output = done.stdout
        for shown, real in self._ports.items():
            output = output.replace(real, shown)
        return output

    def _stdout(self, command: str) -> str:
        return self.ground.cli(*shlex.split(command)[1:]).stdout.strip()


@contextmanager
def reading(folder: Path, **settings: str) -> Iterator[Reader]:
    """Starts a node, and provides the credentials that the guides expect you to bring."""
    ground, port = Ground(folder), free_port()
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    # As on a terminal, a command's output and its messages keep their order.
    ground.env |= {"PATH": path, "GRAMPUS_NAME": "laptop", "PYTHONUNBUFFERED": "1", **settings}
    with receiving() as slack, ground.up("--listen", f"127.0.0.1:{port}"):
        reader = Reader(ground, port)
        (reader.folder / "slack-url.txt").write_text(slack.url)
        for name in ("token.txt", "test-token.txt", "password.txt"):
            (reader.folder / name).write_text("a secret/with@signs\n")
        yield reader
