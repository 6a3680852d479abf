"""Interpreters and sessions of notes over HTTP. The tests do the work of scheduler and worker."""

from __future__ import annotations

import asyncio
import base64
import json
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock
from urllib.parse import quote

import msgspec
import pytest

from grampus.api.backend import WorkerLoad
from grampus.api.notes import note_sessions
from grampus.api.notes.kernels import idlest_workers
from grampus.auth.endpoints import attempt_credential, attempt_secret, endpoint_key
from grampus.cluster.monitor import About, worker_key
from grampus.cluster.server_side.server import ClusterServer
from grampus.domain.copy_status import COPY_KEYS
from grampus.domain.run import AttemptState
from grampus.domain.service import WORKBENCH
from grampus.domain.workbench import InterpreterSetup, kernels_key
from grampus.domain.workflow import Resources
from grampus.ids import run_id_of_key
from grampus.ledger.runs.commands import (
    BeginLeadership,
    MarkWorkerSilent,
    OpenWorkerSession2,
    StartAttempts,
)
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.commands import FollowLoad, ReportHealth
from grampus.ledger.services.queries.interpreters import read_interpreter
from grampus.ledger.services.queries.services import read_service
from grampus.scheduler.core.booking.spread import pick_worker
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.server.maintenance.orphaned_interpreters import OrphanedInterpreters
from tests.integration.api_node import TOKEN, Node, play, problem_of

INTERPRETERS = "/api/v1/interpreters"
SESSIONS = f"{INTERPRETERS}/sessions"
ID = "0d3b9a52-6c1f-4a43-9d57-2f0e6a1b8c11"
PYTHON = b'{"kernels": [{"name": "python3", "display_name": "Python 3", "language": "python"}]}'
GONE = "1111aaaa-6c1f-4a43-9d57-2f0e6a1b8c11"


async def staff(node: Node) -> None:
    """Registers a worker that can run endpoints."""
    node.epoch, node.session = await node.proposer.propose(
        BeginLeadership(1, "n1", 1),
        OpenWorkerSession2(1, "w1", "i1", "m1", "b1", True, "default", 8, endpoints=50),
    )


async def begin(node: Node, run: str) -> int:
    (numbers,) = await node.proposer.propose(
        StartAttempts(2, node.epoch, node.session, run, [(0, 1)])
    )
    return int(numbers[0])


async def answer_at(node: Node, n: int, port: int = 20_001) -> None:
    report = ReportHealth(3, node.session, n, 1, True, port, "", "")
    assert await node.proposer.propose(report) == ["done"]


async def open_note(node: Node, path: str = "a.ipynb", **more: object) -> dict[str, object]:
    answer = await node.client.post(SESSIONS, json={"path": path, **more})
    assert answer.status_code == 200, answer.text
    return answer.json()


def test_an_interpreter_is_started_once_and_has_its_id_until_it_ends(tmp_path):
    async def scenario(node: Node) -> None:
        await staff(node)
        body = {"id": ID, "note": "a.ipynb"}
        first = await node.client.post(INTERPRETERS, json=body)
        assert first.status_code == 202, first.text
        assert first.json()["state"] == "WAITING"
        again = await node.client.post(INTERPRETERS, json=body | {"kernel": "ir"})
        assert again.json() == first.json()
        n = await begin(node, first.json()["run"])
        waiting = asyncio.ensure_future(
            node.client.get(f"{INTERPRETERS}/{ID}", headers={"Prefer": "wait=20"})
        )
        await asyncio.sleep(0.05)
        await answer_at(node, n)
        assert (await waiting).json()["state"] == "READY"
        (listed,) = (await node.client.get(INTERPRETERS)).json()["items"]
        assert (listed["worker"], listed["note"]) == ("w1", "a.ipynb")
        assert (await node.client.delete(f"{INTERPRETERS}/{ID}")).status_code == 204
        assert (await node.client.get(f"{INTERPRETERS}/{ID}")).json()["state"] == "STOPPING"
        await node.finish(n, AttemptState.CANCELLED)
        assert (await node.client.get(f"{INTERPRETERS}/{ID}")).json()["state"] == "ENDED"
        assert (await node.client.get(INTERPRETERS)).json()["items"] == []
        answer = await node.client.get(f"{INTERPRETERS}/{GONE}")
        assert "grampus kernel list" in problem_of(answer, 404, "not-found")["detail"]

    play(tmp_path, scenario)


