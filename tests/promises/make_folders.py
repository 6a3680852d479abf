"""Makes the data folders that every later version has to open, with the program of today.

    AIRFLOW_PYTHON=PATH python -m tests.promises.make_folders OUT

It is run with a released program, and its results are `COMMIT/*.tar.xz`; `test_folders.py` says
what is in them. 373c609 is the first release, without what `fill_services` adds. ee7786e has apply
version 3, without what `fill_vault` adds. e246d57 has version 4, without `flows.py`. 9c57266 has
version 5, without `alerts.py`. cef9340 has version 6 and 277d7d1 version 7, both without `team.py`.
ce5ea6d has version 8 and a snapshot of its node, without `analytics.py`. 09e5bd9 is 0.2.0, with
version 9, without `production.py`. 6317416 is 0.3.0, with version 10, without `lasting_data.py`.
dd4689c is 0.4.0, with version 11, without `safeguards.py`. 1ab573c is 0.5.0, with version 12,
without `growing_data.py`. 1ccdc8e is 0.6.0, with version 13, without `ruled_data.py`. 6ac7642 is
0.7.0, with version 14, and f225d62 is 0.8.0, with version 15. A new format version gets folders of
its own.
A task in them waits for two minutes, so they pass only after that.

Every process is killed in the middle of its work. The lines `machine` and `place` of `node.toml`
are taken away: with them a folder that lies elsewhere is a copy, which is refused.
"""

from __future__ import annotations

import contextlib
import hashlib
import hmac
import json
import os
import re
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path

import httpx

from grampus.sdk.client import Client
from tests.promises.alerts import fill_alerts
from tests.promises.analytics import evict_large_blobs, fill_analytics, provide_airflow
from tests.promises.flows import fill_flows
from tests.promises.growing_data import fill_growing_data
from tests.promises.lasting_data import fill_lasting_data
from tests.promises.production import fill_production, provide_index
from tests.promises.ruled_data import fill_ruled_data
from tests.promises.safeguards import fill_drafts_and_dates, fill_home, take_backup
from tests.promises.team import fill_team
from tests.support.ports import free_ports
from tests.support.processes.cluster import Site
from tests.support.processes.node import Ground, until

#: Of the three servers, which must not meet those of other tests.
HOSTS = {name: f"127.84.71.{number}" for number, name in enumerate("abc", 1)}
READY = r"ready (http://[0-9.]+:\d+)\n"
#: Enough for all attempts that wait for the file `go` at the same time.
SLOTS = 14
PYTHON = """
import datetime

from grampus import shell, task, workflow


@task
def count(word: str) -> int:
    print("counting", word)
    return len(word)


@task
def moment() -> tuple:
    return datetime.date(2026, 12, 18), 7


@task
def large() -> str:
    return "whale " * 100_000


@workflow
def letters(name: str = "Ann"):
    counted = [count(word) for word in ("hello", "sea")]
    moment()
    large()
    shell("echo {{ params.name }}: {{ tasks.count.output }}", name="say", after=counted)
"""
YAML = """
workflow: yearly
schedule: {cron: "0 0 1 1 *", tz: Europe/Paris, missed: none}
params: {day: {type: date, default: "{{ tick.date }}"}}
tasks:
  load: {shell: "echo load {{ params.day }}; echo rows=3 >> $GRAMPUS_OUTPUT"}
  save: {shell: "echo save {{ tasks.load.output.rows }}"}
---
workflow: broken
tasks:
  fail: {shell: "echo about to fail; exit 3", retry: 1}
  next: {shell: "true", after: fail}
---
workflow: gate
max_active_runs: 1
tasks:
  wait: {shell: "until [ -e \\"$TMPDIR/go\\" ]; do sleep 0.1; done; echo through the gate"}
  after: {shell: "echo {{ run.workflow }} is open", after: wait}
"""

