"""The processes and connections behind the Spark kernels, with an echo server in Spark's place."""

import asyncio
import json
import os
import socket
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from grampus.errors import Refused
from grampus.http_client.address import Address
from grampus.tasks.notebook.spark import servers
from grampus.tasks.spark_server import launch, tunnel
from tests.support.ports import free_port
from tests.support.waiting import until
from tests.unit.scheduler.test_spark import java

GREETING = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
ECHO = f"""#!{sys.executable} -S
import os, socket, sys
conf = dict(line.strip().split("=", 1) for line in open(sys.argv[8]))
assert "spark.wrong" not in conf, "invalid setting"
open("_SUCCESS", "w").write(str(os.getpid()))
open("udf-path", "w").write(os.environ.get("PYTHONPATH", ""))
server = socket.create_server(("127.0.0.1", int(conf["spark.connect.grpc.binding.port"])))
while True:
    with server.accept()[0] as client:
        client.sendall(client.recv({len(GREETING)}, socket.MSG_WAITALL))
"""
PYSPARK = """
import sys, warnings
from tests.support.fakes import fake_spark_connect as fake
__version__, server = "4.0.0", fake.Server()
sys.modules.update(fake.modules(server))
sql = sys.modules["pyspark.sql"]
warnings.warn("PySpark does not yet fully support pandas >= 3.0.0", FutureWarning)
"""


@pytest.fixture(autouse=True)
def _spark(tmp_path, monkeypatch):
    home = tmp_path / "pyspark"
    home.mkdir()
    monkeypatch.setenv("JAVA_HOME", str(java(home, "17")))
    (home / "__init__.py").write_text(PYSPARK)
    (home / "bin" / "spark-submit").write_text(ECHO)
    (home / "bin" / "spark-submit").chmod(0o755)
    monkeypatch.setenv("PYTHONPATH", f"{tmp_path}:{Path(__file__).parents[3]}", prepend=":")
    monkeypatch.setattr(launch, "find_spark", lambda: home)


def port_of(server):
    def find():
        with suppress(OSError):
            return urlsplit(server.find()).port

    return until(find)


def echo(port):
    with socket.create_connection(("127.0.0.1", port), 60) as client:
        client.sendall(GREETING)
        with client.makefile("rb") as answer:
            return answer.read()


def test_a_local_spark_starts_in_the_folder_and_again_after_a_crash(tmp_path, monkeypatch):
    server = servers.LocalServer(tmp_path)
    for name, why in (("spark.wrong", "invalid setting"), ("spark.master", "spark.authenticate")):
        server.conf[name] = "spark://big:7077"
        with pytest.raises(Refused, match=why):
            port_of(server)
    assert port_of(server) == port_of(server)
    pid = int((tmp_path / "_SUCCESS").read_text())
    assert os.getpgid(pid) != os.getpgrp(), "interrupting a cell would end Spark"
    os.kill(pid, 9)
    until(lambda: not server.is_running)
    monkeypatch.delenv("PYTHONPATH")
    assert echo(port_of(server)) == GREETING
    assert (tmp_path / "udf-path").read_text() == str(tmp_path)
    server.stop()
    assert not server.is_running


def test_the_service_admits_its_own_machine_and_authors_through_the_gateway(tmp_path, monkeypatch):
    port, added = free_port(), [b""]

    async def gateway(reader, writer):
        service = await asyncio.open_connection("127.0.0.1", port)
        service[1].write(await reader.readline() + added[0])
        await tunnel.join((reader, writer), service)

    async def scenario():
        with closing(await asyncio.start_server(gateway, "127.0.0.1", 0)) as listening:
            url = f"http://127.0.0.1:{listening.sockets[0].getsockname()[1]}/"
            monkeypatch.setattr(servers, "_find_gateway", lambda: Address(url, "credential", None))
            await asyncio.to_thread(use)

    def use():
        server = servers.ServiceServer(str(tmp_path / "not-here"))
        for headers in (b"wrong", b"s\r\nGrampus-Role: operator"):
            added[0] = b"Grampus-Secret: %b\r\n" % headers
            with pytest.raises(Refused, match="author role"):
                server.find()
        for headers in (b"s", b"s\r\nGrampus-Role: author"):
            added[0] = b"Grampus-Secret: %b\r\n" % headers
            assert server.find().endswith(";token=t0ken")
            assert (echo(port_of(server)), server.is_here) == (GREETING, False)

    env = {"GRAMPUS_SERVICE_SECRET": "s", "SPARK_CONNECT_AUTHENTICATE_TOKEN": "t0ken"}
    with subprocess.Popen(
        [sys.executable, "-c", "from grampus.spark import serve; serve()"], cwd=tmp_path,
        env={**os.environ, **env, "PORT": str(port)},
    ) as service:  # fmt: skip
        try:
            until(lambda: launch.is_listening(port))
            assert echo(port) == GREETING
            asyncio.run(scenario())
        finally:
            service.terminate()


@pytest.mark.workbench
def test_the_kernel_has_spark_ready_and_takes_it_along_when_it_ends(tmp_path):
    from tests.support.processes.workbench_ground import Page, interpreter

    with interpreter(tmp_path, "--kernel", "spark-local") as running:
        assert running.request("GET")["name"] == "spark-local"
        url = f"ws://127.0.0.1:{running.port}/workbench/api/kernels/{running.id}"
        with closing(Page(url, running.headers)) as page:
            assert page.run("print(type(spark).__name__)") == "SparkSession\n"
            assert "1 of 4 tasks" in page.run("%%sql\nslow")
            port = urlsplit(page.run("print(spark.client.remote)")).port
        assert launch.is_listening(port)
    until(lambda: not launch.is_listening(port))


@pytest.mark.workbench
def test_a_task_has_the_spark_kernel_too():
    from grampus.tasks.notebook.execution import NOTEBOOK_FIELD, execute

    cell = {"cell_type": "code", "source": "type(spark).__name__", "metadata": {}, "outputs": []}
    metadata = {"kernelspec": {"name": "spark-service--big", "display_name": ""}}
    note = {"nbformat": 4, "nbformat_minor": 4, "metadata": metadata, "cells": [cell]}
    done = json.loads(execute("a", json.dumps(note).encode(), {}, None, None))
    assert done["metadata"][NOTEBOOK_FIELD]["result"] == "SparkSession"
