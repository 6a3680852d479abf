"""Tokens on real nodes: revoked on one server and used on another, renewed, and restored."""

from __future__ import annotations

from contextlib import suppress

import httpx
import pytest

from grampus.errors import ServerUnreachable
from grampus.sdk.client import Client
from tests.support.processes.cluster import site
from tests.support.processes.node import Ground, until

TASK = """
workflow: waits
tasks:
  a:
    shell: |
      touch FOLDER/began; until [ -e FOLDER/go ]; do sleep 0.05; done
      PYTHON -c "import httpx, os; httpx.get('URL/api/v1/models', trust_env=False, headers={
      'Authorization': 'Bearer ' + os.environ['GRAMPUS_API_CREDENTIAL']}).raise_for_status()"
"""


def status(url, token, method="GET"):
    headers = {"Authorization": f"Bearer {token}"}
    path = "kv/k" if method == "PUT" else "workflows"
    return httpx.request(
        method, f"{url}/api/v1/{path}", headers=headers, timeout=60, trust_env=False
    ).status_code


def visit(client, token):
    """Returns the status of a request to the service, or None while its gateway does not answer."""
    with suppress(httpx.TransportError, ServerUnreachable):
        headers = {"Authorization": f"Bearer {token}"}
        return httpx.get(client.service("shop").url, headers=headers, trust_env=False).status_code


def test_a_renewed_token_outlasts_a_restart_and_tasks_and_services_go_on(tmp_path):
    ground = Ground(tmp_path)
    file = ground.data / "token"
    with ground.up() as node, ground.client() as client:
        text = TASK.replace("FOLDER", str(tmp_path)).replace("URL", node.url)
        client.apply(ground.write("w.yaml", text.replace("PYTHON", ground.base_command[0])))
        run, old = client.start("waits"), file.read_text().strip()
        until((tmp_path / "began").exists)
        service = (
            f"service: shop\nshell: {ground.base_command[0]} -m http.server $PORT -b 127.0.0.1\n"
        )
        assert ground.cli("service", "apply", str(ground.write("s.yaml", service))).returncode == 0
        before = client.service("shop").token()
        until(lambda: visit(client, before) in (200, 404))
        assert client.tokens.renew_node().number == 1
        after = client.service("shop").token()
        until(lambda: visit(client, after) in (200, 404))
        assert visit(client, before) == 401
        new = file.read_text().strip()
        assert (status(node.url, old), status(node.url, new)) == (401, 200)
        (tmp_path / "go").touch()
        assert client.wait(run).state == "SUCCEEDED"
        assert "any author can become an admin" in client.users.add("anna").notices[-1]
    with ground.up() as node:
        assert (status(node.url, old), status(node.url, new, "PUT")) == (401, 200)
    file.unlink()
    with ground.up() as node:
        assert (status(node.url, new), status(node.url, file.read_text().strip())) == (401, 200)


@pytest.mark.raft
def test_each_server_follows_at_once_and_a_snapshot_has_the_users(tmp_path):
    with site(tmp_path / "first") as ground:
        ground.grow()
        urls = {name: f"http://{ground.address(name)}" for name in "abc"}
        with ground.client(servers="a") as client:
            client.users.add("ci", "admin", login=False)
            kept = client.tokens.create("kept", user="ci").token
            for name, method in ("b", "GET"), ("c", "GET"), ("b", "PUT"), ("c", "PUT"):
                token = client.tokens.create("brief", user="ci").token
                assert status(urls[name], token, method) in (200, 201)
                client.tokens.revoke("brief")
                assert status(urls[name], token, method) == 401
            old = (ground.folder_of("a") / "token").read_text().strip()
            client.tokens.renew_node()
        new = (ground.folder_of("a") / "token").read_text().strip()
        for name, url in urls.items():
            assert [status(url, each) for each in (old, kept, new)] == [401, 200, 200]
            assert (ground.folder_of(name) / "token").read_text().strip() == new
        ground.kill("b")
        ground.kill("c")
        with Client(urls["a"], token=kept, stale=True, timeout=60) as user:
            assert user.me().name == "ci"
        with ground.client(60, servers="a", stale=True) as client:
            until(lambda: client.cluster().leader is None)
            client.save_snapshot(tmp_path / "saved.tar")
    with site(tmp_path / "second", "x") as other:
        done = other.cli(
            "cluster", "restore", str(tmp_path / "saved.tar"), "--data", str(other.folder_of("x")),
            "--name", "x", "--listen", other.address("x"), "--yes",
        )  # fmt: skip
        assert done.returncode == 0, done.stderr
        url = other.launch("x").ready().url
        assert status(url, kept) == 401
        with other.client() as client:
            client.release_held(["ci"])
            assert [status(url, each, "PUT") for each in (kept, token, new)] == [200, 401, 401]
            assert len([*client.audit.list(operation="renewNodeToken")]) == 1


CALLER = """
from grampus import Client, task, workflow

@task
def call():
    with Client() as client:
        return client.models.predict("ml_double", {"x": [2.0]})["y"].tolist()

@workflow
def ml_job():
    return call()
"""


def test_a_guest_and_the_teams_job_call_the_teams_model_with_their_own_tokens(
    tmp_path, monkeypatch
):
    ground = Ground(tmp_path)
    monkeypatch.chdir(tmp_path)
    ground.write("double.py", "def predict(x):\n    return {'y': x * 2}\n")
    with ground.up() as node, ground.client() as admin:
        tokens = {}
        for name, role in (("anna", "author"), ("gus", "guest")):
            admin.users.add(name, role, "ml_*")
            tokens[name] = admin.tokens.create("own", user=name)
        limited = admin.tokens.create("limited", user="anna", only="listRuns")
        assert ground.cli("model", "add", "ml_double", "double:predict").returncode == 0
        with Client(node.url, token=tokens["anna"].token) as anna:
            anna.apply(ground.write("s.yaml", "service: ml_double\nmodel: ml_double\n"))
            anna.apply(ground.write("job.py", CALLER))
            url = anna.service("ml_double").wait(60).url
            assert anna.wait(anna.start("ml_job")).state == "SUCCEEDED"
        with Client(node.url, token=tokens["gus"].token) as gus:
            assert gus.models.predict("ml_double", {"x": [1.0]})["y"].tolist() == [2]

        def call(token):
            headers = {"Authorization": f"Bearer {token}"}
            return httpx.get(f"{url}ready", headers=headers, trust_env=False).status_code

        assert (call(tokens["gus"].token), call(limited.token)) == (200, 401)
        admin.tokens.revoke("own", user="gus")
        until(lambda: call(tokens["gus"].token) == 401)
