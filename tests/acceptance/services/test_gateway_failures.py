"""A service isn't called ready while its gateway cannot serve it, and the status says why."""

import socket
import sys

import httpx
import pytest

from tests.support.ports import free_port
from tests.support.processes.node import Ground, until

SERVICE = f"""
service: files
shell: exec {sys.executable} -m http.server $PORT --bind 127.0.0.1
strip_path: true
"""
#: Breaks a method of the gateway's proxy while the file `broken` exists.
SITE = """
import os, sys

if "grampus.gateway" in sys.orig_argv:
    from grampus.gateway.proxy import Proxy

    def broken(*args, original=Proxy.{method}, **options):
        assert not os.path.exists(os.environ["TMPDIR"] + "/broken")
        return original(*args, **options)

    Proxy.{method} = broken
"""


def check_reported(ground, reason):
    done = ground.cli("service", "apply", str(ground.write("files.yaml", SERVICE)), "--wait")
    assert "is ready" not in done.stderr
    assert (done.returncode, reason in done.stderr) == (1, True), done.stderr
    status = ground.cli("cluster", "status")
    assert reason in status.stdout + status.stderr


@pytest.mark.rotates("method")
@pytest.mark.parametrize("method", ["__init__", "listen"])
def test_a_gateway_that_crashes_is_reported_until_it_works(method, tmp_path):
    ground = Ground(tmp_path)
    ground.write("sitecustomize.py", SITE.format(method=method))
    ground.env["PYTHONPATH"] = f"{tmp_path}:{ground.env['PYTHONPATH']}"
    broken = ground.write("tmp/broken", "")
    node = ground.start()
    try:
        node.ready()
        check_reported(ground, "the gateway keeps crashing")
        broken.unlink()
        with ground.client() as client:
            service = client.service("files")
            until(lambda: not service.info().url_problem)
            assert httpx.get(service.url, headers=service.headers(), timeout=60).is_success
            assert "gateway" not in str(client.cluster().advice)
    finally:
        node.kill()
        ground.kill_all()


def test_a_taken_port_is_reported(tmp_path):
    ground, port = Ground(tmp_path), free_port()
    ground.env["GRAMPUS_GATEWAY"] = str(port)
    with socket.create_server(("127.0.0.1", port)), ground.up():
        check_reported(ground, "Address already in use")
