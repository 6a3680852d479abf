"""Compares pipelines with their plain scripts: elapsed time, CPU time and stored bytes.

Each run is the first one of a new project on a fresh node, and must give the script's answer. The
clock runs from the start of the published workflow until the client knows that it has ended.
Prefect's starts once Prefect is imported and its server is up, and it stores its results too. CPU
time covers all processes, servers included, until a second after the end.

The column `edit` is different: it times the whole command `grampus run start FILE --wait`, after
the file has run once and has then been edited.

    python -m benchmarks.scripts --prefect-python PYTHON
    python -m benchmarks.scripts --rows frame+secret --columns shared --mb 20 --rounds 1
    python -m benchmarks.scripts --rows short --columns edit

Both Pythons need pandas, pyarrow, polars, dlt and langchain-openai.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.nightly import LIMIT, SECRET
from benchmarks.nightly_peers import PREFECT_SETTINGS
from benchmarks.node import COMPILED, children_seconds, running, tree_seconds
from benchmarks.script_pipelines import DLT, LANGCHAIN, PANDAS, PLAIN, SHORT, Pipeline, large_frame
from grampus import Client

ROWS = (
    *("pandas", "pandas+secret", "dlt", "langchain"),
    *("dlt+dataset", "dlt+limit", "langchain+dataset", "langchain+limit"),
    *("frame", "frame+secret"),
)
COLUMNS = ("shared", "separate", "prefect")
NO_TELEMETRY = {"RUNTIME__DLTHUB_TELEMETRY": "false", "LANGSMITH_TRACING": "false"}
#: Processes exit, and servers finish writing, after the run has ended.
SETTLE_S = 1.0
_PREFECT = """
from prefect import flow, task
flow(lambda: None, name="start-the-server")()
input("ready\\n")
{top}
{functions}
@flow(persist_result=True)
def pipeline():
    return {chain}
