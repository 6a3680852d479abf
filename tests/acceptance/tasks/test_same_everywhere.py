"""A lock, an MLflow metric and a call of the API give the same result on every kind of worker."""

import subprocess
import tempfile
import uuid
from contextlib import contextmanager
from pathlib import Path
from textwrap import indent

import pytest

from tests.support.processes.lan import PORT, SeparateMachines, machines
from tests.support.processes.node import PATIENCE, Ground
from tests.support.requirements import DASK
from tests.support.waiting import until

pytestmark = [pytest.mark.peers, pytest.mark.raft, pytest.mark.serving, pytest.mark.timeout(600)]

STORY = """
set -e
grampus kv lock nightly -- grampus kv put color red > /dev/null
python -c 'import grampus; grampus.Client().kv.put("shade", "dark")'
python -c 'import mlflow; mlflow.log_metric("loss", 0.25)'
for key in shade color; do
  curl -fsS ${GRAMPUS_CA:+--cacert $GRAMPUS_CA} "${GRAMPUS_API%%,*}/api/v1/kv/$key" \\
    -H "Authorization: Bearer $GRAMPUS_API_CREDENTIAL"
done
echo
grampus kv delete color > /dev/null
grampus workflow list > /dev/null || true
env | grep -i _proxy= || true
"""
IN_A_SHELL = f"""
workflow: story
tasks:
  tell:
    group: GROUP
    mlflow: true
    shell: |{indent(STORY, " " * 6)}
"""
ON_A_HELPER = f"""
import subprocess
from grampus import context, task, workflow


def tell_on_helper():
    if context().rank == 1:
        subprocess.run({STORY!r}, shell=True, check=True)


@task(
    engine="dask", nodes=2, resources=dict(cpu=0.5, memory="1G", enforce=False), group="GROUP",
    mlflow=True, env=dict(PYTHONPATH="{DASK}", ENGINE_DASHBOARD="off"),
)
def tell():
    from distributed import Client

    client = Client()
    client.gather([client.submit(tell_on_helper, workers=x, pure=False) for x in client.nthreads()])


@workflow
def story():
    tell()
"""
#: It asks for a password, and only opens tunnels to one port of one server.
SQUID = """
http_port {at}
auth_param basic program /usr/lib/squid/basic_ncsa_auth {folder}/passwords
acl known proxy_auth REQUIRED
acl server dst {server}
acl nodes port {port}
http_access allow CONNECT known server nodes
http_access deny all
cache deny all
pinger_enable off
pid_filename none
access_log none
cache_log /dev/null
shutdown_lifetime 0 seconds
"""


def tell(ground, group, flow=("story.yaml", IN_A_SHELL), task="tell"):
    """Checks the story's result, and returns its log."""
    with ground.client(PATIENCE) as client:
        run = client.start(ground.write(flow[0], flow[1].replace("GROUP", group)))
        run = client.wait(run, timeout=4 * PATIENCE)
        log = "".join(piece.text for piece in client.logs(run, task))
        assert (run.state, list(run.warnings)) == ("SUCCEEDED", []), (run.reason, log)
    assert '"key":"shade"' in log
    assert '"key":"color"' in log
    assert "0.25" in ground.cli("run", "metrics", run.id).stdout
    return log


@contextmanager
def one_server(folder, others):
    with machines(folder, "a", others, SeparateMachines) as ground:
        if "n" in others:
            ground.lan.move_away("n", delay_ms=10, nat=True)
        ground.grow("a")
        ground.env |= {
            "GRAMPUS_SERVER": f"https://{ground.address('a')}",
            "GRAMPUS_TOKEN_FILE": str(ground.folder_of("a") / "token"),
            "GRAMPUS_CA": str(ground.folder_of("a") / "tls/ca.pem"),
        }
        yield ground


@contextmanager
def squid(ground, name):
    """Yields HOST:PORT of a Squid on that machine. It gives up root, so its folder is public."""
    at = f"{ground.lan.hosts[name]}:3128"
    with tempfile.TemporaryDirectory(dir="/tmp") as text:
        (folder := Path(text)).chmod(0o755)
        hashed = subprocess.check_output(["openssl", "passwd", "-apr1", "open-sesame"], text=True)
        (folder / "passwords").write_text(f"ann:{hashed}")
        (folder / "passwords").chmod(0o644)
        settings = SQUID.format(at=at, folder=folder, server=ground.lan.hosts["a"], port=PORT + 1)
        (folder / "conf").write_text(settings)
        inside = ground.inside(name)
        options = ["-N", "-n", uuid.uuid4().hex, "-f", folder / "conf"]
        with subprocess.Popen([*inside, "/usr/sbin/squid", *options]) as process:
            try:
                until(lambda: at.encode() in subprocess.check_output([*inside, "ss", "-ltn"]))
                yield at
            finally:
                process.terminate()


def test_beside_a_server_a_task_also_has_its_token(tmp_path):
    ground = Ground(tmp_path)
    with ground.up():
        assert "grampus user add" not in tell(ground, "default")


def test_without_a_server_and_behind_nat(tmp_path):
    with one_server(tmp_path, "wn") as ground:
        ground.lan.allow_only("n", "a", PORT + 1)
        for name in "wn":
            ground.worker(name, "--group", name)
            assert "grampus user add" in tell(ground, name)


@pytest.mark.squid
def test_behind_squid(tmp_path):
    with one_server(tmp_path, "pq") as ground, squid(ground, "q") as proxy:
        ground.lan.cut("p", "a")
        urls = (f"{name}=http://ann:open-sesame@{proxy}" for name in ("HTTPS_PROXY", "http_proxy"))
        proxied = ["env", "-u", "no_proxy", "-u", "NO_PROXY", "-u", "https_proxy", *urls]
        ground.worker("p", "--group", "p", "--join", ground.address("a"), prefix=proxied)
        log = tell(ground, "p")
        assert "grampus user add" in log
        assert f"http://ann:***********@{proxy}" in log


@pytest.mark.dask
def test_on_the_helper_of_an_engine(tmp_path):
    with one_server(tmp_path, "de") as ground:
        for name in "de":
            ground.worker(name, "--group", "dask")
        ground.wait_for_version()
        assert "grampus user add" in tell(ground, "dask", ("story.py", ON_A_HELPER), "tell.1")