def test_an_interpreter_knows_its_note_and_may_use_notes_but_no_interpreters(tmp_path):
    async def scenario(node: Node) -> None:
        await staff(node)
        setup = {"person": "anna"}
        session = await open_note(node, f"churn/{GONE}", name="{{ a }}.ipynb", setup=setup)
        run = session["interpreter"]["run"]
        view = await node.reads.query(read_interpreter, run)
        assert view.setup == InterpreterSetup(note="churn/{{ a }}.ipynb", person="anna")
        assert (await node.client.get("/api/v1/runs")).json()["items"] == []
        await begin(node, run)
        token = await node.reads.query(lambda q: q.database.value("SELECT token FROM attempt"))
        secret = attempt_secret(endpoint_key(TOKEN), run, token)
        own = {"Authorization": f"Bearer {attempt_credential(run, token, secret)}"}
        for path, status in (("notes", 200), ("models", 200), ("interpreters", 401), ("runs", 401)):
            assert (await node.client.get(f"/api/v1/{path}", headers=own)).status_code == status

    play(tmp_path, scenario)


def test_people_who_open_a_note_at_once_get_one_interpreter(tmp_path):
    async def scenario(node: Node) -> None:
        found = await asyncio.gather(*(open_note(node) for _ in range(8)))
        assert len({(each["id"], each["interpreter"]["id"]) for each in found}) == 1
        assert len((await node.client.get(INTERPRETERS)).json()["items"]) == 1

    play(tmp_path, scenario)


def test_an_interpreter_is_started_by_the_next_who_opens_the_note(tmp_path, monkeypatch):
    """The server dies between taking the key and starting the run."""

    async def scenario(node: Node) -> None:
        put = ClusterServer.txn

        async def die(self, *args, **more):
            await put(self, *args, **more)
            raise SystemError

        monkeypatch.setattr(ClusterServer, "txn", die)
        assert (await node.client.post(SESSIONS, json={"path": "a.ipynb"})).status_code == 500
        monkeypatch.undo()
        assert (await node.client.get(INTERPRETERS)).json()["items"] == []
        one, other = await asyncio.gather(open_note(node), open_note(node))
        assert one == other
        assert len((await node.client.get(INTERPRETERS)).json()["items"]) == 1

    play(tmp_path, scenario)


def test_a_note_gets_a_new_interpreter_with_a_new_id(tmp_path):
    async def scenario(node: Node) -> None:
        first = await open_note(node)
        await node.client.delete(f"{INTERPRETERS}/{first['interpreter']['id']}")
        assert (await node.client.get(SESSIONS)).json()["items"] == []
        second = await open_note(node)
        assert second["interpreter"]["id"] != first["interpreter"]["id"]
        # So is one whose run was deleted since.
        run = second["interpreter"]["run"]
        await node.client.delete(f"{INTERPRETERS}/{second['interpreter']['id']}")
        assert (await node.client.delete(f"/api/v1/runs/{run}")).status_code == 204
        third = await open_note(node)
        assert third["interpreter"]["id"] != second["interpreter"]["id"]

    play(tmp_path, scenario)


def test_a_session_follows_its_note_and_gets_other_kernels(tmp_path):
    async def scenario(node: Node) -> None:
        session = await open_note(node)
        at = f"{SESSIONS}/{session['id']}"
        moved = (await node.client.patch(at, json={"path": "b/c.ipynb"})).json()
        assert moved == session | {"path": "b/c.ipynb"}
        assert await open_note(node, "b/c.ipynb") == moved
        changed = (await node.client.patch(at, json={"kernel": "ir", "group": "gpu"})).json()
        assert changed["interpreter"]["id"] != session["interpreter"]["id"]
        assert changed["interpreter"]["kernel"] == "ir"
        assert changed["interpreter"]["group"] == "gpu"
        other = await open_note(node, "other.ipynb", interpreter=changed["interpreter"]["id"])
        assert other["interpreter"] == changed["interpreter"]
        problem_of(await node.client.patch(at, json={"interpreter": GONE}), 404, "not-found")
        assert (await node.client.delete(at)).status_code == 204
        assert (await node.client.get(SESSIONS)).json()["items"] == []
        problem_of(await node.client.delete(at), 404, "not-found")

    play(tmp_path, scenario)


