"""The files and packages of a folder of notes, in interpreters and in tasks of a real node."""

from __future__ import annotations

import json
from contextlib import closing, suppress

import httpx
import pytest

from grampus.domain.run import RunState
from grampus.errors import NotFound
from tests.support.processes.node import Ground, until
from tests.support.samples.notebooks import notebook
from tests.support.samples.wheels import make_wheel

pytestmark = [pytest.mark.workbench, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("folders"))
    with ground.up(slots=4):
        yield ground


@pytest.fixture
def client(ground):
    with ground.client() as client:
        yield client


def log_of(client, run):
    return "".join(piece.text for piece in client.logs(run))


def text_of(client, path):
    with suppress(NotFound):
        return client.notes.get(path).content.decode()
    return None


def test_tasks_read_and_write_the_folder_of_their_note(ground, client):
    client.notes.put("data/rows.csv", "1,2")
    client.notes.put("sums/helpers.py", "def total(text): return sum(map(int, text.split(',')))")
    write = "import helpers\nopen(to, 'w').write(str(helpers.total(open(source).read()) + 1))"
    cells = "source, to, ok = '../data/rows.csv', 'a.txt', True", write, "assert ok"
    client.notes.put("sums/sum.ipynb", notebook(*cells))
    flow = """
workflow: sums
on_failure: continue
tasks:
  write: {notebook: {path: sums/sum.ipynb, folder: write}}
  read: {notebook: {path: sums/sum.ipynb, params: {source: a.txt, to: b.txt}}, after: [write]}
  fails: {notebook: {path: sums/sum.ipynb, folder: write, params: {to: c.txt, ok: false}}}
  none: {notebook: {path: sums/sum.ipynb, folder: none}}
"""
    run = client.start(ground.write("sums.yaml", flow), wait=True)
    states = [client.task(run, name).state.name for name in ("write", "read", "fails", "none")]
    log = log_of(client, run)
    assert states == ["SUCCEEDED", "SUCCEEDED", "FAILED", "FAILED"], log
    assert [text_of(client, f"sums/{name}.txt") for name in "abc"] == ["4", None, None]
    assert "saved as notes: sums/a.txt" in log
    assert "not saved, because the task has `folder: read`: sums/b.txt" in log
    assert [each.name for each in client.files(run, "read").items] == ["unsaved/sums/b.txt"]
    assert "No module named 'helpers'" in log
    executed = json.loads(client.result_bytes(run, "read"))
    assert [each for each in executed["metadata"].values() if "notes_revision" in each]


def test_what_a_cell_installs_is_there_for_a_task(ground, client, tmp_path):
    import websocket

    from tests.support.processes.workbench_ground import Page

    extension = {"whale-1.0.data/data/share/jupyter/labextensions/whale-view/package.json": "{}"}
    for wheel in (
        make_wheel(tmp_path, "whale", "sound = 'song'", more=extension),
        make_wheel(tmp_path, "krill", "count = 7"),
    ):
        client.notes.put(f"sea/wheels/{wheel.name}", wheel.read_bytes())
    client.notes.put("sea/requirements.txt", "--no-index\n--find-links wheels\nkrill\n")
    client.notes.put("sea/n.ipynb", notebook("import krill, whale; [krill.count, whale.sound]"))

    client.interpreters.start_workbench()
    service = client.service("grampus.workbench")
    service.wait(120)
    headers = {"Authorization": f"Bearer {service.token()}"}
    api = f"{service.info().url.rstrip('/')}/api"
    body = {"path": "sea/n.ipynb", "name": "", "type": "notebook", "kernel": {"name": "python3"}}
    session = httpx.post(f"{api}/sessions", json=body, headers=headers, timeout=120).json()
    url = f"{api}/kernels/{session['kernel']['id']}"
    socket_url = url.replace("http", "ws", 1)

    def connect():
        with suppress(websocket.WebSocketBadStatusException):
            return Page(socket_url, headers)

    def notice(key):
        with closing(websocket.create_connection(f"{socket_url}/status", header=headers)) as status:
            return next((n for n in json.loads(status.recv())["notices"] if n["key"] == key), None)

    with closing(until(connect, every=0.5)) as page:
        assert page.run("import krill; krill.count") == "7"
        assert "krill" in notice("packages")["detail"]
        assert "Successfully installed" in page.run("%pip install --no-index -f wheels whale")
        until(lambda: "whale==1.0" in (text_of(client, "sea/packages.lock") or ""))
        assert "whale-view" in until(lambda: notice("extensions"))["text"]
        run = client.wait(client.notes.run("sea/n.ipynb"))
        assert run.state == RunState.SUCCEEDED, log_of(client, run)
        assert client.result(run, "notebook") == [7, "song"]

        client.notes.put("sea/requirements.txt", "--no-index\nnone-such\n", replace=True)
        assert httpx.post(f"{url}/packages/reset", headers=headers).status_code == 204
        find = "import importlib.util as u; [u.find_spec('whale'), 'krill' in dir()]"
        assert page.run(find) == "[None, False]"
        assert notice("packages")["kind"] == "warning"
        assert "none-such" in notice("packages")["text"]
        until(lambda: text_of(client, "sea/packages.lock") is None)
    failed = client.wait(client.notes.run("sea/n.ipynb"))
    assert "the packages of sea/n.ipynb cannot be installed" in failed.failure.error
