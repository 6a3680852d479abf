"""`grampus run exec` and `grampus run open`, through a follower to a worker of a real cluster."""

import os
import select
import signal
import subprocess
import termios
from contextlib import closing, suppress

import httpx
import pytest
import websocket

from grampus.sdk.client import Client
from tests.support.processes.cluster import site
from tests.support.processes.node import programs_of_run, until

pytestmark = pytest.mark.raft

FLOW = """
workflow: ml_fit
tasks:
  fit: {python: "job:fit", env: {COLOUR: red}}
  later: {shell: "true", after: fit}
"""
JOB = """
import asyncio, os, pathlib
from tornado import httpserver, netutil, web, websocket

class Page(web.RequestHandler):
    def get(self):
        self.write("curves")

class Echo(websocket.WebSocketHandler):
    def on_message(self, text):
        self.write_message(text.upper())

async def serve():
    sockets = netutil.bind_sockets(0, "127.0.0.1")
    httpserver.HTTPServer(web.Application([("/", Page), ("/ws", Echo)])).add_sockets(sockets)
    print(sockets[0].getsockname()[1], os.getpid(), os.getcwd(), flush=True)
    while not pathlib.Path("done").exists():
        await asyncio.sleep(0.05)

def fit():
    asyncio.run(serve())
    return 7
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with site(tmp_path_factory.mktemp("visits")) as cluster:
        cluster.env |= {"GRAMPUS_GATEWAY": "0", "GRAMPUS_RELAY": "0"}
        cluster.grow()
        cluster.worker("w")
        cluster.write("job.py", JOB)
        cluster.url = f"http://{cluster.address(cluster.others(cluster.leader())[0])}"
        cluster.tokens = {"root": (cluster.folder_of("a") / "token").read_text().strip()}
        with cluster.client() as client:
            for name, role in ("anna", "author"), ("ben", "author"), ("olga", "operator"):
                client.users.add(name, role, login=False)
                cluster.tokens[name] = client.tokens.create(name, user=name).token
        yield cluster


class Job:
    """Anna's workflow, started by Olga."""

    def __init__(self, cluster, client, flow=FLOW):
        self.cluster, self.client = cluster, client
        client.apply(cluster.write("flow.yaml", flow))
        with Client(cluster.url, token=cluster.tokens["olga"]) as olga:
            self.run = olga.start("ml_fit").id
        until(lambda: self.log().endswith("\n"), 60, 0.2)
        until(lambda: client.task(self.run, "fit").attempts[0].state == "RUNNING")
        self.port, self.pid, self.folder = self.log().split()

    def log(self):
        return "".join(each.text for each in self.client.logs(self.run, "fit", stream="stdout"))

    def cli(self, verb, *words, user="anna", stream=subprocess.PIPE):
        cluster = self.cluster
        env = cluster.env | {"GRAMPUS_SERVER": cluster.url, "GRAMPUS_TOKEN": cluster.tokens[user]}
        command = [*cluster.base_command, "run", verb, self.run, *words]
        return subprocess.Popen(command, env=env, stdin=stream, stdout=stream, stderr=stream)

    def post(self, path, user="anna", **body):
        headers = {"Authorization": f"Bearer {self.cluster.tokens[user]}"}
        url = f"{self.cluster.url}/api/v1/runs/{self.run}/{path}"
        return httpx.post(url, json=body, headers=headers, trust_env=False, timeout=60)

    def get(self, path, user="anna", **headers):
        headers["Authorization"] = f"Bearer {self.cluster.tokens[user]}"
        url = f"{self.cluster.url}/api/v1/runs/{self.run}/{path}"
        return httpx.get(url, headers=headers, trust_env=False, timeout=60)


@pytest.fixture
def job(cluster):
    with Client(cluster.url, token=cluster.tokens["anna"], timeout=60) as client:
        job = Job(cluster, client)
        yield job
        if not client.run(job.run).final:
            client.cancel(job.run)


@pytest.mark.parametrize("option", ["slots: 1", "mlflow: true"])
def test_a_command_has_the_variables_that_are_set_after_the_start(cluster, option):
    flow = FLOW.replace("red}", f'"{{{{ 6 * 7 }}}}=é"}}, {option}')
    with Client(cluster.url, token=cluster.tokens["anna"], timeout=60) as client:
        job = Job(cluster, client, flow)
        found = job.cli("exec", "--", "env").communicate(b"", 60)[0].decode()
        client.cancel(job.run)
    assert "COLOUR=42=é\n" in found
    assert ("MLFLOW_TRACKING_URI=" in found) == ("mlflow" in option)


def test_a_command_has_the_surroundings_of_the_task_and_its_own_streams(job):
    data = os.urandom(20 << 20)
    script = f"cat; kill -0 {job.pid} && echo $PWD $COLOUR $GRAMPUS_TASK$GRAMPUS_OUTPUT >&2; exit 9"
    process = job.cli("exec", "--", "sh", "-c", script)
    stdout, stderr = process.communicate(data, 60)
    assert (stderr.decode(), process.returncode) == (f"{job.folder} red fit\n", 9)
    assert stdout == data