def test_a_session_stays_listed_while_its_kernel_is_changed(tmp_path, monkeypatch):
    async def scenario(node: Node) -> None:
        session = await open_note(node)
        start, seen = note_sessions.start_interpreter, []

        async def look():
            items = (await node.client.get(SESSIONS)).json()["items"]
            seen.append([each["interpreter"]["kernel"] for each in items])

        async def start_slowly(*arguments):
            await look()
            await start(*arguments)
            await look()

        monkeypatch.setattr(note_sessions, "start_interpreter", start_slowly)
        new = (await node.client.patch(f"{SESSIONS}/{session['id']}", json={"kernel": "ir"})).json()
        await node.client.delete(f"{INTERPRETERS}/{new['interpreter']['id']}")
        await look()
        assert seen == [["python3"], ["ir"], []]

    play(tmp_path, scenario)


def test_pages_that_open_a_note_at_once_end_with_one_interpreter(tmp_path):
    """JupyterLab opens a session at a random path, and moves it to the note."""

    async def scenario(node: Node) -> None:
        one, other = await open_note(node, "random-1"), await open_note(node, "random-2")
        assert one["interpreter"]["id"] != other["interpreter"]["id"]
        moved = [
            (await node.client.patch(f"{SESSIONS}/{each['id']}", json={"path": "a.ipynb"})).json()
            for each in (one, other)
        ]
        assert {each["interpreter"]["id"] for each in moved} == {one["interpreter"]["id"]}
        (session,) = (await node.client.get(SESSIONS)).json()["items"]
        assert session["path"] == "a.ipynb"
        # The page of the other one still knows its session by its own id.
        renamed = await node.client.patch(f"{SESSIONS}/{other['id']}", json={"path": "b.ipynb"})
        assert renamed.json()["path"] == "b.ipynb"
        listed = (await node.client.get(INTERPRETERS)).json()["items"]
        assert [each["note"] for each in listed] == ["b.ipynb", "random-2"]

    play(tmp_path, scenario)


async def write_kernels(node: Node, place: str, value: bytes = PYTHON) -> None:
    at = f"/api/v1/kv/%2Fgrampus%2Fkernels%2F{place.replace('/', '%2F')}"
    assert (await node.client.put(at, content=value)).status_code == 200


def test_kernels_are_those_that_workers_have(tmp_path):
    async def scenario(node: Node) -> None:
        await write_kernels(node, "gpu/w2")
        await write_kernels(node, "default/w1")
        await write_kernels(node, "gpu/w3", b"nonsense")
        items = (await node.client.get(f"{INTERPRETERS}/kernels")).json()["items"]
        assert [(k["group"], k["name"], k["workers"]) for k in items] == [
            ("default", "python3", ["w1"]), ("gpu", "python3", ["w2"]),
        ]  # fmt: skip

    play(tmp_path, scenario)


def test_opening_the_workbench_wakes_its_notebook_server(tmp_path):
    async def scenario(node: Node) -> None:
        await staff(node)
        await write_kernels(node, "default/w1")
        await node.client.post("/api/v1/workbench")
        first = await node.reads.query(read_service, WORKBENCH)
        await node.client.post("/api/v1/workbench")
        assert (await node.reads.query(read_service, WORKBENCH)).members == first.members
        await answer_at(node, await begin(node, first.members[0].run))
        await node.proposer.propose(FollowLoad(4, WORKBENCH, 0, "no requests"))
        assert (await node.reads.query(read_service, WORKBENCH)).replicas == 0
        await node.client.post("/api/v1/workbench")
        assert (await node.reads.query(read_service, WORKBENCH)).replicas == 1

    play(tmp_path, scenario)


