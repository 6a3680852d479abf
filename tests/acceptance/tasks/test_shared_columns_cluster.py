"""A frame's columns pass between isolated tasks with a secret, and to an earlier worker."""

import pytest

from tests.acceptance.tasks.test_shared_columns import size_of, succeeded
from tests.support.processes.cluster import site

pytestmark = [pytest.mark.raft, pytest.mark.peers, pytest.mark.timeout(600)]

ROWS = 2_000_000
FLOW = """
from grampus import task, workflow

ENV = {"TOKEN": "{{ secrets.token }}"}

@task(group="one", env=ENV)
def make(rows: int):
    import numpy as np, pandas as pd
    ids = np.arange(rows)
    return pd.DataFrame({"a": ids, "b": ids * 2, "c": ids * 3, "text": ids.astype(str)})

@task(group="two", env=ENV)
def add(frame):
    frame["d"] = frame.a + frame.c
    return frame.copy()

@task(group="%s")
def last(frame):
    frame.loc[0, "d"] = 1
    return frame

@workflow
def %s(rows: int):
    last(add(make(rows)))
"""


def check(client, run, rows):
    frame = client.result(succeeded(client, run), "last", unpickle=True)
    assert (frame.d.sum(), frame.text.iloc[-1]) == (2 * rows * (rows - 1) + 1, str(rows - 1))


def test_three_servers_store_a_column_once_for_isolated_tasks(tmp_path):
    with site(tmp_path, tls=True) as three:
        three.grow()
        for name in ("one", "two"):
            three.worker(name, "--group", name)
        with three.client(timeout=60) as client:
            client.users.add("anna", "author", "etl_*")
            client.secrets.put("token", "correct-horse-battery", workflows="*")
            client.apply(three.write("frame.py", FLOW % ("one", "etl_frame")))
            check(client, run := client.submit("etl_frame", {"rows": ROWS}), ROWS)
            size = client.result_info(run, "last").size
            assert [*three.folder_of("one").glob("**/teams/*")]
            for name in (three.leader(), "one", "two"):
                assert size < size_of(three.folder_of(name).glob("**/blobs/??/*")) < 1.4 * size
            three.kill(three.leader())
            three.leader()
        with three.client(timeout=60) as client:
            check(client, run, ROWS)
