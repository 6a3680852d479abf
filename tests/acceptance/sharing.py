"""Runs chains of Python steps on a node, with and without `reuse: run`."""

import itertools
import json
import os
import textwrap
from contextlib import contextmanager, suppress

import psutil

from tests.support.processes.node import Ground
from tests.support.processes.warden_ground import UNDISTURBED
from tests.support.waiting import PATIENCE

HEAD = """\
import atexit, functools, os, random, subprocess, sys, threading, time, weakref
from pathlib import Path
HERE, OUTSIDE = Path(__file__).resolve().parent, Path(os.environ["OUTSIDE"])
"""
#: Both are named like slow libraries, which a fork server preloads. The second is `LIBRARY`.
EMPTY, SAVER = "openpyxl", "networkx"
#: With these functions, even a chain of one step is worth a fork server.
FOR_FORKS = """\
def is_fork(): return 'grampus.worker.reuse.run.forked_shim' in sys.modules
def server(): return hash('the same in all its forks')
"""
#: A library outside the project, which does its work when the process exits.
LIBRARY = """\
import atexit
_later, _unfinished = [], (each for each in 'ab')
class Buffer:
    def __del__(self, open=open):
        open("rows", "wb").close()
def connect(): atexit.register(disconnect)
def disconnect(): pass
@atexit.register
def flush():
    for work in _later:
        work()
"""


class Chain:
    """A run of the steps `s0`, `s1` and so on."""

    def __init__(self, client, run, count, outside):
        self.client, self.run, self.outside = client, run, outside
        self.names = [f"s{at}" for at in range(count)]

    def wait(self, state="SUCCEEDED"):
        self.run = self.client.wait(self.run, PATIENCE)
        assert self.run.state == state, self.run.reason
        return self

    def results(self):
        return [self.client.result(self.run, name, unpickle=True) for name in self.names]

    def log(self, name, stream="stdout"):
        last = len(self.client.task(self.run, name).attempts)
        pieces = self.client.logs(self.run, name, attempt=last, stream=stream)
        return "".join(piece.text for piece in pieces)

    def process(self, name):
        return self.client.task(self.run, name).attempts[-1].process

    def counts(self):
        """Returns how many steps came before each one in its process."""
        return [use and use.count for use in map(self.process, self.names)]

    def warnings(self):
        return [each.text for each in self.client.run(self.run.id).warnings]


class User:
    def __init__(self, ground, client, node):
        self.ground, self.client, self.node = ground, client, node
        self._numbers = itertools.count()

    def start(self, *steps, top="", reuse="run", files=None, preload=""):
        """A step is the body of a function of the previous result `x`, or that with options. The
        dataset `DATA` is a new one in each chain. With `preload`, the module begins with the import
        of that library, and all such chains can share a fork server."""
        name = f"chain{next(self._numbers)}"
        folder, outside = self.ground.folder / name, self.ground.folder / f"{name}-outside"
        folder.mkdir()
        outside.mkdir()
        source, tasks = f"{HEAD}{top}\n", {}
        env = {"OUTSIDE": str(outside), "PYTHONPATH": str(self.ground.folder / "library")}
        if preload:
            source = source.replace('os.environ["OUTSIDE"]', repr(env.pop("OUTSIDE")))
            source = f"import {preload}\n{source}{FOR_FORKS}"
        for at, step in enumerate(steps):
            body, options = (step, {}) if isinstance(step, str) else step
            source += f"def s{at}(x):\n{textwrap.indent(body, '    ')}\n"
            given = f"{{{{ tasks.s{at - 1}.output }}}}" if at else 0
            call = {"call": f"flow:s{at}", "args": {"x": given}}
            own_env = env | options.get("env", {})
            usual = {"python": call, "reuse": reuse, "scratch": ["given.txt"]}
            tasks[f"s{at}"] = {**usual, **options, "env": own_env}
        files = {"flow.py": source, "given.txt": "given", **(files or {})}
        for file, text in files.items():
            (folder / file).write_text(text)
        workflow = json.dumps({"workflow": name, "include": list(files), "tasks": tasks})
        (folder / "flow.yaml").write_text(workflow.replace("DATA", name))
        self.client.apply(folder / "flow.yaml")
        return Chain(self.client, self.client.start(name), len(steps), outside)

    def run(self, *steps, **options):
        return self.start(*steps, **options).wait()

    def processes(self):
        """Returns those of steps. Unlike their shims, forks lead a session of their own."""
        found = []
        for pid, line in self.ground.processes().items():
            with suppress(psutil.NoSuchProcess, ProcessLookupError):
                is_fork = "forked_shim" in line and "forked_shim" in " ".join(
                    psutil.Process(psutil.Process(pid).ppid()).cmdline()
                )
                if "tasks/boot.py" in line or (is_fork and os.getsid(pid) == pid):
                    found.append(pid)
        return found


@contextmanager
def open_user(folder, containment="auto"):
    ground = Ground(folder)
    ground.env["GRAMPUS_CONTAINMENT"] = containment
    (folder / "library").mkdir()
    for name, source in {"saver": LIBRARY, SAVER: LIBRARY, EMPTY: ""}.items():
        ground.write(f"library/{name}.py", source)
    with ground.up(slots=2, prefix=UNDISTURBED) as node, ground.client(PATIENCE) as client:
        ground.wait_for_version()
        yield User(ground, client, node)