input(f"{{pipeline()}}\\n")
"""


class Variant(NamedTuple):
    task_options: str = ""
    #: The statement with which each step begins.
    before: str = "pass"


VARIANTS = {
    "": Variant(),
    "secret": Variant(SECRET),
    "limit": Variant(LIMIT),
    "dataset": Variant(
        "writes={'shop': 'data'}", before="with open('data/log', 'a') as log: log.write('step')"
    ),
    "reader": Variant("reads={'shop': 'data'}", before="with open('data/log') as log: log.read()"),
}


class Measured(NamedTuple):
    answer: object
    elapsed: float
    cpu: float
    stored: int = 0


def size_of(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


def run_script(pipeline: Pipeline, variant: Variant, folder: Path) -> Measured:
    functions = pipeline.functions("", variant.before)
    (folder / "script.py").write_text(f"{pipeline.top}\n{functions}\nprint({pipeline.chain()})")
    cpu, began = children_seconds(), time.perf_counter()
    printed = subprocess.check_output([sys.executable, "script.py"], cwd=folder)
    return Measured(json.loads(printed), time.perf_counter() - began, children_seconds() - cpu)


def write_project(pipeline: Pipeline, variant: Variant, folder: Path, *, shares: bool) -> Path:
    """Returns the file with the workflow."""
    project = folder / "project"
    project.mkdir()
    (project / "grampus.yaml").write_text("project: bench\nformat: 3\nworkflows: [.]\n")
    options = "reuse='run'" if shares else "reuse=False"
    (project / "pipeline.py").write_text(
        f"from grampus import task, workflow\n{pipeline.top}\n"
        + pipeline.functions(f"@task({variant.task_options})", variant.before)
        + f"@workflow({options})\ndef pipeline():\n    {pipeline.chain()}\n"
    )
    return project / "pipeline.py"


def provide(client: Client, variant: Variant, folder: Path) -> None:
    client.secrets.put("token", "a-secret-for-the-benchmark")
    if "shop" in variant.task_options:
        client.datasets.put("shop", folder / "shop")


def run_after_edit(pipeline: Pipeline, variant: Variant, folder: Path) -> Measured:
    file = write_project(pipeline, variant, folder, shares=True)
    with running(folder=folder) as node:
        provide(node.client, variant, folder)
        command = [sys.executable, "-m", "grampus.cli.main", "run", "start", file.name, "--wait"]
        env = os.environ | {"GRAMPUS_SERVER": node.url, "GRAMPUS_TOKEN": node.token}
        start = partial(
            subprocess.run, command, cwd=file.parent, env=env, check=True, capture_output=True
        )
        start()
        file.write_text(file.read_text().replace("    return ", "    edited = True\n    return "))
        time.sleep(SETTLE_S)
        cpu, began = tree_seconds(node.process.pid) + children_seconds(), time.perf_counter()
        start()
        elapsed = time.perf_counter() - began
        time.sleep(SETTLE_S)
        cpu = tree_seconds(node.process.pid) + children_seconds() - cpu
        newest = next(iter(node.client.runs()))
        return Measured(node.client.result(newest.id, "report"), elapsed, cpu)


def run_grampus(pipeline: Pipeline, variant: Variant, folder: Path, *, shares: bool) -> Measured:
    file = write_project(pipeline, variant, folder, shares=shares)
    with running(folder=folder) as node:
        client, pid = node.client, node.process.pid
        provide(client, variant, folder)
        client.apply(file)
        time.sleep(SETTLE_S)
        stored, cpu, began = size_of(node.data / "blobs"), tree_seconds(pid), time.perf_counter()
        run = client.start("pipeline", wait=True)
        elapsed = time.perf_counter() - began
        time.sleep(SETTLE_S)
        cpu, stored = tree_seconds(pid) - cpu, size_of(node.data / "blobs") - stored
        if run.state != "SUCCEEDED":
            raise SystemExit(f"the run is {run.state}: {run.reason}")
        return Measured(client.result(run, "report"), elapsed, cpu, stored)


def run_prefect(pipeline: Pipeline, variant: Variant, folder: Path, python: str) -> Measured:
    functions = pipeline.functions("@task", variant.before)
    source = _PREFECT.format(top=pipeline.top, functions=functions, chain=pipeline.chain())
    (folder / "pipeline.py").write_text(source)
    env = os.environ | PREFECT_SETTINGS | {"PREFECT_HOME": str(folder)}
    with open(folder / "log", "w") as log, subprocess.Popen(
        [python, "pipeline.py"], cwd=folder, env=env, text=True,
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log,
    ) as process:  # fmt: skip

        def read_line() -> str:
            assert process.stdout is not None
            return process.stdout.readline() or sys.exit((folder / "log").read_text()[-2000:])

        read_line()
        time.sleep(SETTLE_S)
        cpu, began = tree_seconds(process.pid), time.perf_counter()
        print(file=process.stdin, flush=True)
        answer = json.loads(read_line())
        elapsed = time.perf_counter() - began
        time.sleep(SETTLE_S)
        cpu = tree_seconds(process.pid) - cpu
        process.communicate("\n")
    return Measured(answer, elapsed, cpu, size_of(folder / "storage"))


def measure(
    column: str, pipeline: Pipeline, variant: Variant, options: argparse.Namespace
) -> Measured:
    with tempfile.TemporaryDirectory(prefix="grampus-bench-") as temporary:
        folder = Path(tempfile.mkdtemp(prefix=f"{column}-", dir=options.keep or temporary))
        dataset = folder / ("data" if column in ("script", "prefect") else "shop")
        dataset.mkdir()
        (dataset / "log").write_text("created")
        if column == "script":
            return run_script(pipeline, variant, folder)
        if column == "edit":
            return run_after_edit(pipeline, variant, folder)
        if column == "prefect":
            return run_prefect(pipeline, variant, folder, options.prefect_python)
        return run_grampus(pipeline, variant, folder, shares=column == "shared")


def describe(seconds: list[float], script: list[float]) -> str:
    ratios = sorted(ours / plain for ours, plain in zip(seconds, script, strict=True))
    return f"{median(seconds):6.2f} s {median(ratios):5.2f} [{ratios[0]:.1f} to {ratios[-1]:.1f}]"


def compare(row: str, pipeline: Pipeline, variant: Variant, options: argparse.Namespace) -> None:
    # This run also compiles the libraries, and brings them into the page cache.
    expected = measure("script", pipeline, variant, options).answer
    results: dict[str, list[Measured]] = {column: [] for column in ("script", *options.columns)}
    if variant != Variant() or not options.prefect_python:  # Variants are options of Grampus.
        results.pop("prefect", None)
    elif "prefect" in results:
        subprocess.run([options.prefect_python, "-c", pipeline.top], check=True)
    for _ in range(options.rounds):
        for column, rounds in results.items():
            rounds.append(measure(column, pipeline, variant, options))
            if rounds[-1].answer != expected:
                raise SystemExit(f"{row}: {column} gives {rounds[-1].answer}, not {expected}")
    script = results["script"]
    for column, rounds in results.items():
        elapsed = describe([each.elapsed for each in rounds], [each.elapsed for each in script])
        cpu = describe([each.cpu for each in rounds], [each.cpu for each in script])
        stored = median(each.stored for each in rounds) / 1e6
        print(f"{row:19}{column:9}{elapsed:32}{cpu:32}{stored:7.1f} MB", flush=True)


def main(arguments: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--rows", nargs="+", default=ROWS,
        help="plain, short, pandas, dlt, langchain or frame;"
        " add +secret, +limit, +dataset or +reader",
    )  # fmt: skip
    parser.add_argument(
        "--columns", nargs="+", default=COLUMNS, choices=(*COLUMNS, "edit"),
        help="`shared` has `reuse: run`, and `separate` doesn't",
    )  # fmt: skip
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--mb", type=int, default=200, help="the size of the frame")
    parser.add_argument("--prefect-python", metavar="PYTHON", help="needed to measure Prefect")
    parser.add_argument("--keep", metavar="FOLDER", help="keep the projects and nodes there")
    options = parser.parse_args(arguments)
    os.environ.update(NO_TELEMETRY | COMPILED)
    pipelines = {"plain": PLAIN, "pandas": PANDAS, "dlt": DLT, "langchain": LANGCHAIN}
    pipelines |= {"short": SHORT, "frame": large_frame(options.mb)}
    print(f"{'':30}{'elapsed, and its ratio':32}{'CPU time, and its ratio':32}  stored")
    for row in options.rows:
        name, _, variant = row.partition("+")
        if name not in pipelines or variant not in VARIANTS:
            parser.error(f"there is no row {row}; see --help")
        compare(row, pipelines[name], VARIANTS[variant], options)


if __name__ == "__main__":
    main(sys.argv[1:])