def test_a_notebook_server_may_use_interpreters_while_it_runs_and_nothing_else(tmp_path):
    async def scenario(node: Node) -> None:
        await staff(node)
        refused = await node.client.post("/api/v1/workbench")
        assert "pip install" in problem_of(refused, 409, "conflict")["detail"]
        await write_kernels(node, "gpu/w2")
        refused = await node.client.post("/api/v1/workbench")
        advice = "only in: gpu. Start another worker with `--group default`"
        assert advice in problem_of(refused, 409, "conflict")["detail"]
        await write_kernels(node, "default/w1")
        started = await node.client.post("/api/v1/workbench")
        assert started.status_code == 200, started.text
        assert started.json()["created"]
        assert not (await node.client.post("/api/v1/workbench")).json()["created"]
        service = await node.reads.query(read_service, "grampus.workbench")
        run = service.members[0].run
        n = await begin(node, run)
        token = await node.reads.query(lambda q: q.database.value("SELECT token FROM attempt"))
        secret = attempt_secret(endpoint_key(TOKEN), run, token)

        async def status(path: str, text: str) -> int:
            headers = {"Authorization": f"Bearer {text}"}
            return (await node.client.get(path, headers=headers)).status_code

        valid = attempt_credential(run, token, secret)
        assert await status(INTERPRETERS, valid) == 200
        assert await status(SESSIONS, valid) == 200
        for path in ("/api/v1/runs", "/api/v1/kv", "/api/v1/interpretersx"):
            assert await status(path, valid) == 401
        for wrong in (f"{valid}x", attempt_credential(run, token + 1, secret), "attempt..9.x"):
            assert await status(INTERPRETERS, wrong) == 401
        # The secret of an interpreter, whose cells may read it, opens no interpreters.
        interpreter = run_id_of_key(ID)
        await node.client.post(INTERPRETERS, json={"id": ID})
        await begin(node, interpreter)
        (view,) = await node.reads.query(RunQueries.tasks, interpreter)
        token = await node.reads.query(lambda q: q.database.value("SELECT max(token) FROM attempt"))
        secret = attempt_secret(endpoint_key(TOKEN), interpreter, token)
        assert view.attempts
        assert await status(INTERPRETERS, attempt_credential(interpreter, token, secret)) == 401
        assert await status("/api/v1/kv", attempt_credential(interpreter, token, secret)) == 200
        await node.finish(n, AttemptState.FAILED)
        assert await status(INTERPRETERS, valid) == 401

    play(tmp_path, scenario)


def test_an_interpreter_that_waits_says_why_no_worker_takes_it(tmp_path):
    async def scenario(node: Node) -> None:
        await staff(node)
        answer = await node.client.post(INTERPRETERS, json={"id": ID})
        assert answer.status_code == 202, answer.text
        found = (await node.client.get(f"{INTERPRETERS}/{ID}")).json()
        assert found["state"] == "WAITING"
        # This server has no scheduler, and that is why.
        assert found["reason"] == "no scheduler runs on this server now: nothing starts"

    play(tmp_path, scenario)


