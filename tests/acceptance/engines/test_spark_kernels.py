"""The Spark kernels with real Spark and two workers: files and tables outlast a killed Spark."""

from __future__ import annotations

import ipaddress
import uuid
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import httpx
import psutil
import pytest

from tests.support.processes.cluster import Site, site
from tests.support.processes.node import until

pytestmark = [
    pytest.mark.spark,
    pytest.mark.peers,
    pytest.mark.raft,
    pytest.mark.workbench,
    pytest.mark.timeout(900),
]

PATIENCE = 300
SERVICE = """
service: spark
python: {call: "grampus.spark:serve", args: {master: "local[1]", warehouse: %s}}
exclusive: true
"""
WRITE = """
sales = spark.read.csv("sales.csv", header=True, inferSchema=True)
sales.write.parquet("out.parquet")
sales.write.partitionBy("town").saveAsTable("kept")
"""
#: Grampus knows neither of these names.
OTHER_FORMATS = """
import os
old = "org.apache.spark.sql.execution.datasources.parquet.ParquetFileFormat"
new = "org.apache.spark.sql.execution.datasources.v2.json.JsonDataSourceV2"
sales.write.format(old).save("old")
sales.write.format(new).save("new.json")
frames = spark.read.load("old", old), spark.read.json("new.json"), spark.sql(f"from `{old}`.`old`")
print(os.path.isdir("old"), *(each.count() for each in frames))
"""
TOTAL = "%%sql\nselect concat('sold=', sum(sold)) from "
SLOW = """spark.range(0, 900, 1, 900).selectExpr("reflect('java.lang.Thread', 'sleep', 1000L)")"""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Site]:
    with site(tmp_path) as cluster:
        # These options shorten Java's start.
        cluster.env["JAVA_TOOL_OPTIONS"] = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
        cluster.env["GRAMPUS_PASS_ENV"] = "JAVA_TOOL_OPTIONS"
        cluster.found("a")
        cluster.worker("w1")
        cluster.worker("w2")
        yield cluster


class Notebook:
    def __init__(self, cluster: Site, kernel: str, worker: str = "") -> None:
        from tests.acceptance.notebooks.test_cluster_workbench import Browser
        from tests.support.processes.workbench_ground import Page

        browser = self.browser = Browser(cluster)
        assert kernel in browser.ask("a", "GET", "/kernelspecs")["kernelspecs"]
        sales = {"type": "file", "format": "text", "content": "town,sold\nRome,8\nOslo,4\n"}
        browser.ask("a", "PUT", "/contents/my shop", {"type": "directory"})
        browser.ask("a", "PUT", "/contents/my shop/sales.csv", sales)
        asked = {"name": kernel, "grampus": {"worker": worker}}
        body = {"path": f"my shop/{uuid.uuid4()}.ipynb", "type": "notebook", "kernel": asked}
        self.id = browser.ask("a", "POST", "/sessions", body)["kernel"]["id"]
        self.worker = browser.run("a", self.id, "%env GRAMPUS_WORKER").strip("'")
        url = f"{browser.url('a').replace('http', 'ws', 1)}/kernels/{self.id}"
        self._open_page = lambda: closing(Page(url, browser.headers))

    def run(self, cell: str, fails: bool = False) -> str:
        """Returns the cell's output, or its error."""
        with self._open_page() as page:  # An idle page would have to answer pings.
            page.socket.settimeout(PATIENCE)
            output = page.run(cell)
            error = page.run("import sys; print(vars(sys).pop('last_value', ''))").strip()
        assert bool(error) == fails, error or output
        assert "Warning" not in output
        return error or output

    def interrupt(self, cell: str, when: str) -> None:
        with self._open_page() as page:
            page.socket.settimeout(PATIENCE)
            assert any(when in text for text in page.outputs(page.execute(cell)))
            url = f"{self.browser.url('a')}/kernels/{self.id}/interrupt"
            httpx.post(url, headers=self.browser.headers, timeout=PATIENCE).raise_for_status()
            page.receive_until("error", ename="KeyboardInterrupt")
            page.receive_until("status", execution_state="idle")


def sparks(cluster: Site) -> list[psutil.Process]:
    return [psutil.Process(id) for id, line in cluster.processes().items() if "SparkSubmit" in line]


def kill_spark(cluster: Site) -> None:
    """Also checks that other machines couldn't reach it."""
    (spark,) = sparks(cluster)
    hosts = [each.laddr.ip for each in spark.net_connections() if each.status == "LISTEN"]
    assert {ipaddress.ip_address(x.removeprefix("::ffff:")).is_loopback for x in hosts} == {True}
    spark.kill()


def test_a_local_spark_keeps_files_and_tables_beside_the_notebook(cluster: Site) -> None:
    first = Notebook(cluster, "spark-local", "w1")
    first.run(WRITE)
    first.interrupt(f"{SLOW}.collect()", when="of 900 tasks")
    assert "started again" not in first.run(TOTAL + "kept")
    ids = "select id, id, 'x' from values (9007199254740993L), (null) as t(id)"
    assert first.run(f"%%sql\n{ids}").count("9007199254740993") >= 2
    first.run("spark.newSession().table('kept').write.saveAsTable('copied')")
    kill_spark(cluster)
    assert "sold=12" in first.run(TOTAL + "copied")
    assert "sold=12" in first.run(TOTAL + "kept")
    assert "sold=12" in first.run(TOTAL + "parquet.`out.parquet`")
    first.browser.ask("a", "POST", f"/kernels/{first.id}/restart")
    until(lambda: not sparks(cluster))

    second = Notebook(cluster, "spark-local", "w2")
    assert (first.worker, second.worker) == ("w1", "w2")
    second.run("out = spark.read.parquet('out.parquet').write.partitionBy('town')")
    second.run("out.mode('append').saveAsTable('kept')")
    assert "sold=24" in second.run(TOTAL + "kept")
    second.run("out.mode('overwrite').saveAsTable('kept')")
    assert "sold=12" in second.run(TOTAL + "kept")


def test_the_service_works_from_both_workers(cluster: Site, tmp_path: Path) -> None:
    file = cluster.write("spark.yaml", SERVICE % (tmp_path / "tables"))
    with cluster.client() as client:
        client.apply(file)
        client.service("spark").wait(PATIENCE)
    near = Notebook(cluster, "spark-service")
    near.run(WRITE)
    assert "True 2 2 2" in near.run(OTHER_FORMATS)
    assert "NOT_FOUND" not in near.run(TOTAL + "default.`kept`")
    assert "write './new'" in near.run("sales.write.format('noop').mode('append').save('new')")
    far = Notebook(cluster, "python3", "w1" if near.worker == "w2" else "w2")
    assert "sold=12" in far.run(TOTAL + "kept")
    create = "from pyspark.sql import SparkSession; spark = SparkSession.builder.getOrCreate()"
    far.run(create)
    assert "Spark (local)" in far.run("spark.range(1).write.csv('lost')", fails=True)
    far.run(f"spark.stop(); {create}; spark.table('kept').createTempView('mine')")
    far.browser.ask("a", "POST", f"/kernels/{far.id}/restart")
    assert "sold=12" in far.run(TOTAL + "mine")

    kill_spark(cluster)
    assert "sold=12" in far.run(TOTAL + "kept")
    assert "sold=12" in near.run(TOTAL + "kept")
    assert "sold=12" in near.run(TOTAL + "parquet.`out.parquet`")
