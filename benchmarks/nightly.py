"""Measures a nightly pipeline: twelve different pandas functions in a chain, with nothing warm.

Each round starts a fresh node. The time runs from the start of the published workflow until the
client knows that it has ended. The baseline is the same code as a plain script, without Grampus.

    python -m benchmarks nightly
    python -m benchmarks.nightly [ROUNDS] [--only WORD] [--peers-python PYTHON]

The peers' Python needs pandas, pyarrow, dagster, metaflow and prefect.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from importlib.metadata import version
from pathlib import Path
from statistics import median

from benchmarks import nightly_peers
from benchmarks.node import running
from grampus import Client

STEPS = {
    "extract": "pd.DataFrame({'id': range(5000), 'shop': [f's{n % 40}' for n in range(5000)]})",
    "price": "df.assign(price=df.id % 97 + 0.5)",
    "dates": "df.assign(day=pd.Timestamp('2026-01-01') + pd.to_timedelta(df.id % 90, unit='D'))",
    "dedupe": "df.drop_duplicates('id')",
    "select": "df.query('price > 3')",
    "label": "df.assign(shop=df.shop.str.upper())",
    "enrich": "df.merge(df.groupby('shop').price.mean().rename('usual').reset_index())",
    "order": "df.sort_values(['day', 'id'])",
    "smooth": "df.assign(trend=df.price.rolling(7, min_periods=1).mean())",
    "pivot": "df.pivot_table(index='day', columns='shop', values='trend').fillna(0)",
    "weekly": "df.resample('W').sum()",
    "report": "round(float(df.sum().sum()), 3)",
}
SECRET = "env={'TOKEN': '{{ secrets.token }}'}"
LIMIT = "resources={'memory': '1G'}"
DOTENV = """
from dotenv import load_dotenv
from loguru import logger
load_dotenv('settings.env')
import pandas as pd
"""
CASES: dict[str, dict[str, str]] = {
    "first run": {},
    "a secret in env": {"options": f"({SECRET})"},
    "a memory limit": {"options": f"({LIMIT})"},
    "a secret and a memory limit": {"options": f"({SECRET}, {LIMIT})"},
    "load_dotenv() and loguru": {"imports": DOTENV},
    "DuckDB and Polars": {"imports": "import duckdb\nimport polars\nimport pandas as pd"},
    "cache=True, on a miss": {"options": "(cache=True)"},
    "reads the clock on import": {"top": "import time\nSTARTED = time.time()"},
    "writes into its folder": {"before": "pd.Series([1]).to_csv('scratch.csv')"},
    "imports inside each task": {"imports": "", "before": "import pandas as pd"},
    "with requires": {"options": f"(requires=['pandas=={version('pandas')}', 'pyarrow'])"},
    "without PID namespaces": {},
}


def source(
    is_workflow: bool,
    imports: str = "import pandas as pd",
    top: str = "",
    before: str = "pass",
    options: str = "",
) -> str:
    lines, chain = [imports, "from grampus import task, workflow" if is_workflow else "", top], "0"
    for name, expression in STEPS.items():
        lines.append(f"@task{options}" if is_workflow else "")
        lines.append(f"def {name}(df):\n    {before}\n    return {expression}\n")
        chain = f"{name}({chain})"
    lines.append(
        f"@workflow(reuse=False)\ndef nightly():\n    {chain}" if is_workflow else f"print({chain})"
    )
    return "\n".join(lines) + "\n"


def build_environment(client: Client, options: str) -> None:
    """Runs another workflow with the same packages, because building them doesn't count."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "build.py")
        path.write_text(
            f"from grampus import task, workflow\n@task{options}\ndef check():\n    import pandas\n"
            "@workflow\ndef build():\n    check()\n"
        )
        client.apply(path)
        client.start("build", wait=True)


def measure(client: Client, case: dict[str, str]) -> tuple[float, float]:
    """Returns the seconds of the run and of the script."""
    client.secrets.put("token", "a-secret-for-the-benchmark")
    if "requires" in case.get("options", ""):
        build_environment(client, case["options"])
    with tempfile.TemporaryDirectory() as folder:
        flow, script = Path(folder, "nightly.py"), Path(folder, "script.py")
        flow.write_text(source(True, **case))
        script.write_text(source(False, **case))
        Path(folder, "settings.env").write_text("WAREHOUSE=prod\n")
        client.apply(flow)
        began = time.perf_counter()
        printed = subprocess.check_output([sys.executable, script], cwd=folder)
        between = time.perf_counter()
        run = client.start("nightly", wait=True)
        took = time.perf_counter() - between
    if run.state != "SUCCEEDED" or client.result(run, "report") != json.loads(printed):
        raise SystemExit(f"the run differs from the script: {run.state} {run.reason}")
    return took, between - began


def measure_peer(python: str, peer: str) -> tuple[float, float]:
    """Returns the seconds of the peer's run and of the script."""
    began = time.perf_counter()
    printed = subprocess.check_output([sys.executable, "-c", source(False)])
    script = time.perf_counter() - began
    result, took = nightly_peers.measure(python, peer, STEPS)
    if result != json.loads(printed):
        raise SystemExit(f"{peer} differs from the script: {result}")
    return took, script


def main(arguments: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.nightly")
    parser.add_argument("rounds", type=int, nargs="?", default=5)
    parser.add_argument("--only", default="", metavar="WORD")
    parser.add_argument("--peers-python", metavar="PYTHON")
    options = parser.parse_args(arguments)
    times: dict[str, list[tuple[float, float]]] = {}
    for _ in range(options.rounds):
        for name in (each for each in CASES if options.only in each):
            with running(containment="subreaper" if "namespaces" in name else "auto") as node:
                times.setdefault(name, []).append(measure(node.client, CASES[name]))
                if name == "first run":
                    edited = measure(node.client, {"top": "EDITED = True"})
                    times.setdefault("right after an edit", []).append(edited)
        for peer in nightly_peers.PEERS if options.peers_python else ():
            times.setdefault(peer, []).append(measure_peer(options.peers_python, peer))
    print(f"{'':28}{'run':>8}{'script':>9}  ratio")
    for name, pairs in times.items():
        run, script = (median(column) for column in zip(*pairs, strict=True))
        ratios = sorted(ours / plain for ours, plain in pairs)
        spread = f"[{ratios[0]:.1f} to {ratios[-1]:.1f}]"
        print(f"{name:28}{run:6.2f} s{script:7.2f} s  {median(ratios):.1f} {spread}")


if __name__ == "__main__":
    main(sys.argv[1:])
