"""The port at which a worker answers MLflow's clients."""

import asyncio
from types import SimpleNamespace

import httpx

from grampus.worker.staging.mlflow_port import MlflowPort


def test_it_refuses_every_login_but_that_of_a_running_task(tmp_path):
    api = SimpleNamespace(credential="a.run.b", servers=())
    invocation = SimpleNamespace(api=api, workflow="w")
    staged = SimpleNamespace(n=1, stem="run/t.1", invocation=invocation)
    port = MlflowPort(tmp_path, None)
    port.find = {1: staged}.get

    async def ask():
        serving = asyncio.create_task(port.run())
        own = httpx.URL(port.address_for(staged) + "/api/2.0/mlflow/experiments/get")
        passwords = ["", "1-00", "2" + own.password[1:], own.password]
        async with httpx.AsyncClient(trust_env=False) as http:
            asked = (http.get(own.copy_with(username="task", password=x)) for x in passwords)
            statuses = [(await each).status_code for each in asked]
        serving.cancel()
        return statuses

    # The worker knows no server, so the right login is only told to try again.
    assert asyncio.run(ask()) == [401, 401, 401, 503]
