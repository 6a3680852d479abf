"""Runs all benchmarks, or the named ones: `python -m benchmarks [NAME ...]`.

Long benchmarks have fewer rounds when all are run, which the output shows. When they are named,
they run completely. `--peers dask,...` measures other systems instead.
"""

from __future__ import annotations

import argparse
import importlib
import sys
import time

NAMES = (
    *(
        "workflows",
        "many",
        "placement",
        "booking",
        "turns",
        "alerts",
        "overload",
        "big_ledger",
        "nightly",
        "warm",
        "reuse",
        "batch",
        "cost",
        "spawn",
        "rpc",
        "log",
        "kv",
    ),
    "kv_api",
    "kv_tls",
    "stuck_watchers",
    "cluster",
    "workers",
    "logs",
    "flows",
    "dynamic",
    "suspended",
    "repairs",
    "damage",
    "successor",
    "rerun_plans",
    "outdated_dates",
    "corrected_day",
    "period_waits",
    *("checksum", "commands", "console", "gateway", "serving", "burst", "pipeline", "workbench"),
    "workflow_page",
    "dataset_pages",
    "visitors",
    "working_copy",
    "scoring",
    "recording",
    "gangs",
    "access",
    "deploy",
    "large_project",
    "submit",
    "images",
    "metrics",
    "experiments",
    "experiment_pages",
    "datasets",
    "partition_rows",
    "large_datasets",
    "dataset_readers",
    "sweep",
)
BRIEF = {
    "sweep": ["--rounds", "1", "--scale", "0.1"],
    "successor": ["--files", "2000", "--mb", "200"],
    "damage": ["--mb", "10"],
    "outdated_dates": ["--dates", "50", "--workflows", "20"],
    "corrected_day": ["--days", "31", "--corrected", "15"],
    "rerun_plans": ["--rounds", "1"],
    "repairs": ["--runs", "5"],
    "datasets": ["--mib", "128", "--commits", "50"],
    "dataset_readers": ["--mb", "50", "--rounds", "1"],
    "large_datasets": ["--rows", "100000", "--dates", "50"],
    "burst": ["--requests", "8", "--seconds", "0.2"],
    "suspended": ["--runs", "50", "--calls", "50"],
    "dynamic": ["--rounds", "1", "--replayed", "500"],
    "deploy": ["200"],
    "nightly": ["1"],
    "workers": ["--workers", "200"],
    "booking": ["--rounds", "2", "--days", "3"],
    "gangs": ["--rounds", "1"],
    "scoring": ["--rounds", "1"],
    "flows": ["--rounds", "2", "--elements", "5000"],
    "reuse": ["--rounds", "1", "--elements", "2000", "--dask", "none"],
    "kv": ["--rounds", "1", "--seconds", "1"],
    "kv_api": ["--rounds", "1"],
    "kv_tls": ["--rounds", "1"],
    "cluster": ["--rounds", "2", "--failovers", "3", "--starts", "2"],
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks")
    parser.add_argument("names", nargs="*", help=f"of {', '.join(NAMES)}; all when none is named")
    parser.add_argument("--peers", help="measure these instead: celery,dask,hyperqueue,luigi")
    parser.add_argument("--workers", help="number of workers of the benchmark `workers`")
    options = parser.parse_args()
    del sys.argv[1:]  # Each benchmark has a parser of its own.
    if options.peers:
        importlib.import_module("benchmarks.peers").main(options.peers.split(","))
        return
    names = options.names or NAMES
    unknown = [name for name in names if name not in NAMES]
    if unknown:
        raise SystemExit(f"no benchmark {', '.join(unknown)}; there are {', '.join(NAMES)}")
    for name in names:
        brief = () if options.names else BRIEF.get(name, ())
        if name == "workers" and options.workers:
            brief = ["--workers", options.workers]
        print(f"\n== {' '.join((name, *brief))}", flush=True)
        began = time.monotonic()
        module = importlib.import_module(f"benchmarks.{name}")
        module.main(list(brief)) if brief else module.main()
        print(f"({time.monotonic() - began:.0f} s)", flush=True)


if __name__ == "__main__":
    main()
