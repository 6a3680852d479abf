"""Spark on a real node, with the files of the user page: a task and a note that use it, and its
death. One Spark is enough: it takes long to start."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.processes.node import Ground, until

pytestmark = [
    pytest.mark.spark,
    pytest.mark.peers,
    pytest.mark.workbench,
    pytest.mark.timeout(600),
]

PAGE = Path(__file__).parents[3] / "docs" / "data/spark.md"
#: Seconds. A busy machine needs a minute to start Spark.
PATIENCE = 240
ADDRESS = """
workflow: address
tasks:
  tell: {shell: 'echo "$SPARK_REMOTE" > FILE', spark: spark}
"""


@pytest.fixture(scope="module")
def ground(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ground]:
    ground = Ground(tmp_path_factory.mktemp("spark"))
    for name, text in re.findall(
        r"```\w+\n# (spark\.yaml|sales\.py)\n(.*?)```", PAGE.read_text(), re.S
    ):
        ground.write(name, text.replace("memory: 2g", "memory: 512m, master: 'local[2]'"))
    with ground.up():
        applied = ground.cli(
            "service", "apply", f"{ground.folder}/spark.yaml", "--wait", timeout=PATIENCE
        )
        assert applied.returncode == 0, applied.stderr
        yield ground


def write_sales(folder: Path) -> Path:
    import pyarrow
    from pyarrow import parquet

    table = pyarrow.table({"town": ["Rome", "Oslo", "Rome"], "sold": [3, 4, 5]})
    parquet.write_table(table, folder / "sales.parquet")
    return folder / "sales.parquet"


def test_tasks_and_notes_use_spark_also_after_its_death(ground: Ground, tmp_path: Path) -> None:
    from tests.support.processes.workbench_ground import Page, interpreter

    sales = write_sales(tmp_path)
    with ground.client(timeout=PATIENCE) as client:
        run = client.start(ground.folder / "sales.py", {"path": str(sales)}, wait=True)
        assert client.result(run, "totals") == {"Rome": 8, "Oslo": 4}
        told = tmp_path / "remote"
        client.start(ground.write("address.yaml", ADDRESS.replace("FILE", str(told))), wait=True)
        remote = told.read_text().strip()

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SPARK_REMOTE", remote)
        with interpreter(tmp_path) as running:
            url = f"ws://127.0.0.1:{running.port}/workbench/api/kernels/{running.id}"
            page = Page(url, running.headers)
            page.socket.settimeout(PATIENCE)
            page.run(f"%%sql\ncreate temporary view sales as select * from parquet.`{sales}`")
            total = "%%sql\nselect sum(sold) as sold from sales"
            assert "12" in page.run(total)
            running.request("POST", "/restart")
            assert "12" in page.run(total), "a restarted kernel has lost its views"

            (server,) = (pid for pid, line in ground.processes().items() if "SparkSubmit" in line)
            os.kill(server, signal.SIGKILL)
            until(lambda: server not in ground.processes(), PATIENCE)
            said = page.run("%%sql\nselect 40 + 2 as answer")
            assert "Spark was started again" in said
            assert "42" in said
            page.close()
