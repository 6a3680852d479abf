"""Three gateways record each request once, through the loss of a leader and a clean stop."""

import httpx
import pytest

from tests.support.processes.cluster import site
from tests.support.processes.node import until

pytestmark = [
    pytest.mark.raft,
    pytest.mark.serving,
    pytest.mark.covered_by(
        "unit/ledger/test_records_keeper.py::test_no_race_loses_or_doubles_a_record",
        "unit/ledger/test_records_keeper.py::test_workers_and_clients_get_the_same_table",
        "unit/server/test_records_replay.py::test_verdicts",
    ),
]

MODELS = """
def good(X):
    return 2 * X

def bad(X):
    assert X.max() < 20, f"private value {X}"
    return 2 * X
"""
READER = """
from grampus import task, workflow

@task(reads={"double.records": "in"})
def read():
    from pyarrow.parquet import read_table

    return {row["id"]: row["output"] for row in read_table("in").to_pylist()}

@workflow
def reader():
    read()
"""


def test_each_request_is_recorded_once_and_replayed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with site(tmp_path) as ground:
        ground.grow("abc")
        ground.worker("w1")
        ground.write("double.py", MODELS)
        with ground.client(30) as client, httpx.Client(timeout=30) as http:
            client.models.add("double", "double:good", alias="prod")
            client.apply(
                ground.write("s.yaml", "service: double\nmodel: double@prod\nrecord: true")
            )
            client.apply(ground.write("reader.py", READER))
            service, sent = client.service("double"), {}
            service.wait(90)
            token = service.headers()

            def send(servers):
                for name in servers * 10:
                    id, body = f"customer-{len(sent)}", {"inputs": {"X": [len(sent)]}}
                    url = f"http://127.0.0.1:{ground.ports[name] + 2}/services/double/invocations"
                    response = http.post(url, json=body, headers=token | {"X-Request-Id": id})
                    (sent[id],) = response.raise_for_status().json()["predictions"]

            send("abc")
            ground.kill(leader := ground.leader())
            send("abc")  # Its gateway continues.
            ground.launch(leader).ready()
            ground.settled(3)
            send(leader)
            ground.servers[leader].stop()
            ground.launch(leader).ready()
            until(lambda: service.records().stored >= len(sent), 60)

            client.models.add("double", "double:bad", alias="prod")
            until(lambda: service.info().rejected, 90)
            assert "failed on 50 of 70 recorded requests" in service.info().note
            assert "private" not in service.info().note
            run = client.submit("reader")
            client.wait(run, 90)
            assert client.result(run, "read") == sent
            assert (service.records().stored, service.records().dropped) == (len(sent), 0)
            assert service.records("customer-7").items[0].output == "14"
            worker = ground.folder_of("w1")
            until(lambda: not list(worker.rglob("*.parquet")))
            blobs = [path.read_bytes() for path in worker.rglob("blobs/??/*")]
            assert blobs
            assert not any(b"/invocations" in each for each in blobs)
