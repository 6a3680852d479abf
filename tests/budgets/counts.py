"""Counts what a real node does for a few plain workflows."""

import json
import os
import re
import signal
import sys
from collections import Counter
from pathlib import Path

import psutil

from tests.support.processes.node import Ground
from tests.support.processes.warden_ground import UNDISTURBED
from tests.support.waiting import PATIENCE, until

LONG_CHAIN, SHORT_CHAIN = 50, 6
#: Each import records how its process has started.
STEPS = """
import os, sys

if log := os.environ.get("IMPORT_LOG"):
    with open(log, "a") as file:
        print("fork" if "forkserver_main" in str(sys.orig_argv) else "cold", file=file)

def add_one(before):
    return (before or 0) + 1

# A function that has run before may share its module, so a first run needs different ones.
step0 = step1 = step2 = step3 = step4 = step5 = add_one

def add_column(before):
    import numpy
    columns = before or []
    return [*columns, numpy.full(9 << 20, len(columns), "uint8")]
"""


#: These run once in the life of a data folder, so they have a budget of their own.
SCHEMA_CHANGE = re.compile(r"^\s*(CREATE|ALTER|DROP) ", re.MULTILINE)


def chain(length, task):
    """`task` gets the template for the previous task's result."""
    tasks = {"t0": task(None)}
    for n in range(1, length):
        tasks[f"t{n}"] = task(f"{{{{ tasks.t{n - 1}.output }}}}") | {"after": [f"t{n - 1}"]}
    return tasks


def call(function, **options):
    return lambda before: {
        "python": {"call": f"steps:{function}", "args": {"before": before}},
        **options,
    }


def per_task(events, kind):
    """Counts from one start in a chain to the next. Timers and slow tasks add to some of these
    stretches, so it takes the lower quartile."""
    stretches = [Counter()]
    for its_kind, text in events:
        if text.startswith("INSERT INTO attempt "):
            stretches.append(Counter())
        stretches[-1][its_kind] += 1
    assert len(stretches) == LONG_CHAIN + 1
    return sorted(each[kind] for each in stretches[1:-1])[LONG_CHAIN // 4]


class CountedNode:
    def __init__(self, ground, node, client):
        self.ground, self.node, self.client = ground, node, client

    def report(self):
        file = self.ground.folder / "report.json"
        file.unlink(missing_ok=True)
        os.kill(self.node.pid, signal.SIGRTMIN)
        until(file.exists)
        return json.loads(file.read_text())

    def publish(self, name, tasks, **fields):
        folder = self.ground.folder / name
        folder.mkdir(exist_ok=True)
        (folder / "steps.py").write_text(f"# {name}\n{STEPS}")
        (folder / "flow.yaml").write_text(json.dumps({"workflow": name, "tasks": tasks, **fields}))
        self.client.apply(folder / "flow.yaml")

    def run(self, name):
        run = self.client.wait(self.client.start(name), PATIENCE)
        assert run.state == "SUCCEEDED", run.reason

    def count_start(self):
        self.publish("first", {"t": {"shell": "true"}})
        self.run("first")
        report = self.report()
        statements = {text for kind, text in report["events"] if kind == "statement"}
        yield "node_modules", len(report["modules"])
        once = {text for text in statements if SCHEMA_CHANGE.search(text)}
        yield "node_different_statements", len(statements - once)
        yield "node_schema_statements", len(once)
        if sys.version_info[:2] == (3, 11):  # Other versions have other objects.
            yield "node_memory_blocks", report["blocks"]

    def count_chain(self, name, task):
        self.publish(name, chain(LONG_CHAIN, task))
        self.report()
        self.run(name)
        events = self.report()["events"]
        yield f"{name}_statements", per_task(events, "statement")
        yield f"{name}_page_checks", per_task(events, "page check")

    def count_imports(self, name, **options):
        log = self.ground.folder / f"{name}.imports"
        tasks = chain(SHORT_CHAIN, call("add_one", env={"IMPORT_LOG": str(log)}, **options))
        for n, task in enumerate(tasks.values()):
            task["python"]["call"] = f"steps:step{n}"
        self.publish(name, tasks)
        self.run(name)
        starts = log.read_text().split()
        yield f"{name}_imports", len(starts)
        yield f"{name}_cold_starts", starts.count("cold")

    def count_reads(self):
        (files := self.ground.folder / "project/files").mkdir(parents=True)
        for n in range(1000):
            (files / f"{n}.txt").write_text(f"{n:8}" * 1000)
        yield "project_bytes_read", self.bytes_read({"shell": "test -f files/0.txt"})
        writer = {"shell": "touch out/a", "writes": {"marks": "out"}}
        yield "project_bytes_read_with_dataset", self.bytes_read(writer)

    def bytes_read(self, task):
        self.publish("project", {"t": task}, include=["files"])
        process, reads = psutil.Process(self.node.pid), []
        for _ in range(4):  # The first run unpacks the files.
            before = process.io_counters().read_chars
            self.run("project")
            reads.append(process.io_counters().read_chars - before)
        return min(reads)

    def count_stored(self):
        self.publish("columns", chain(3, call("add_column")))
        blobs = self.ground.data / "blobs"
        before = set(blobs.glob("??/*"))
        self.run("columns")
        added = set(blobs.glob("??/*")) - before
        yield "columns_bytes_stored", sum(path.stat().st_size for path in added)

    def count_all(self):
        yield from self.count_start()
        yield from self.count_chain("shell", lambda _: {"shell": "true"})
        yield from self.count_chain("reuse", call("add_one", reuse=True))
        yield from self.count_imports("first_run", reuse=False)
        yield from self.count_imports("shared_run", reuse="run")
        yield from self.count_reads()
        yield from self.count_stored()


def count(folder):
    """Returns each count by its name in `budgets.toml`."""
    ground = Ground(folder)
    program = Path(__file__).with_name("counting_node.py")
    ground.base_command = [sys.executable, str(program), str(folder / "report.json")]
    with ground.up(slots=1, prefix=UNDISTURBED) as node, ground.client(PATIENCE) as client:
        return dict(CountedNode(ground, node, client).count_all())
