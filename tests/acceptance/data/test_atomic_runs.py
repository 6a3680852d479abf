"""Write, audit, publish and undo, as a user does it on a real node."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.acceptance.cli.test_import_dbt import DBT, tables
from tests.acceptance.data.test_datasets import deploy
from tests.support.processes.node import Ground

GUIDE = Path(__file__).parents[3] / "docs" / "data" / "quality-checks.md"
DATES = "2021-03-01", "2021-03-02", "2021-03-03"
RANGE = "--from", DATES[0], "--to", DATES[-1]
DBT_FILES = {
    "dbt_project.yml": "name: shop\nprofile: shop\nflags: {send_anonymous_usage_stats: false}",
    "profiles.yml": "shop: {target: t, outputs: {t: {type: duckdb, path: data/shop.duckdb}}}",
    # It only appends, so a repeated date would show.
    "models/orders.sql": "{{ config(materialized='incremental') }}"
    " select * from read_csv('SOURCE/{{ env_var(\"RUN_DATE\") }}.csv', header = true)",
    "models/total.sql": "{{ config(materialized='table') }}"
    " select sum(amount) as sum from {{ ref('orders') }}",
    "tests/positive.sql": "select * from {{ ref('orders') }} where amount < 0",
    "models/schema.yml": "models: [{name: orders, columns: [{name: id, data_tests: [unique]}]}]",
}


def said(ground, *arguments, code=0):
    done = ground.cli(*map(str, arguments), timeout=600)
    assert done.returncode == code, done.stderr
    return " ".join((done.stdout + done.stderr).split())


def backfill(ground, client, workflow):
    """Returns the one run that fails."""
    said(ground, "backfill", "start", workflow, *RANGE, "--max-parallel", 3, "--wait", code=1)
    (failed,) = (run.id for run in client.runs(workflow=workflow) if run.state != "SUCCEEDED")
    return failed


def test_a_check_is_overruled_and_then_undone(tmp_path):
    ground, copy = Ground(tmp_path), tmp_path / "copy"
    tasks = {
        "load": {"shell": "echo {{ tick.date }} >> data/rows", "writes": {"shop": "data"}},
        "check": {"shell": f"! grep {DATES[2]} data/rows", "reads": {"shop": "data"}},
    }
    with ground.up(), ground.client() as client:

        def rows(**options):
            client.datasets.get("shop", copy, replace=True, **options)
            return tuple((copy / "rows").read_text().split())

        deploy(ground, client, "nightly", tasks, atomic=True, schedule="0 0 1-3 3 *")
        failed = backfill(ground, client, "nightly")
        assert (rows(), rows(run=failed)) == (DATES[:2], DATES)
        assert f"grampus dataset get shop --run {failed}" in said(ground, "run", "show", failed)
        plan = said(ground, "backfill", "start", "nightly", *RANGE, "--from-failure", "--dry-run")
        assert "adds its rows again" not in plan
        said(ground, "run", "set", failed, "check", "succeeded")
        assert "from the run's drafts" in said(ground, "run", "retry", failed, "--wait")
        assert rows() == DATES

        assert f"{DATES[1]} 00:00 1" in said(ground, "dataset", "show", "shop")
        undone = f"nightly {DATES[1]} 00:00 nightly {DATES[2]} 00:00"
        assert undone in said(ground, "dataset", "put", "shop", "shop@1")
        assert "were undone" in said(ground, "backfill", "start", "nightly", *RANGE)
        repair = "backfill", "start", "nightly", "--only", "outdated", "--to", DATES[1], "--wait"
        assert "what it wrote to dataset shop was undone" in said(ground, *repair)
        assert rows() == DATES[:2]

        (copy / "rows").rename(copy / "moved")
        (copy / "new").touch()
        counts = "2 files added, 0 changed, 1 removed"
        assert counts in said(ground, "dataset", "put", "shop", copy)


@pytest.mark.peers
@pytest.mark.timeout(1200)
@pytest.mark.skipif(not DBT, reason="needs dbt-duckdb: put `dbt` on PATH, or its path in DBT")
def test_dbt_gives_the_rows_of_a_plain_run_through_a_backfill_and_a_late_repair(tmp_path):
    ground, project = Ground(tmp_path), tmp_path / "shop"
    flow = re.search(r"# marts.yaml\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1]
    flow = re.sub(r"requires: .*\n", "", flow).replace("shell: dbt", f"shell: {DBT}")
    for name, text in (DBT_FILES | {"marts.yaml": flow.replace("* * *", "1-3 3 *")}).items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text.replace("SOURCE", str(tmp_path)) + "\n")
    for date, rows in zip(DATES, ["1,10", "2,20\n2,99", "3,30"], strict=True):
        (tmp_path / f"{date}.csv").write_text(f"id,amount\n{rows}\n")

    with ground.up(), ground.client() as client:

        def stored(**options):
            client.datasets.get("shop", tmp_path / "copy", replace=True, **options)
            return tables(tmp_path / "copy" / "shop.duckdb")

        client.apply(project / "marts.yaml")
        failed = backfill(ground, client, "marts")
        assert stored()["orders BASE TABLE"] == [[1, 10], [3, 30]]
        assert [2, 99] in stored(run=failed)["orders BASE TABLE"]
        (tmp_path / f"{DATES[1]}.csv").write_text("id,amount\n2,20\n")
        assert "repeats the writers" in said(ground, "run", "retry", failed, "--wait")
        repaired, (warning,) = stored(), client.run(failed).warnings
        assert warning.text.endswith(f"grampus dataset get shop --run {failed}@1")
        assert [2, 99] in stored(run=f"{failed}@1")["orders BASE TABLE"]

    (project / "data").mkdir()
    for date in DATES:
        subprocess.run([DBT, "build"], cwd=project, env=os.environ | {"RUN_DATE": date}, check=True)
    assert repaired == tables(project / "data" / "shop.duckdb")