def test_notes_of_a_synced_folder_get_its_worker(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        link = b'{"folder": "/home/ada/churn", "worker": "w7", "group": "laptops"}'
        await node.client.put("/api/v1/kv/%2Fgrampus%2Ffolders%2Fchurn", content=link)
        await node.client.put("/api/v1/kv/%2Fgrampus%2Ffolders%2Fchurn%2Fa", content=b"{")
        for note, group, wanted in (
            ("churn/a/b.ipynb", "default", ("/home/ada/churn", "laptops")),
            ("churn/gpu.ipynb", "gpu", ("", "gpu")),
            ("churn2/b.ipynb", "default", ("", "default")),
        ):
            found = (await open_note(node, note, group=group))["interpreter"]
            assert (found["folder"], found["group"]) == wanted

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    ("own_files", "chosen", "in_a_tie", "under_load"),
    [
        ({}, "", "w2", "w1"),
        ({"only_here": 1}, "", "w3", "w3"),
        ({"has_private": True}, "", "w3", "w3"),
        ({"only_here": 1}, "w2", "w2", "w2"),
    ],
)
def test_which_worker_an_interpreter_gets(tmp_path, own_files, chosen, in_a_tie, under_load):
    async def scenario(node: Node) -> None:
        async def put(key, value):
            assert (
                await node.client.put(f"/api/v1/kv/{quote(key, safe='')}", json=value)
            ).is_success

        kernel = {"name": "python3", "display_name": "Python", "language": "python"}
        for name in ("w1", "w2", "w3"):
            await put(kernels_key("default", name), {"kernels": [kernel]})
        copies = {"anna/w3": own_files, "anna/w2": {}, "ben/w1": {}, "anna/gone": {"only_here": 1}}
        for at, (key, fields) in enumerate(copies.items()):
            person, worker = key.split("/")
            report = {"person": person, "worker": worker, "only_here": 0, "at": at}
            await put(COPY_KEYS + key.encode(), report | fields)
        setup = {"person": "anna", "secrets": ["crm"], "worker": chosen}
        run = (await open_note(node, setup=setup))["interpreter"]["run"]
        workflow, version, *_ = await node.reads.query(RunQueries.run_inputs, run)
        graph = await node.reads.query(RunQueries.graph, workflow, version)
        assert graph.secrets_of(0).for_notes == ("secrets.crm",)
        workers = [WorkerCapacity(n, f"w{n}", "default", 1, 1) for n in (1, 2, 3)]
        for load, expected in ((8, in_a_tie), (95, under_load)):
            workers[1].bookings.measured = workers[2].bookings.measured = load, 0
            assert pick_worker(workers, graph.endpoints[0]).name == expected
        assert pick_worker(workers[:1], graph.endpoints[0]).name == "w1"

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    ("kernel", "expected"), [("python3", ""), ("spark-local", "w2"), ("spark-service", "w3")]
)
def test_a_kernel_starts_where_it_is_installed_and_near_spark(
    tmp_path, monkeypatch, kernel, expected
):
    async def scenario(node: Node) -> None:
        for worker, more in {"w1": [], "w2": ["spark-local"], "w3": []}.items():
            names = ["python3", "spark-service", *more]
            kernels = [{"name": name, "display_name": "", "language": ""} for name in names]
            key = quote(kernels_key("default", worker), safe="")
            await node.client.put(f"/api/v1/kv/{key}", json={"kernels": kernels})
        run = (await open_note(node, kernel=kernel))["interpreter"]["run"]
        assert (await node.reads.query(read_interpreter, run)).setup.worker == expected

    replicas = [SimpleNamespace(workflow="spark", worker="w3")]
    monkeypatch.setattr("grampus.api.notes.interpreters.list_endpoints", lambda _: replicas)
    play(tmp_path, scenario)


def test_of_the_workers_that_have_a_kernel_the_idlest_are_chosen():
    loads = {"busy": (90, 100), "full": (0, 10), "idle": (5, 100), "close": (12, 100)}
    stored = {}
    for name, (cpu, free) in loads.items():
        about = About(name, "", 1, 0, 0, cpu, free, total_memory=100)
        stored[worker_key("default", name)] = SimpleNamespace(value=msgspec.json.encode(about))
    keys = SimpleNamespace(
        get=AsyncMock(side_effect=lambda key: SimpleNamespace(item=stored.get(key)))
    )
    assert asyncio.run(idlest_workers(keys, "default", [*loads, "silent"])) == ["idle", "close"]


