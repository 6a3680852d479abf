"""A secret that tasks print, return and raise in all forms is on no disk afterwards."""

from __future__ import annotations

import base64
import json
import os
import random
import signal
import time
from pathlib import Path
from urllib.parse import quote

import pytest

from grampus.domain.run import RunState
from grampus.domain.scalars.terminal_text import without_colours
from tests.support.processes.node import Ground, until

TOKEN = 'sk/7f9a2c41"d8e6+b035'
FORMS = {
    TOKEN,
    json.dumps(TOKEN)[1:-1],
    quote(TOKEN, safe=""),
    *(base64.b64encode(b"x" * n + TOKEN.encode()).decode()[4:24] for n in range(3)),
}
WORKFLOW = """
workflow: hides
on_failure: continue
defaults: {retry: {max: 2, delay: 0}, env: {T: "{{ secrets.crm_token }}"}}
tasks:
  prints:
    shell: 'echo "$T"; printf %s "$T" | base64 >&2; wc -c < "$F"'
    env: {F: "{{ secrets.crm_token | file }}"}
  returns: {shell: 'echo "a=$T" > "$GRAMPUS_OUTPUT"'}
  raises: {shell: 'echo "no access with $T" >&2; exit 3'}
  calls: {http: {url: "http://127.0.0.1:1/", headers: {X-Token: "{{ secrets.crm_token }}"}}}
  python: {python: "hides:use", secrets: [crm_token]}
"""
MODULE = """
import grampus

def use():
    token = grampus.context().secrets["crm_token"]
    print({"token": token}, flush=True)
    raise KeyError(token)
"""


def holders(folder: Path) -> list[str]:
    """Returns the files below the folder that contain a form of the token."""
    return [
        str(path.relative_to(folder))
        for path in folder.rglob("*")
        if path.is_file() and any(form.encode() in path.read_bytes() for form in FORMS)
    ]


