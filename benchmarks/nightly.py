"""Measures a nightly pipeline: twelve different pandas functions in a chain, with nothing warm.

Each round starts a fresh node. The time runs from the start of the published workflow until the
client knows that it has ended. The baseline is the same code as a plain script, without Grampus.

    python -m benchmarks nightly
    python -m benchmarks.nightly 1     # rounds
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median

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
CASES: dict[str, dict[str, str]] = {
    "first run": {},
    "reads the clock on import": {"top": "import time\nSTARTED = time.time()"},
    "writes into its folder": {"before": "pd.Series([1]).to_csv('scratch.csv')"},
    "imports inside each task": {"imports": "", "before": "import pandas as pd"},
}


def source(
    is_workflow: bool, imports: str = "import pandas as pd", top: str = "", before: str = "pass"
) -> str:
    lines, chain = [imports, "from grampus import task, workflow" if is_workflow else "", top], "0"
    for name, expression in STEPS.items():
        lines.append("@task" if is_workflow else "")
        lines.append(f"def {name}(df):\n    {before}\n    return {expression}\n")
        chain = f"{name}({chain})"
    lines.append(f"@workflow\ndef nightly():\n    {chain}" if is_workflow else f"print({chain})")
    return "\n".join(lines) + "\n"


def measure(client: Client, case: dict[str, str]) -> tuple[float, float]:
    """Returns the seconds of the run and of the script."""
    with tempfile.TemporaryDirectory() as folder:
        flow, script = Path(folder, "nightly.py"), Path(folder, "script.py")
        flow.write_text(source(True, **case))
        script.write_text(source(False, **case))
        client.apply(flow)
        began = time.perf_counter()
        printed = subprocess.check_output([sys.executable, script], cwd=folder)
        between = time.perf_counter()
        run = client.start("nightly", wait=True)
        took = time.perf_counter() - between
    if run.state != "SUCCEEDED" or client.result(run, "report") != json.loads(printed):
        raise SystemExit(f"the run differs from the script: {run.state} {run.reason}")
    return took, between - began


def main(arguments: Sequence[str] = ()) -> None:
    times: dict[str, list[tuple[float, float]]] = {}
    for _ in range(int(arguments[0]) if arguments else 5):
        for name, case in CASES.items():
            with running() as node, Client(node.url, token=node.token) as client:
                times.setdefault(name, []).append(measure(client, case))
                if not case:
                    edited = measure(client, {"top": "EDITED = True"})
                    times.setdefault("right after an edit", []).append(edited)
    print(f"{'':28}{'run':>8}{'script':>9}  ratio")
    for name, pairs in times.items():
        run, script = (median(column) for column in zip(*pairs, strict=True))
        ratios = sorted(ours / plain for ours, plain in pairs)
        spread = f"[{ratios[0]:.1f} to {ratios[-1]:.1f}]"
        print(f"{name:28}{run:6.2f} s{script:7.2f} s  {median(ratios):.1f} {spread}")


if __name__ == "__main__":
    main(sys.argv[1:])
