"""Calls the API's operations against a ledger at the limits, and prints what each request costs.

    python -m tests.integration.limits.measure FOLDER [OPERATION ...]

FOLDER keeps the full ledger for the next time, and gets the results as `report.json`.
"""

import asyncio
import inspect
import json
import shutil
import sys
import tempfile
import traceback
from pathlib import Path

from grampus.ledger.runs.commands import BeginLeadership, OpenWorkerSession2
from grampus.ledger.runs.queries import reader_pool
from grampus.ledger.runs.queries.work_process import processes
from grampus.system import garbage_collector
from tests.integration.api_node import a_node
from tests.integration.limits import admin_cases, budgets, data_cases, run_cases, workflow_cases
from tests.integration.limits.client import Client
from tests.integration.limits.full_ledger import fill
from tests.integration.limits.meter import Meter
from tests.integration.limits.stand_ins import with_stand_ins

#: Each works alone, and also after those before it.
CASES = (*run_cases.CASES, *data_cases.CASES, *admin_cases.CASES, *workflow_cases.CASES)


async def build(folder):
    async with a_node(folder, adjust=with_stand_ins) as node:
        await fill(Client(node))


async def measure(folder, selected):
    meter, called, over, broken = Meter(), set(), set(), []

    def report(measured):
        if not measured.is_refused:
            called.add(measured.operation)
        exceeded = budgets.exceeded(measured)
        if budgets.exceeded(measured, budgets.TOLERANCE):
            over.add(measured.operation)
        costs = "".join(f"{each:8.0f}" for each in vars(measured.cost).values())
        costs += f"{1000 * meter.work_since_last_time(node.reads.work):8.0f}"
        verdict = f"  OVER: {', '.join(exceeded)}" if exceeded else ""
        print(f"{costs}  {measured.operation} {measured.address[:60]}{verdict}", flush=True)

    async with a_node(folder, adjust=with_stand_ins) as node:
        api = Client(node, meter, selected, report)
        keys = asyncio.create_task(api.backend.keys.run())
        node.epoch, node.session = await node.proposer.propose(
            BeginLeadership(1, "n1", 2),
            OpenWorkerSession2(1, "w2", "i2", "m2", "b2", True, "default", 8, endpoints=8),
        )
        assert isinstance(node.epoch, int), node.epoch
        await node.app.state.shared.access.table()
        garbage_collector.end_start()
        print("    loop threads   apply      gc   child")
        for case in CASES:
            if not selected or any(f'"{name}"' in inspect.getsource(case) for name in selected):
                try:
                    await case(api)
                except Exception:
                    broken.append(traceback.format_exc())
                    print(broken[-1])
        keys.cancel()
    missing = set(selected or api.routes) - called
    return {"missing": sorted(missing), "over": sorted(over), "broken": broken}


def main(folder, selected):
    # A busy machine must not reach a deadline.
    processes.TIMEOUT_S = reader_pool.QUERY_TIMEOUT = 3600
    folder.mkdir(exist_ok=True)
    if not (full := folder / "full").exists():
        asyncio.run(build(new := Path(tempfile.mkdtemp(dir=folder))))
        new.rename(full)
    with tempfile.TemporaryDirectory(dir=folder) as copy:
        shutil.copytree(full, copy, dirs_exist_ok=True)
        report = asyncio.run(measure(Path(copy), selected))
    (folder / "report.json").write_text(json.dumps(report))


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:])
