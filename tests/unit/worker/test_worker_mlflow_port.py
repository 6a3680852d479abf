"""The port at which a worker answers MLflow's clients."""

import asyncio
from types import SimpleNamespace

import httpx

from grampus.worker.core.journal_state import MlflowRecord
from grampus.worker.staging.mlflow_port import MlflowPort


def test_it_refuses_every_login_but_that_of_a_running_task(tmp_path):
    staged = SimpleNamespace(n=1, stem="run/t.1", invocation=None, mlflow=MlflowRecord("w", "key"))
    other = SimpleNamespace(n=2, mlflow=MlflowRecord("w", "other key"))
    port = MlflowPort(tmp_path, None)
    port.find = {1: staged, 2: other, 3: SimpleNamespace(mlflow=None)}.get

    async def ask():
        serving = asyncio.create_task(port.run())
        own = httpx.URL(port.address_for(staged) + "/api/2.0/mlflow/experiments/get")
        passwords = ["", "1-é", "1-key", *(n + own.password[1:] for n in "2341")]
        async with httpx.AsyncClient(trust_env=False) as http:
            asked = (http.get(own.copy_with(username="task", password=x)) for x in passwords)
            statuses = [(await each).status_code for each in asked]
        serving.cancel()
        return statuses

    # The worker knows no server, so the right login is only told to try again.
    assert asyncio.run(ask()) == [401] * 6 + [503]