def test_a_shell_follows_its_terminal_and_ends_with_the_task(job):
    master, slave = os.openpty()
    termios.tcsetwinsize(master, (30, 100))
    process, seen = job.cli("exec", stream=slave), bytearray()

    def expect(typed, text):
        os.write(master, typed)
        while text not in seen:
            assert select.select([master], [], [], 60)[0], seen
            seen.extend(os.read(master, 4096))
        seen.clear()

    expect(b"", b"fit$ ")
    expect(b"stty size\n", b"30 100")
    termios.tcsetwinsize(master, (40, 120))
    expect(b"until stty size | grep ^40; do sleep 0.1; done\n", b"40 120")
    expect(b"sh -c 'echo $((6*7))x; exec sleep 600'\n", b"42x")
    expect(b"\x03", b"fit$ ")
    expect(b"(trap '' HUP TERM; setsid sleep 4243 &); touch done\n", b"the task has ended")
    assert process.wait(60) == 137
    assert termios.tcgetattr(slave)[3] & termios.ECHO
    os.close(master)
    os.close(slave)
    assert job.client.wait(job.run, 60).state == "SUCCEEDED"
    assert job.client.result(job.run, "fit") == 7
    until(lambda: not programs_of_run(job.run))
    assert "fit has ended (SUCCEEDED)" in job.post("tasks/fit/commands", key="ab" * 32).text


def test_only_the_author_gets_in_and_a_command_waits_for_its_client(job):
    started = job.post("tasks/fit/commands", command=["touch", "ran"], key="ab" * 32)
    path = f"commands/{started.json()['id']}"
    for user in "ben", "olga":
        assert job.post("tasks/fit/commands", user).status_code == 403
        assert job.post("tasks/fit/ports", user, port=int(job.port)).status_code == 403
        assert job.get(path, user, Upgrade="websocket").status_code == 403
    assert job.get(path, "root", Upgrade="websocket").status_code == 404
    assert "let it pass on WebSockets" in job.get(path).text
    assert "client is from before Grampus 0.8" in job.post("tasks/fit/commands").text
    assert not os.path.exists(f"{job.folder}/ran")
    assert "later has no process" in job.post("tasks/later/commands", key="ab" * 32).text
    headers = {"Authorization": f"Bearer {job.cluster.tokens['root']}"}
    audit = httpx.get(f"{job.cluster.url}/api/v1/audit", headers=headers, trust_env=False)
    assert f"{job.run}/fit: touch ran" in audit.text


def test_a_command_outlasts_its_connection_but_not_its_token(job):
    cluster = job.cluster
    with cluster.client() as admin:
        cluster.tokens["brief"] = admin.tokens.create("brief", user="anna").token
        with job.cli("exec", "--", "cat", user="brief") as process:

            def echo(line):
                process.stdin.write(line)
                process.stdin.flush()
                return process.stdout.readline()

            assert echo(b"one\n") == b"one\n"
            for pid, line in cluster.processes().items():
                if "grampus.system.splice" in line:
                    os.kill(pid, signal.SIGKILL)
            assert echo(b"two\n") == b"two\n"
            admin.tokens.revoke("brief", user="anna")
            assert process.wait(60) != 0
            assert b"token" in process.stderr.read()


def test_a_command_is_hung_up_on_when_its_client_leaves(job):
    script = "nohup sleep 4244 & sleep 4245 & wait"

    def sleeping():
        return [each[6:] for each in programs_of_run(job.run) if each.startswith("sleep")]

    with job.cli("exec", "--", "sh", "-c", script) as process:
        until(lambda: sleeping() == ["4244", "4245"])
        process.terminate()
        assert process.wait(60) == 143
    until(lambda: sleeping() == ["4244"])


def test_a_port_opens_only_for_its_visitor_and_only_while_the_task_listens(job):
    foreign = job.post("tasks/fit/ports", port=job.cluster.ports["a"])
    assert f"(its ports: {job.port})" in foreign.text
    link, errors = job.cli("open", job.port, "--no-browser", user="root").communicate(timeout=90)
    assert link, errors
    with httpx.Client(trust_env=False, follow_redirects=True, timeout=60) as browser:
        url = browser.get(link.decode().strip()).url
        until(lambda: browser.get(url).text == "curves")
        assert httpx.get(url, trust_env=False).status_code == 401
        annas = job.post("tasks/fit/ports", port=int(job.port)).json()["service"]
        assert browser.get(url.join(f"../{annas}/")).status_code == 401
        cookie = "; ".join(map("=".join, browser.cookies.items()))
        address = str(url.join("ws")).replace("http", "ws", 1)
        options = {"cookie": cookie, "timeout": 60, "http_no_proxy": ["*"]}
        with closing(websocket.create_connection(address, **options)) as socket:
            socket.send("hi")
            assert socket.recv() == "HI"
        job.client.cancel(job.run)

        def is_closed():
            # The gateway aborts a request that is under way when the port closes.
            with suppress(httpx.TransportError):
                return "This port is not open" in browser.get(url).text

        until(is_closed)