def test_a_secret_is_on_no_disk_after_a_run(tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    ground.write("hides.yaml", WORKFLOW)
    ground.write("hides.py", MODULE)
    with ground.up():
        with ground.client() as client:
            client.secrets.put("crm_token", TOKEN)
        done = ground.cli("workflow", "apply", str(tmp_path / "hides.yaml"))
        assert done.returncode == 0, done.stderr
        done = ground.cli("run", "start", "hides", "--wait")
        assert TOKEN not in done.stdout + done.stderr
        shown = [
            ground.cli("run", *command, "-o", "json").stdout
            for command in (("show", "last"), ("story", "last"), ("explain", "last"))
        ]
        assert not any(form in text for text in shown for form in FORMS)
        log = ground.cli("run", "logs", "last", "prints").stdout
        assert "*" * len(TOKEN) in log
        assert str(len(TOKEN)) in log
        with ground.client() as client:
            attempts = {task.name: len(task.attempts) for task in client.tasks("last")}
        # Only a result with a secret is not tried again.
        assert attempts["returns"] == 1
        assert attempts["raises"] == 3
        done = ground.cli("cluster", "snapshot", str(tmp_path / "backup"))
        assert done.returncode == 0, done.stderr
    assert holders(tmp_path) == []


def test_the_next_attempt_after_a_change_gets_the_new_value(tmp_path: Path) -> None:
    """The leader keeps decrypted values between attempts."""
    ground = Ground(tmp_path)
    command = 'echo "n=$(printf %s "$T" | wc -c)" > "$GRAMPUS_OUTPUT"'
    task = json.dumps({"shell": command, "env": {"T": "{{ secrets.key }}"}})
    ground.write("counts.yaml", f"workflow: counts\ntasks:\n  a: {task}\n")
    with ground.up(), ground.client() as client:

        def length() -> str:
            run = client.wait(client.start("counts").id, timeout=60)
            return client.result(run.id, "a")["n"] if run.state == "SUCCEEDED" else run.state

        client.secrets.put("key", "x" * 20)
        assert ground.cli("workflow", "apply", str(tmp_path / "counts.yaml")).returncode == 0
        assert length() == "20"
        client.secrets.put("key", "y" * 21)
        assert length() == "21"
        client.secrets.put("key", "z" * 22, workflows="counts")
        assert length() == "22"
        client.secrets.delete("key", workflows="counts")
        assert length() == "21"
        client.secrets.delete("key")
        assert length() == "FAILED"


CAREFREE = r"""
workflow: NAME
tasks:
  a:
    env: {P: "{{ connections.dw.password }}", T: "{{ secrets.crm_token }}", N: "{{ secrets.pin }}"}
    shell: |
      set -x; true "$P" "$N" tiger77; set +x
      echo "$T" | sed 's/[0-9][0-9]*/\x1b[1;36m&\x1b[0m/g'
      echo '{"pin": 1, "user": "tiger7"}' > "$GRAMPUS_OUTPUT"
"""


def test_only_earlier_workflows_get_a_secret_and_their_logs_hide_it(tmp_path: Path) -> None:
    ground = Ground(tmp_path)

    def run(name: str) -> str:
        path = ground.write(f"{name}.yaml", CAREFREE.replace("NAME", name))
        assert ground.cli("workflow", "apply", str(path)).returncode == 0
        started = client.submit(name).id
        until(lambda: client.run(started).state in (RunState.SUCCEEDED, RunState.FAILED))
        return started

    with ground.up(), ground.client() as client:
        client.secrets.put("crm_token", TOKEN)
        client.secrets.put("pin", "1")
        client.connections.put("dw", "postgresql://etl:tiger7@db/dw")
        run("old")
        client.users.add("anna", "author", "etl_*")
        old, new = run("old"), run("etl_new")
        assert client.run(old).state == RunState.SUCCEEDED
        logs = ground.cli("run", "logs", old, "a")
        assert f"{'*' * len(TOKEN)}\n" in without_colours(logs.stdout)
        assert "true ****** * tiger77" in logs.stdout + logs.stderr
        assert "grampus connection allow dw --for" in ground.cli("run", "show", new).stdout


LONG = """
workflow: talks
defaults: {max_lost: 1000, env: {T: "{{ secrets.crm_token }}"}}
tasks:
  a: {shell: 'for n in $(seq 300); do echo "$n $T"; done; yes "$T" | head -c 3000000; sleep 0.2'}
  b: {shell: 'yes "$T" | head -c 3000000 >&2; echo n=1 > "$GRAMPUS_OUTPUT"', after: [a]}
"""
LIVES = 6


@pytest.mark.rotates("seed")
@pytest.mark.parametrize("seed", range(2))
def test_a_secret_is_on_no_disk_after_kills(tmp_path: Path, seed: int) -> None:
    """The node is killed while a task writes, between its end and the masks, and while files are
    masked; now and then its warden too."""
    ground, chance, runs = Ground(tmp_path), random.Random(seed), list[str]()
    path = ground.write("talks.yaml", LONG)
    for life in range(LIVES):
        node = ground.start()
        try:
            node.ready()
            with ground.client() as client:
                if not life:
                    client.secrets.put("crm_token", TOKEN)
                    done = ground.cli("workflow", "apply", str(path))
                    assert done.returncode == 0, done.stderr
                runs.append(client.submit("talks").id)
            time.sleep(chance.uniform(0.05, 1.5))
            if chance.random() < 0.3:
                os.kill(node.warden(), signal.SIGKILL)
        finally:
            node.kill()
    with ground.up(), ground.client() as client:
        until(lambda: all(client.run(run).state == RunState.SUCCEEDED for run in runs), every=0.5)
        log = ground.cli("run", "logs", runs[-1], "a").stdout
        assert TOKEN not in log
        assert "*" * len(TOKEN) in log
    assert holders(tmp_path) == []
