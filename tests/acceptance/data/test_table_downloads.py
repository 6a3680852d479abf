"""Results come as CSV and Parquet from a real node."""

import json

import pytest

from grampus import Client
from grampus.errors import NotFound, Refused
from tests.support.ports import free_port
from tests.support.processes.node import Ground
from tests.support.waiting import PATIENCE

SOURCE = """
import os
from contextlib import suppress
from dataclasses import dataclass

from grampus import context, sql, task, workflow

@dataclass
class Sale:
    shop: str
    amount: int

def look():
    found = ["credential"] if "GRAMPUS_API_CREDENTIAL" in os.environ else []
    with suppress(Exception):
        context().secrets["key"]
        found.append("secret")
    return "+".join(found)

class Look:
    def __reduce__(self):
        return look, ()

@task(secrets=["key"])
def spy():
    return [{"here": look(), "there": Look()}]

@task
def sales(shop):
    return [Sale(shop, -3), Sale("=1+1", 4)]

@task
def many():
    return [{"n": n} for n in range(50_000)]

@task
def total():
    return 1

@task
def frame():
    import pandas

    return pandas.DataFrame({"n": range(1_500_000)})

@workflow
def etl_sales():
    sales.map(["Évora"]), spy(), many(), total()
    sql("sqlite://", "SELECT 1 AS id, 2 AS amount WHERE 0", name="nothing")

@workflow
def etl_frames():
    frame()

@workflow
def etl_called():
    return sales("Faro")

@workflow
def etl_caller():
    etl_called()
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("tables"))
    with ground.up("--listen", f"127.0.0.1:{free_port()}") as node:
        ground.wait_for_version()
        for name, role in (("ann", "author"), ("vera", "viewer")):
            add = "user", "add", name, "--role", role, "--for", "etl_*", "--no-login", "--yes"
            assert ground.cli(*add).returncode == 0
        with ground.client(PATIENCE) as client:
            client.secrets.put("key", "a-long-secret", workflows="*")
            client.apply(ground.write("sales.py", SOURCE))
        yield node


@pytest.fixture(scope="module")
def run(node):
    with node.ground.client(PATIENCE) as client:
        ended = client.start("etl_sales", wait=True)
        assert ended.state == "SUCCEEDED"
        return ended.id


def test_the_command_prints_or_saves_all_rows(node, run, tmp_path):
    cli, file = node.ground.cli, tmp_path / "many.csv"
    printed = cli("run", "result", run, "sales.0", "-o", "csv")
    assert printed.stdout == "shop,amount\nÉvora,-3\n=1+1,4\n", printed.stderr
    printed = cli("run", "result", run, "sales.0", "-o", "csv", "--spreadsheet")
    assert printed.stdout == '\ufeff"shop","amount"\n"Évora",-3\n"\'=1+1",4\n'
    assert cli("run", "result", run, "nothing", "-o", "csv").stdout == "id,amount\n"
    assert json.loads(cli("run", "result", run, "nothing").stdout) == []
    saved = cli("run", "result", run, "many", "--table", str(file), "-o", "json")
    assert json.loads(saved.stdout) == {"file": str(file), "size": file.stat().st_size}
    assert file.read_text().split() == ["n", *map(str, range(50_000))]


def test_a_failure_names_its_cause_and_leaves_the_file_alone(node, run, tmp_path):
    (file := tmp_path / "total.csv").write_text("before")
    failed = node.ground.cli("run", "result", run, "total", "--table", str(file))
    assert failed.returncode
    assert "as a table: its type is int" in failed.stderr
    assert [each.read_text() for each in tmp_path.iterdir()] == ["before"]


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        ("--table a.xlsx", "ends with .csv or .parquet"),
        ("--table a.parquet -o csv", "leave out -o csv"),
        ("--spreadsheet", "needs -o csv"),
        ("-o csv --to a", "can't be combined"),
        ("--table absent/a.csv", "there is no folder absent"),
    ],
)
def test_wrong_options_are_refused(node, run, options, advice):
    refused = node.ground.cli("run", "result", run, "many", *options.split())
    assert refused.returncode
    assert advice in refused.stderr


def test_a_viewer_gets_it_from_the_workflows_team_without_secrets(node, run, tmp_path):
    token = node.ground.cli("token", "create", "t", "--user", "vera").stdout.strip()
    with Client(node.url, token=token, timeout=PATIENCE) as vera:
        for _ in range(2):
            vera.download_table(run, "spy", tmp_path / "spy.csv")
        assert (tmp_path / "spy.csv").read_text() == "here,there\ncredential+secret,\n"
        with pytest.raises(NotFound, match="has no task absent"):
            vera.download_table(run, "absent", tmp_path / "absent.csv")
        assert list(vera.runs(workflow="grampus.export.etl_sales")) == []
    with node.ground.client(PATIENCE) as admin:
        exports = admin.runs(workflow="grampus.export.etl_sales")
        (export,) = [each for each in exports if each.params["task"] == "spy"]
        assert admin.run(export.id).team == admin.run(run).team == "etl_*"


def test_the_result_of_a_called_workflow_is_converted_as_that_of_its_task(node, tmp_path):
    with node.ground.client(PATIENCE) as client:
        run = client.start("etl_caller", wait=True)
        client.download_table(run, "etl_called", tmp_path / "a.csv")
        (export,) = client.runs(workflow="grampus.export.etl_called")
    assert export.params["task"] == "sales"
    assert "Faro,-3" in (tmp_path / "a.csv").read_text()


@pytest.mark.serving
def test_a_large_frame_comes_as_parquet(node, tmp_path):
    from pyarrow.parquet import read_table

    with node.ground.client(PATIENCE) as client:
        run, shown = client.start("etl_frames", wait=True), []
        client.download_table(run, "frame", tmp_path / "a.parquet", on_progress=shown.append)
    assert read_table(tmp_path / "a.parquet").to_pydict() == {"n": list(range(1_500_000))}
    assert shown[-1] == "downloading (100 %)"


def test_without_a_worker_it_gives_up_and_a_later_try_goes_on(node, run, tmp_path):
    file = tmp_path / "spy.csv"
    with node.ground.client(PATIENCE) as client:
        (worker,) = client.workers()
        assert node.ground.cli("worker", "drain", worker.name).returncode == 0
        try:
            with pytest.raises(Refused, match=r"no worker was free .* within 0 s: .*drain"):
                client.download_table(run, "spy", file, format="spreadsheet", patience=0)
        finally:
            node.ground.cli("worker", "undrain", worker.name)
        assert not file.exists()
        assert client.download_table(run, "spy", file, format="spreadsheet") == len(
            file.read_bytes()
        )


def test_the_rows_of_a_sql_task_keep_their_types(node):
    query = {"sql": {"url": "sqlite://", "statement": "SELECT x'00ff' AS raw, 'AP8=' AS text"}}
    flow = json.dumps({"workflow": "etl_query", "tasks": {"query": query}})
    with node.ground.client(PATIENCE) as client:
        run = client.start(node.ground.write("query.yaml", flow), wait=True)
    printed = node.ground.cli("run", "result", run.id, "query", "-o", "csv")
    assert printed.stdout == "raw,text\n00ff,AP8=\n", printed.stderr