SERVICE = """
service: files
shell: echo hello > index.html; exec python3 -m http.server $PORT --bind 127.0.0.1
strip_path: true
"""
#: A hook is signed with a secret, a task reads that secret and a connection, and a failure starts a
#: workflow. Nothing is ever sent to the address of the connection.
SECRET = "correct horse battery"
WAREHOUSE = "postgresql://etl:correct-horse@db.example.org/dw"
FOLLOWERS = f"""
workflow: ship
schedule: {{event: hook/orders, params: {{order: "{{{{ event.id }}}}"}}}}
params: {{order: {{type: int}}}}
tasks:
  send:
    shell: test "$KEY $DB" = "{SECRET} {WAREHOUSE}" && echo order={{{{ params.order }}}} >> $GRAMPUS_OUTPUT
    env: {{KEY: "{{{{ secrets.crm }}}}", DB: "{{{{ connections.warehouse.url }}}}"}}
---
workflow: told
params: {{alert: {{type: dict}}}}
tasks: {{tell: {{shell: "echo {{{{ params.alert.id }}}}"}}}}
"""  # noqa: E501
MODEL = """
def predict(distance):
    return distance * 2
"""
NOTE = {"cells": [], "metadata": {"title": "Zoë"}, "nbformat": 4, "nbformat_minor": 5}


def fill(client: Client, ground: Ground) -> None:
    """One run of each kind of end, one that runs, one that waits; keys."""
    client.apply(ground.write("letters.py", PYTHON))
    client.apply(ground.write("flows.yaml", YAML))
    for workflow, params in (("letters", {"name": "Zoë"}), ("yearly", {}), ("broken", {})):
        client.wait(client.submit(workflow, params).id, 60)
    running = client.submit("gate").id
    client.cancel(client.submit("gate").id)
    client.submit("gate")
    client.pause_workflow("yearly")
    for number in range(3):
        client.kv.put("/app/colour", f"blue {number}".encode())
    client.kv.put("/app/größe", b"\x00\xff")
    client.kv.put("/app/gone", b"x")
    client.kv.delete("/app/gone")
    until(lambda: client.tasks(running)[0].state == "RUNNING")
    fill_services(client, ground)
    fill_vault(client, ground)
    fill_flows(client, ground)
    fill_alerts(client, ground)
    fill_team(client, ground)
    fill_home(client, ground)


def fill_services(client: Client, ground: Ground) -> None:
    """A service that answers, and a note with two versions."""
    client.apply(ground.write("files.yaml", SERVICE))
    client.service("files").wait(timeout=60)
    first = client.notes.put("team/first.ipynb", json.dumps(NOTE | {"cells": []}).encode())
    later = json.dumps(NOTE | {"metadata": {"title": "later"}}).encode()
    client.notes.put("team/first.ipynb", later, tag=first.tag)


def fill_vault(client: Client, ground: Ground) -> None:
    """A secret, a connection, a hook, an alert rule, and a model with an alias."""
    client.secrets.put("crm", SECRET)
    client.connections.put("warehouse", WAREHOUSE)
    client.apply(ground.write("followers.yaml", FOLLOWERS))
    client.alerts.add("failed", run="told", workflows="broken")
    client.put_hook("orders", "github", "crm")
    post_order(client, 1)
    folder = ground.folder / "model"
    folder.mkdir(exist_ok=True)
    (folder / "delay.py").write_text(MODEL)
    with contextlib.chdir(folder):
        example = {"distance": [5]}
        client.models.add("delay", "delay:predict", alias="prod", example=example)


def post_order(client: Client, order: int) -> None:
    """Calls the hook as GitHub does, and waits for the run that it starts."""
    body = json.dumps({"id": order}).encode()
    digest = hmac.new(SECRET.encode(), body, hashlib.sha256).hexdigest()
    headers = {"X-GitHub-Event": "push", "X-Hub-Signature-256": f"sha256={digest}"}
    headers |= {"X-GitHub-Delivery": f"order-{order}", "Content-Type": "application/json"}
    httpx.post(client.hook_url("orders"), content=body, headers=headers).raise_for_status()
    (run,) = until(lambda: [run for run in client.runs("ship") if run.params["order"] == order])
    assert client.wait(run.id, 60).state == "SUCCEEDED"
    assert client.result(run.id, "send") == {"order": str(order)}


