"""Rates, delays, events and services without a port, on a real node."""

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from grampus.errors import InvalidInput
from grampus.sdk.loading.yaml.file import read_yaml
from tests.support.processes.node import Ground
from tests.support.waiting import until


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("paced"))
    with ground.up():
        ground.wait_for_version()
        yield ground


class TooMany(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(429)
        self.send_header("Retry-After", "1800")
        self.end_headers()


def start(ground, text):
    done = ground.cli("run", "start", str(ground.write("flow.yaml", text)))
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def test_a_task_that_waits_for_a_rate_says_so(ground):
    assert "rate of 1/1h" in ground.cli("pool", "set", "crm", "5", "--rate", "1/h").stderr
    run = start(ground, "workflow: paced\ntasks: {t: {shell: 'true', map: [1, 2], pool: crm}}")
    with ground.client() as client:
        until(lambda: "pool crm has a rate of 1/1h" in str(client.explain(run)))
        with pytest.raises(InvalidInput, match="such as 60/1m"):
            client.pools.set("crm", 1, rate="60")
        assert client.pools.set("crm", 4).rate == "1/1h"
        assert client.pools.set("crm", 4, rate="none").rate is None
        assert client.wait(run, timeout=60).state == "SUCCEEDED"


def test_http_and_python_tasks_wait_as_long_as_they_are_asked(ground):
    ground.write("busy.py", "import grampus\ndef f():\n    raise grampus.NotYet('no', delay='30m')")
    with HTTPServer(("127.0.0.1", 0), TooMany) as server, ground.client() as client:
        threading.Thread(target=server.handle_request, daemon=True).start()
        tasks = f"{{a: {{http: 'http://127.0.0.1:{server.server_port}'}}, b: {{python: 'busy:f'}}}}"
        run = start(ground, f"workflow: asked\ndefaults: {{retry: 1}}\ntasks: {tasks}")
        until(lambda: all(task.state == "RETRYING" for task in client.tasks(run)))
        for task in client.tasks(run):
            assert (task.due - task.attempts[0].started).total_seconds() >= 1800


def test_a_service_without_a_port_is_updated_and_restarted(ground):
    log, stop = ground.folder / "starts", ground.folder / "stop"
    for version in "12":
        script = f"echo {version} >> {log}; until rm {stop} 2>/dev/null; do sleep 0.2; done"
        text = f"service: consumer\nshell: '{script}'\nport: false\nexclusive: true\n"
        file = ground.write("consumer.yaml", text + "health: {every: 1s}")
        done = ground.cli("service", "apply", str(file), "--wait")
        assert (done.returncode, "http" in done.stderr) == (0, False), done.stderr
    stop.touch()
    until(lambda: log.read_text().split() == ["1", "2", "2"])
    assert "has no port" in ground.cli("service", "open", "consumer").stderr


@pytest.mark.parametrize("option", ["health: /up", "replicas: {max: 2}", "update: {steps: [100]}"])
def test_options_about_requests_need_a_port(option):
    _, problems = read_yaml(f"service: a\nshell: b\nport: false\n{option}", "f.yaml")
    assert "needs requests" in str(problems)


ORDERS = """
from grampus import after, context, on_event, shell, start, task, workflow

@task
def measure(order: dict, note: str):
    return [len(order["lines"]), note]

@task
def look():
    return [len(context().params["order"]["lines"]), context().params["note"]]

@workflow(dynamic=True)
def pack(order: dict, note: str):
    return look()

@workflow(
    schedule=on_event(
        "orders", overlap_by="{{ event.customer }}", followers=True,
        params={"order": "{{ event }}", "note": "{{ event.note }}"},
    )
)
def ship(order: dict, note: str):
    measured = measure(order, note)
    looked = look.options(after=[measured], when="{{ params.order.customer == 7 }}")()
    start.options(after=[looked])("pack", order=order, note=note)

@workflow(schedule=after("ship"))
def mail():
    shell("true")
"""


def test_kept_events_of_any_size_reach_their_tasks_and_followers(ground):
    sent = [[3_000_000, "large"], [1, f"<from an event: 1 bytes, {'0' * 64}>"]]
    with ground.client() as client:
        client.apply(ground.write("orders.py", ORDERS))
        client.pause_schedule("ship")
        client.pause_schedule("mail")
        events = [
            client.send_event("orders", {"customer": 7, "lines": "x" * size, "note": note}).event
            for size, note in [[1, "unwanted"], *sent]
        ]
        until(lambda: client.schedule("ship").kept == 3)
        assert "3 events kept" in ground.cli("schedule", "resume", "ship").stderr
        ground.cli("schedule", "discard", "ship", "--event", str(events[0]), "--yes")
        assert client.schedule("ship").kept == 2
        ground.cli("schedule", "replay", "ship")
        assert client.schedule("ship").kept == 0
        until(lambda: client.schedule("mail").kept == 2)
        client.resume_schedule("mail")
        assert client.replay_events("mail").count == 2
        until(lambda: len([tick for tick in client.ticks("mail") if tick.run]) == 2)
        runs = [tick.run for tick in client.ticks("ship") if tick.run][::-1]
        for task in ("measure", "look", "pack"):
            assert [client.result(run, task) for run in runs] == sent
        again = client.wait(client.submit("ship", client.run(runs[0]).params), timeout=60)
        assert client.result(again, "measure") == sent[0]
        rerun = client.wait(client.rerun(runs[0], "pack"), timeout=60)
        assert client.result(rerun, "pack") == sent[0]
        forged = client.wait(client.submit("ship", {"order": {}, "note": sent[1][1]}), timeout=60)
        assert "names an event whose run is gone" in client.task(forged, "measure").reason
