"""Runs the pipeline of `benchmarks.nightly` in Dagster, Metaflow and Prefect, with their defaults.

Dagster and Metaflow give each step a process, and Prefect runs all steps in one. A Grampus node is
already running when its clock starts. So for Dagster and Prefect, the clock starts after the
launcher's imports, and after Prefect's server is up. Metaflow's time is that of its `run` command.
"""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Mapping
from itertools import pairwise
from pathlib import Path

PEERS = ("Dagster", "Metaflow", "Prefect")
PREFECT_SETTINGS = {
    "PREFECT_SERVER_ANALYTICS_ENABLED": "false",
    "PREFECT_SERVER_EPHEMERAL_STARTUP_TIMEOUT_SECONDS": "120",
    "DO_NOT_TRACK": "1",
    "PREFECT_CLOUD_ENABLE_ORCHESTRATION_TELEMETRY": "false",
}
_DAGSTER = """
import json, time
import pandas as pd
from dagster import DagsterInstance, execute_job, job, op as task, reconstructable
{functions}
@job
def nightly():
    {chain}
if __name__ == "__main__":
    instance = DagsterInstance.get()
    began = time.perf_counter()
    with execute_job(reconstructable(nightly), instance) as run:
        took = time.perf_counter() - began
        print("RESULT", json.dumps([run.output_for_node("report"), took]))
"""
_PREFECT = """
import json, time
from prefect import flow, task
flow(lambda: None, name="start-the-server")()
began = time.perf_counter()
import pandas as pd
{functions}
@flow(persist_result=True)
def nightly():
    return {chain}
print("RESULT", json.dumps([nightly(), time.perf_counter() - began]))
"""
_METAFLOW = """
import json
import pandas as pd
from metaflow import FlowSpec, step
class Nightly(FlowSpec):
{methods}
        print("RESULT", json.dumps([self.df, None]))
if __name__ == "__main__":
    Nightly()
"""


def source(peer: str, steps: Mapping[str, str]) -> str:
    if peer == "Metaflow":
        names, lines = ["start", *list(steps)[1:-1], "end", ""], []
        for (name, following), expression in zip(pairwise(names), steps.values(), strict=True):
            lines += ["@step", f"def {name}(self):", "    df = getattr(self, 'df', None)"]
            lines.append(f"    self.df = {expression}")
            if following:
                lines.append(f"    self.next(self.{following})")
        return _METAFLOW.format(methods="\n".join(f"    {line}" for line in lines))
    functions, chain = "", ""
    for name, expression in steps.items():
        functions += f"@task\ndef {name}({'df' if chain else ''}):\n    return {expression}\n"
        chain = f"{name}({chain})"
    return (_DAGSTER if peer == "Dagster" else _PREFECT).format(functions=functions, chain=chain)


def measure(python: str, peer: str, steps: Mapping[str, str]) -> tuple[float, float]:
    """Returns the pipeline's result, and the seconds that it took."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "pipeline.py").write_text(source(peer, steps))
        Path(folder, "dagster.yaml").write_text("telemetry: {enabled: false}\n")
        env = os.environ | {
            "DAGSTER_HOME": folder,
            "PREFECT_HOME": folder,
            **PREFECT_SETTINGS,
            "METAFLOW_USER": "benchmark",
            "PYTHONDONTWRITEBYTECODE": "",
        }
        began = time.perf_counter()
        done = subprocess.run(
            [python, "pipeline.py", "--no-pylint", "run"], cwd=folder, env=env, text=True,
            capture_output=True, timeout=600, check=False,
        )  # fmt: skip
        whole = time.perf_counter() - began
    if done.returncode:
        raise SystemExit(f"{peer}: {done.stderr[-2000:]}")
    result, took = json.loads(done.stdout.partition("RESULT ")[2].splitlines()[0])
    return result, took or whole