def listen_at(site: Site, port: int) -> None:
    site.ports = dict.fromkeys(HOSTS, port)
    site.address = lambda name: f"{HOSTS[name]}:{port}"  # type: ignore[method-assign]


def unless_absolute_link(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Such links lead to this machine's packages, and a worker makes them again."""
    return None if os.path.isabs(member.linkname) else member


def pack(folders: dict[str, Path], others: list[Path], out: Path) -> None:
    for folder in folders.values():
        evict_large_blobs(folder)
        for environments in list(folder.rglob("environments/made")):
            shutil.rmtree(environments)
        identity = folder / "node.toml"
        identity.write_text(re.sub(r"(?m)^(machine|place) = .*\n", "", identity.read_text()))
        # The last one has paths of this machine, and is written again at each start.
        for leftover in ("lock", "ledger/ledger.db-shm", "hidden-paths.json"):
            (folder / leftover).unlink(missing_ok=True)
    with tarfile.open(out, "w:xz") as archive:
        for name, folder in folders.items():
            archive.add(folder, name, filter=unless_absolute_link)
        for path in others:
            archive.add(path, path.name)


def main(out: Path) -> None:
    out.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="grampus-folders-") as temporary:
        ground = Ground(Path(temporary, "lone"))
        ground.env["GRAMPUS_WORKBENCH"] = "0"
        provide_airflow(ground)
        provide_index(ground, "1")
        with contextlib.chdir(ground.folder):
            node = ground.start(slots=SLOTS)
        try:
            node.ready()
            ground.wait_for_version()
            with ground.client(60) as client:
                fill_drafts_and_dates(client, ground)
                take_backup(client)
                fill_production(client, ground)
                fill_lasting_data(client, ground)
                fill_analytics(client, ground, [ground.data])
                fill_growing_data(client, ground)
                fill_ruled_data(client, ground)
                fill(client, ground)
                client.save_snapshot(ground.folder / "backup.tar")
        finally:
            node.kill()
            end_processes(ground)
        others = [ground.folder / "bucket", ground.folder / "index"]
        pack({"node": ground.data}, others, out / "node.tar.xz")
        with tarfile.open(out / "snapshot.tar.xz", "w:xz") as archive:
            for name in ("backup.tar", "backup.tar.key", "index"):
                archive.add(ground.folder / name, name)

        site = Site(Path(temporary, "cluster"), "abc")
        (port,) = free_ports(1)
        listen_at(site, port)
        provide_airflow(site)
        provide_index(site, "1")
        try:
            for name in "abc":
                by = (
                    ("--init",)
                    if name == "a"
                    else ("--join", site.address("a"), "--token-file", site.token())
                )
                with contextlib.chdir(site.folder):
                    site.launch(name, *by).ready(pattern=READY)
            site.settled(3)
            site.worker("w", "--slots", str(SLOTS))
            site.wait_for_version()
            with site.client(60) as client:
                fill_drafts_and_dates(client, site)
                take_backup(client)
                fill_production(client, site)
                fill_lasting_data(client, site)
                fill_analytics(client, site, [site.folder_of(name) for name in "abc"])
                fill_growing_data(client, site)
                fill_ruled_data(client, site)
                fill(client, site)
        finally:
            for name in (*site.workers, *site.servers):
                site.kill(name)
            end_processes(site)
        others = [site.folder / "bucket", site.folder / "index", site.write("port", str(port))]
        pack({name: site.folder_of(name) for name in "abcw"}, others, out / "cluster.tar.xz")


def end_processes(ground: Ground) -> None:
    for pid in ground.processes():
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, 9)
    until(lambda: not ground.processes())


if __name__ == "__main__":
    main(Path(sys.argv[1]))
