"""Measures `grampus deploy` for projects of 200 and 2,000 workflows, as a user runs it.

Half of the workflows are Python files, and half are YAML. Each folder has 20 of them with a
`utils.py`, and all use a shared package of ten modules. The goals for an unchanged deployment: at
most 5 s for 200 workflows, and at most twelve times as long for ten times as many. Its
peer is the same deployment on a machine that remembers no imports.

    python -m benchmarks deploy
    python -m benchmarks.deploy 200
"""

from __future__ import annotations

import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks.node import Running, cpu_seconds, running
from grampus.sdk.loading.project.import_cache import SETTLE_NS

SIZES = (200, 2_000)
ROUNDS = 3
PYTHON = """\
from grampus import shell, task, workflow

import utils
from shared.part_{part} import scale


@task(retry=2)
def extract(day: str) -> int:
    return utils.clean(len(day))


@task
def load(rows: int) -> int:
    return scale(rows)


@workflow(schedule="0 6 1 1 *")
def flow_{n}(day: str = "today"):
    load(extract(day))
    shell("echo done", name="report")
"""
YAML = """\
workflow: flow_{n}
schedule: {{cron: "0 6 1 1 *"}}
tasks:
  extract: {{shell: "echo {n}"}}
  load: {{python: {{call: "shared.part_{part}:scale", args: {{rows: 1}}}}, after: extract}}
  report: {{shell: "echo done", after: load}}
"""


def write_project(root: Path, size: int) -> None:
    files = {
        "grampus.yaml": "project: bench\nformat: 3\nworkflows: [workflows]\n",
        "shared/__init__.py": "",
    }
    more = "".join(f"\n\ndef other_{n}(rows):\n    return rows + {n}\n" for n in range(20))
    for part in range(10):
        files[f"shared/part_{part}.py"] = f"def scale(rows):\n    return rows * {part}\n{more}"
    for n in range(size):
        folder, (suffix, text) = (
            f"workflows/team_{n // 20}",
            (("py", PYTHON), ("yaml", YAML))[n % 2],
        )
        files[f"{folder}/utils.py"] = f"def clean(rows):\n    return rows + {n // 20}\n"
        files[f"{folder}/flow_{n}.{suffix}"] = text.format(n=n, part=n % 10)
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    git = ["git", "-c", "user.name=bench", "-c", "user.email=bench@example.org"]
    for arguments in (["init", "-q"], ["add", "."], ["commit", "-qm", "Add workflows"]):
        subprocess.run([*git, *arguments], cwd=root, check=True)


def deploy(node: Running, root: Path, state: Path, expected: str) -> tuple[float, float, float]:
    """Returns the seconds that the command takes, and the CPU time of the command and the node."""
    env = {**os.environ, "GRAMPUS_SERVER": node.url, "GRAMPUS_TOKEN": node.token}
    env["GRAMPUS_STATE"] = str(state)
    command = [sys.executable, "-m", "grampus.cli.main", "deploy", "--prune", str(root)]
    before, server = resource.getrusage(resource.RUSAGE_CHILDREN), cpu_seconds([node.process.pid])
    began = time.perf_counter()
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    took, after = time.perf_counter() - began, resource.getrusage(resource.RUSAGE_CHILDREN)
    if expected not in done.stdout:
        raise SystemExit(f"expected {expected!r}:\n{done.stdout[-500:]}{done.stderr[-2000:]}")
    client = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return took, client, cpu_seconds([node.process.pid]) - server


def main(arguments: Sequence[str] = ()) -> None:
    print(f"{'workflows':>9}  {'deployment':12}{'seconds':>8}{'CPU: command':>14}{'node':>7}")
    unchanged = []
    for size in [int(each) for each in arguments] or SIZES:
        with tempfile.TemporaryDirectory(prefix="grampus-project-") as folder, running() as node:
            root, state = Path(folder, "project"), Path(folder, "state")
            write_project(root, size)
            time.sleep(SETTLE_NS / 1e9)
            times = {"first": deploy(node, root, state, f": {size} new")}
            fresh = (
                deploy(node, root, state / str(n), f": {size} unchanged") for n in range(ROUNDS)
            )
            times["no cache"] = sorted(fresh)[ROUNDS // 2]
            same = (deploy(node, root, state, f": {size} unchanged") for _ in range(ROUNDS))
            times["unchanged"] = sorted(same)[ROUNDS // 2]
            with (root / "workflows/team_0/flow_0.py").open("a") as file:
                file.write("# changed\n")
            times["one changed"] = deploy(node, root, state, "with changed files")
        for name, (took, client, server) in times.items():
            print(f"{size:9}  {name:12}{took:8.2f}{client:14.2f}{server:7.2f}", flush=True)
        unchanged.append(times["unchanged"][0])
    if len(unchanged) > 1:
        print(
            f"the largest unchanged project takes {unchanged[-1] / unchanged[0]:.1f} times as long"
        )


if __name__ == "__main__":
    main(sys.argv[1:])
