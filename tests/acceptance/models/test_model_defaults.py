"""Without examples, records or steps, no caller of a cluster gets a broken model's answer."""

import httpx
import pytest

from tests.support.processes.cluster import site
from tests.support.processes.node import until

pytestmark = [pytest.mark.raft, pytest.mark.serving]

PRIVATE = 73519
MODELS = """
def first(X):
    return 2 * X

def retrained(X):
    return 2.001 * X

def broken_for_callers(X):
    return X * (float("nan") if X.max() > 5 else 2)

def raises(X):
    assert X.max() < 5, f"a caller sent {X}"
    return 2 * X
"""


def test_broken_versions_are_held_back_or_answered_for(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with site(tmp_path) as ground:
        ground.grow("abc")
        ground.worker("w1")
        ground.write("double.py", MODELS)
        with ground.client(30) as client, httpx.Client(timeout=30) as http:

            def add(function):
                client.models.add("double", f"double:{function}", alias="prod")

            def ask(n):
                response = http.post(url, json={"inputs": {"X": [PRIVATE + n / 8]}}, headers=token)
                (answer,) = response.raise_for_status().json()["predictions"]
                return round(answer / (PRIVATE + n / 8), 3)

            add("first")
            client.apply(ground.write("s.yaml", "service: double\nmodel: double@prod"))
            service = client.service("double")
            service.wait(90)
            follower = next(name for name in "abc" if name != ground.leader())
            url = f"http://127.0.0.1:{ground.ports[follower] + 2}/services/double/invocations"
            token = service.headers()

            add("broken_for_callers")  # There is nothing to replay.
            until(lambda: service.info().live_model == "double@2", 90)
            assert service.wait(90).probation

            def is_rolled_back():
                assert [ask(n) for n in range(3)] == [2, 2, 2]
                return service.info().live_model == "double@1"

            until(is_rolled_back, 90)
            service.wait(90)

            add("raises")
            until(lambda: service.info().rejected, 90)
            assert "failed on 3 of 3 recent requests" in service.info().rejected

            add("retrained")
            until(lambda: service.info().live_model == "double@4", 90)
            assert not service.info().probation
            until(lambda: ask(0) == 2.001)
    files = [each for each in tmp_path.rglob("*") if each.is_file() and each.suffix != ".py"]
    logs = [each.read_bytes() for each in files if b"the model has failed" in each.read_bytes()]
    assert logs
    assert not any(b"a caller sent [" in each for each in logs)
    assert [each for each in files if b"%d." % PRIVATE in each.read_bytes()] == []
