"""Values arrive unchanged on a real node, and never run as code."""

import pytest

from tests.acceptance.experiments.test_tracking import client as client
from tests.acceptance.experiments.test_tracking import printed, run_of
from tests.support.processes import database_servers
from tests.support.processes.node import Ground


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("values"))
    with ground.up(slots=2):
        yield ground


ORDERED = """
from grampus import shell, task, workflow

@task
def keys(given: dict):
    return "".join(given)

@task
def names(**given):
    return "".join(given)

@workflow
def ordered(default: dict = {"z": 1, "a": 2}):
    keys({"z": 1, "a": 2})
    keys(default)
    keys.map([{"z": 1, "a": 2}])
    names(z=1, a=2)
    shell("echo {{ params.default | tojson }}", name="show")
"""


def test_dicts_keep_their_order(ground, client):
    run = run_of(ground, client, "ordered.py", ORDERED)
    found = [client.result(run, task) for task in ("keys", "keys_2", "keys_3", "names")]
    assert found == ["za", "za", ["za"], "za"]
    assert printed(client, run, "show") == '{"z":1,"a":2}\n'


ROWS = """
workflow: rows
tasks:
  read: {sql: {url: "URL", statement: "SELECT decode('00ff', 'hex') AS h, sum(10::bigint) AS s"}}
  whole:
    when: "{{ tasks.read.output[0].s > 9 and tasks.read.output[0].s == '10' }}"
    sql:
      url: "sqlite://"
      statement: CREATE TABLE t (h, s); INSERT INTO t (h, s) VALUES :r; SELECT hex(h) h, s FROM t
      params: {r: "{{ tasks.read.output }}"}
  rows:
    map: "{{ tasks.read.output }}"
    sql: {url: "sqlite://", statement: "SELECT hex(:h) h", params: {h: "{{ item.h | d(0) }}"}}
  cells:
    map: "{{ tasks.read.output | map(attribute='h') | list }}"
    sql: {url: "sqlite://", statement: "SELECT hex(:h) h", params: {h: "{{ item }}"}}
"""


@pytest.mark.database("postgresql")
def test_bytes_and_numerics_keep_their_types(ground, client):
    text = ROWS.replace("URL", database_servers.url("postgresql"))
    run = run_of(ground, client, "rows.yaml", text)
    assert client.result(run, "read") == [{"h": "AP8=", "s": "10"}]
    assert client.result(run, "whole") == [{"h": "00FF", "s": 10}]
    assert client.result(run, "rows") == client.result(run, "cells") == [[{"h": "00FF"}]]


NESTED = """
workflow: nested
on_failure: continue
params: {code: "a; echo $((6*7))", words: two words}
tasks:
  simple: {shell: "bash -c 'echo {{ params.code }}'"}
  filtered: {shell: "eval echo {{ params.code | trim }}"}
  words: {shell: "sh -c 'echo {{ params.words }}'"}
"""


def test_a_param_does_not_run_in_an_inner_shell(ground, client):
    run = client.start(ground.write("nested.yaml", NESTED), wait=True)
    assert run.state == "FAILED"
    assert "42" not in printed(client, run.id)
    assert "part of its code" in client.task(run, "words").reason


@pytest.mark.workbench
def test_a_notebook_that_times_out_is_kept_as_far_as_it_ran(ground, client):
    nbformat = pytest.importorskip("nbformat")
    cells = map(nbformat.v4.new_code_cell, ["6 * 7", "import time; time.sleep(600)"])
    ground.write("slow.ipynb", nbformat.writes(nbformat.v4.new_notebook(cells=list(cells))))
    for timeout in (8, 30, 120):  # On a busy machine, the kernel may not have started in time.
        text = (
            f"workflow: slow\ntasks: {{nb: {{notebook: {{file: slow.ipynb}}, timeout: {timeout}}}}}"
        )
        run = run_of(ground, client, "slow.yaml", text, "FAILED")
        if "cell [2]" in (log := printed(client, run)):
            break
    assert "timeout" in log
    assert "memory" not in log
    assert "Traceback" not in log
    assert b'"42"' in client.result_bytes(run, "nb")