def test_the_key_has_the_latest_heartbeat_and_a_lost_interpreter_ends(tmp_path):
    async def scenario(node: Node) -> None:
        await staff(node)
        interpreter = (await open_note(node))["interpreter"]
        await answer_at(node, await begin(node, interpreter["run"]))
        key, revisions = f"/grampus/interpreters/{interpreter['id']}", set()
        for heartbeat in (100, 200):
            node.status.loads[node.session] = WorkerLoad(heartbeat=heartbeat)
            one = (await node.client.get(f"/api/v1/kv/{quote(key, safe='')}")).json()
            page = (await node.client.get("/api/v1/kv", params={"prefix": key})).json()
            assert (page["items"], json.loads(base64.b64decode(one["value"]))["heartbeat"]) == (
                [one],
                heartbeat,
            )
            revisions.add(page["revision"])
        assert len(revisions) == 1

        sql, clock = "SELECT registered FROM session", SimpleNamespace(now=lambda: 9)
        registered = await node.reads.query(lambda queries: queries.database.value(sql))
        await node.proposer.propose(MarkWorkerSilent(4, node.epoch, node.session, registered))
        ending = OrphanedInterpreters(node.proposer, node.reads, clock, 5000)
        for ticks, pause, state in ((7000, 5, "UNREACHABLE"), (12000, 30, "ENDED")):
            clock.ticks = lambda ticks=ticks: ticks
            assert await ending._end_lost() == pause
            found = await node.client.get(f"/api/v1/interpreters/{interpreter['id']}")
            assert found.json()["state"] == state

    play(tmp_path, scenario)


def test_working_copies_are_listed_without_damaged_keys(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        report = '{"person": "ada", "worker": "w2", "only_here": 3, "at": %d}'
        for name, value in (("w2", report % 5), ("w3", "[]"), ("w4", report % 10**18)):
            await node.client.put(f"/api/v1/kv/%2Fgrampus%2Fcopies%2Fada%2F{name}", content=value)
        (found,) = (await node.client.get(f"{INTERPRETERS}/copies")).json()["items"]
        assert (found["person"], found["worker"], found["only_here"]) == ("ada", "w2", 3)


def test_a_kernel_gets_the_memory_and_gpus_that_it_asks_for(tmp_path):
    async def scenario(node: Node) -> None:
        for wrong in ({"memory": "lots"}, {"memory": "16"}, {"gpu": 1.5}, {"gpu": 0.01}):
            refused = await node.client.post(INTERPRETERS, json={"setup": wrong})
            problem_of(refused, 422, "invalid-input")
        setup = {"memory": "2Gi", "gpu": 0.5}
        started = (await node.client.post(INTERPRETERS, json={"setup": setup})).json()
        assert (started["memory"], started["gpu"]) == (2 << 30, 0.5)
        name, version, *_ = await node.reads.query(RunQueries.run_inputs, started["run"])
        (task,) = (await node.reads.query(RunQueries.graph, name, version)).tasks
        assert task.resources == Resources(memory=2 << 30, gpu=500, enforce=True)

    play(tmp_path, scenario)


def test_a_notebook_is_scheduled_with_what_it_asks_for(tmp_path):
    async def scenario(node: Node) -> None:
        cell = {"cell_type": "code", "source": "rows = 1", "metadata": {"tags": ["parameters"]}}
        metadata = {
            "kernelspec": {"name": "python3--gpu--_gpu"},
            "grampus_interpreter": {"secrets": ["crm"], "memory": "1Gi", "gpu": 2},
        }
        note = {"nbformat": 4, "nbformat_minor": 4, "metadata": metadata, "cells": [cell]}
        for path in ("a/x.ipynb", "b/x.ipynb"):
            assert (await node.client.put(f"/api/v1/notes/{path}", json=note)).is_success
        schedules = "/api/v1/workbench/schedules"
        body = {"path": "a/x.ipynb", "cron": "0 6 * * 1", "params": {"rows": "5"}}
        applied = await node.client.post(schedules, json=body)
        assert "secret put crm --for grampus.notes" in applied.json()["note"]
        (task,) = (await node.reads.query(RunQueries.workflow, "note_x")).definition.tasks
        assert (task.group, task.secrets) == ("gpu", ("crm",))
        assert (task.resources.memory, task.resources.gpu) == (1 << 30, 2000)
        assert task.action.report
        draft = (await node.client.get(schedules, params={"path": "a/x.ipynb"})).json()
        assert draft["cron"] == "0 6 * * 1"
        assert draft["params"] == [{"name": "rows", "default": "1", "text": "5"}]
        taken = await node.client.post(schedules, json=body | {"path": "b/x.ipynb"})
        assert "choose another name" in problem_of(taken, 409, "conflict")["detail"]
        wrong = await node.client.post(schedules, json=body | {"cron": "often"})
        problem_of(wrong, 422, "invalid-input")

    play(tmp_path, scenario)
