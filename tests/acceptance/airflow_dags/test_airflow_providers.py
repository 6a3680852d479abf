"""A DAG with Airflow's PostgreSQL and HTTP providers runs through a kill of the leader."""

import base64
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.support.processes import database_servers
from tests.support.processes.cluster import site
from tests.support.requirements import AIRFLOW_PYTHON

pytestmark = [
    pytest.mark.airflow,
    pytest.mark.raft,
    pytest.mark.database("postgresql"),
    pytest.mark.timeout(600),
]

API_PASSWORD = "correct-horse-7"
DAG = """\
from airflow.providers.common.sql.operators.sql import SQLExecuteQueryOperator
from airflow.providers.http.operators.http import HttpOperator
from airflow.providers.http.sensors.http import HttpSensor
from airflow.providers.postgres.hooks.postgres import PostgresHook
from airflow.sdk import DAG, Connection, Variable, task

@task
def load(order):
    PostgresHook("shop-db").run("INSERT INTO dag_orders VALUES (%(price)s)", parameters=order)

@task
def report(rows):
    print("password:", Connection.get("shop-db").password)
    Variable.set("revenue", str(rows[0][0]))

with DAG("orders"):
    create = SQLExecuteQueryOperator(
        task_id="create", conn_id="shop-db", sql="CREATE TABLE dag_orders (price int)"
    )
    ready = HttpSensor(
        task_id="ready", http_conn_id="shop", endpoint="ready", mode="reschedule", poke_interval=1
    )
    fetch = HttpOperator(
        task_id="fetch", http_conn_id="shop", method="GET", endpoint="{{ var.value.path }}",
        response_filter=lambda response: response.json(),
    )
    total = SQLExecuteQueryOperator(
        task_id="total", conn_id="shop-db", sql="SELECT sum(price) FROM dag_orders"
    )
    create >> ready >> fetch
    load.expand(order=fetch.output) >> total
    report(total.output)
"""


class Shop(BaseHTTPRequestHandler):
    def do_GET(self):
        paths = self.server.paths
        paths.append(self.path)
        if self.path == "/orders":
            self.server.on_orders()
        login = base64.b64decode(self.headers["Authorization"].split()[1]).decode()
        self.send_response(401 if login != f"ada:{API_PASSWORD}" else 200 if paths[1:] else 404)
        self.end_headers()
        self.wfile.write(b'[{"price": 1}, {"price": 20}, {"price": 300}]')


@pytest.fixture
def shop():
    with ThreadingHTTPServer(("127.0.0.1", 0), Shop) as server:
        server.paths = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def test_each_request_and_insert_happens_once(tmp_path, shop):
    project = tmp_path / "shop"
    (project / "dags").mkdir(parents=True)
    (project / "dags/orders.py").write_text(DAG)
    (project / "airflow.yaml").write_text(f"airflow: 3\npython: {AIRFLOW_PYTHON}\n")
    connections = {
        "shop": f"http://ada:{API_PASSWORD}@127.0.0.1:{shop.server_port}",
        "shop-db": {
            "conn_type": "postgres",
            "host": database_servers.url("postgresql").rpartition("host=")[2],
            "schema": "postgres",
            "login": "grampus",
            "password": database_servers.PASSWORD,
        },
    }
    with site(tmp_path) as cluster:
        cluster.grow()
        cluster.worker("w1")
        with cluster.client(60) as client:
            for name, each in connections.items():
                text = each if isinstance(each, str) else json.dumps(each)
                client.variables.put(name, text, kind="connection")
            client.variables.put("path", "orders")
            client.deploy(project)
            # `fetch` has to report its list while the cluster has no leader.
            shop.on_orders = lambda: cluster.kill(cluster.leader())
            run = client.wait(client.submit("orders"), timeout=400)
            assert run.state == "SUCCEEDED", run.failure
            assert client.variables.get("revenue") == "321"
            assert "password: ***" in str(list(client.logs(run, "report")))
    assert shop.paths == ["/ready", "/ready", "/orders"]
