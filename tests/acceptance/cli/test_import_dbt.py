"""An imported dbt project runs the same nodes, and builds the same tables, as `dbt build`."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.processes.node import Ground

DBT = os.environ.get("DBT") or shutil.which("dbt")
pytestmark = [
    pytest.mark.peers,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not DBT, reason="needs dbt-duckdb: put `dbt` on PATH, or its path in DBT"),
]

FILES = {
    "dbt_project.yml": "name: shop\nprofile: shop\nflags: {send_anonymous_usage_stats: false}",
    "profiles.yml": "shop: {target: t, outputs: {t:"
    " {type: duckdb, path: \"{{ env_var('DB') }}\"}}}",
    "packages.yml": "packages: [{local: vendor/money}]",
    "vendor/money/dbt_project.yml": "name: money",
    "vendor/money/macros/cents.sql": "{% macro cents(x) %}{{ x }} * 100{% endmacro %}",
    "vendor/money/models/rates.sql": "select 2 as rate",
    "seeds/raw.csv": "id,amount\n1,10\n2,20",
    "models/paid.sql": "{{ config(materialized='ephemeral') }} select * from {{ ref('raw') }}",
    "models/orders.sql": "select id, {{ money.cents('amount') }} as cents from {{ ref('paid') }}",
    # The plain name `orders` would select this folder, too.
    "models/orders/total.sql": "{{ config(materialized='table') }} select sum(cents * rate) as sum"
    " from {{ ref('orders') }}, {{ ref('rates') }}",
    "models/old.sql": "{{ config(enabled=false) }} select broken",
    "tests/few.sql": "select 1 from {{ ref('orders') }}, {{ ref('rates') }} where id * rate > 9",
    "snapshots/history.sql": "{% snapshot history %}{{ config(unique_key='id', strategy='check',"
    " check_cols='all') }} select * from {{ ref('orders') }}{% endsnapshot %}",
    "models/schema.yml": """
models: [{name: orders, columns: [{name: id, data_tests: [unique]}]}]
sources:
  - name: system
    database: system
    schema: information_schema
    tables: [{name: schemata, columns: [{name: schema_name, data_tests: [not_null]}]}]
unit_tests:
  - name: converts
    model: orders
    given: [{input: "ref('paid')", format: sql, rows: "select 1 as id, 3 as amount"}]
    expect: {rows: [{id: 1, cents: 300}]}
""",
}
DUMP = """
import duckdb, json, sys
db = duckdb.connect(sys.argv[1], read_only=True)
tables = db.sql("select table_name, table_type from information_schema.tables").fetchall()
select = "select columns(lambda c: c not like 'dbt_%') from {} order by all"
print(json.dumps({f"{n} {kind}": db.sql(select.format(n)).fetchall() for n, kind in tables}))
"""


def tables(database):
    python = Path(DBT).with_name("python")
    return json.loads(subprocess.check_output([python, "-c", DUMP, database]))


def finished_nodes(logs):
    events = [json.loads(line) for line in (logs / "dbt.log").read_text().splitlines()]
    ends = [each["data"]["node_info"] for each in events if each["info"]["name"] == "NodeFinished"]
    return sorted(node["unique_id"] for node in ends if node["materialized"] != "ephemeral")


def test_the_tasks_do_what_dbt_build_does(tmp_path):
    ground, project = Ground(tmp_path), tmp_path / "shop"
    for name, text in FILES.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text + "\n")

    def variables(name):
        return {
            "PATH": f"{Path(DBT).parent}:{os.environ['PATH']}",
            "DB": str(tmp_path / f"{name}.duckdb"),
            "DBT_LOG_PATH": str(tmp_path / name),
            "DBT_LOG_FORMAT_FILE": "json",
        }

    for command in ("deps", "build"):
        subprocess.run([DBT, command], cwd=project, env=os.environ | variables("whole"), check=True)
    base = tmp_path / "settings.yaml"
    base.write_text(f"requires: []\ndefaults:\n  env: {json.dumps(variables('split'))}\n")
    done = ground.cli("import", "dbt", str(project), "--to", str(tmp_path), "--with", str(base))
    assert done.returncode == 0, done.stderr

    with ground.up(), ground.client() as client:
        client.pools.set("dbt_shop", 1)
        client.apply(tmp_path / "shop.yaml")
        run = client.wait(client.start("shop"), 800)
        assert run.state == "SUCCEEDED", ground.cli("run", "logs", run.id).stdout
        assert tables(tmp_path / "split.duckdb") == tables(tmp_path / "whole.duckdb")
        assert finished_nodes(tmp_path / "split") == finished_nodes(tmp_path / "whole")
        assert len(finished_nodes(tmp_path / "whole")) == 9

        (project / "models" / "new.sql").write_text("select 1")
        client.apply(tmp_path / "shop.yaml")
        run = client.wait(client.start("shop"), 200)
        assert "grampus import dbt --force" in client.task(run, "check_graph").reason
