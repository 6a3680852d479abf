"""Data folders that a released version left behind open whole, and what was under way goes on.

`make_folders.py` made them, and killed every process in the middle of its work.
"""

from __future__ import annotations

import datetime
import json
import tarfile
from collections.abc import Iterator
from contextlib import closing
from fcntl import LOCK_EX, flock
from pathlib import Path
from tempfile import gettempdir
from zoneinfo import ZoneInfo

import httpx
import pytest

from grampus.ledger.versions import newest
from grampus.sdk.client import Client
from grampus.storage.sqlite import Database
from grampus.worker.link.hardware import site_of
from tests.promises.alerts import check_alerts
from tests.promises.analytics import check_analytics, check_dag_runs, provide_airflow
from tests.promises.flows import check_flows
from tests.promises.growing_data import check_growing_data
from tests.promises.lasting_data import check_lasting_data
from tests.promises.make_folders import (
    MODEL,
    PYTHON,
    READY,
    YAML,
    listen_at,
    post_order,
    unless_absolute_link,
)
from tests.promises.production import check_production, provide_index
from tests.promises.publishing_again import check_versions
from tests.promises.releases import NEWEST
from tests.promises.ruled_data import check_ruled_data
from tests.promises.safeguards import check_drafts_and_dates, check_home
from tests.promises.team import check_team
from tests.support.processes.cluster import Site
from tests.support.processes.node import Ground, until

HERE = Path(__file__).parent
RELEASES = sorted(path.name for path in HERE.iterdir() if (path / "node.tar.xz").exists())
WITHOUT_SERVICES = {"373c609"}
WITHOUT_VAULT = {"373c609", "ee7786e"}
WITHOUT_FLOWS = {*WITHOUT_VAULT, "e246d57"}
WITHOUT_ALERTS = {*WITHOUT_FLOWS, "9c57266"}
WITHOUT_TEAM = {*WITHOUT_ALERTS, "cef9340", "277d7d1"}
WITHOUT_ANALYTICS = {*WITHOUT_TEAM, "ce5ea6d"}
WITHOUT_PRODUCTION = {*WITHOUT_ANALYTICS, "09e5bd9"}
WITHOUT_LASTING_DATA = {*WITHOUT_PRODUCTION, "6317416"}
WITHOUT_SAFEGUARDS = {*WITHOUT_LASTING_DATA, "dd4689c"}
WITHOUT_GROWING_DATA = {*WITHOUT_SAFEGUARDS, "1ab573c"}
WITHOUT_RULED_DATA = {*WITHOUT_GROWING_DATA, "1ccdc8e"}
BEFORE_08 = {*WITHOUT_RULED_DATA, "6ac7642"}


def with_marks(releases):
    """Reading experiments needs MLflow."""
    return [
        pytest.param(each, marks=() if each in WITHOUT_ANALYTICS else pytest.mark.serving)
        for each in releases
    ]


@pytest.fixture(autouse=True)
def beside_the_bucket(tmp_path, monkeypatch):
    """Servers look for the bucket in their working directory."""
    monkeypatch.chdir(tmp_path)


def unpack(release: str, name: str, folder: Path) -> None:
    with tarfile.open(HERE / release / f"{name}.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(folder, filter(unless_absolute_link, archive))


def migration(release):
    """Returns the options with which the servers of that release's cluster start."""
    return () if release == NEWEST else ("--migrate",)


def prepare(ground: Ground) -> None:
    """The task that ran when its machine died waits for a file when it runs again; and the runs are
    older than those that a node keeps by itself."""
    (ground.tmp / "go").touch()
    ground.env |= {"GRAMPUS_RETENTION": "3650d", "GRAMPUS_EXPERIMENT_RETENTION": "3650d"}
    provide_index(ground, "2")


def check_all(release: str, client: Client, ground: Ground, *, is_restored: bool = False) -> None:
    # Without NTP, a node doubts a clock that is over a day ahead of its folder.
    client.trust_clock()
    is_converted = release in BEFORE_08
    check_what_was_there(client, ground, has_logs=not is_restored, is_converted=is_converted)
    if release not in WITHOUT_SERVICES:
        check_services(client)
    if release not in WITHOUT_VAULT:
        check_vault(client, ground.folder / "model")
    if release not in WITHOUT_FLOWS:
        check_flows(client)
    if release not in WITHOUT_ALERTS:
        check_alerts(client)
    if release not in WITHOUT_TEAM:
        check_team(client, ground, has_logs=not is_restored, is_converted=is_converted)
    if release not in WITHOUT_ANALYTICS:
        check_analytics(client, ground, is_restored=is_restored, is_converted=is_converted)
    if release not in WITHOUT_PRODUCTION:
        check_production(client)
    if release not in WITHOUT_LASTING_DATA:
        check_lasting_data(client, ground, is_restored=is_restored)
    if release not in WITHOUT_SAFEGUARDS:
        check_drafts_and_dates(client, ground)
        check_home(client, is_restored=is_restored)
    if release not in WITHOUT_GROWING_DATA:
        check_growing_data(client, ground)
    if release not in WITHOUT_RULED_DATA:
        check_ruled_data(client, ground, is_converted=is_converted)


def check_what_was_there(
    client: Client, ground: Ground, has_logs: bool, is_converted: bool
) -> None:
    runs = {run.id: run for run in client.runs()}
    by_workflow = {
        name: [run for run in runs.values() if run.workflow == name]
        for name in ("letters", "yearly", "broken", "gate")
    }
    (letters,), (yearly,), (broken,), gates = by_workflow.values()
    assert (letters.state, yearly.state, broken.state) == ("SUCCEEDED", "SUCCEEDED", "FAILED")
    assert letters.params == {"name": "Zoë"}
    assert yearly.params == {"day": str(yearly.created.astimezone(ZoneInfo("Europe/Paris")).date())}
    assert client.result(letters.id, "count") == 5
    assert client.result(letters.id, "large") == "whale " * 100_000
    assert client.result(letters.id, "moment", unpickle=True) == (datetime.date(2026, 12, 18), 7)
    assert [attempt.exit for attempt in client.tasks(broken.id)[0].attempts] == [3, 3]
    if has_logs:
        assert next(iter(client.logs(letters.id, "count"))).text == "counting hello\n"
    # One ran when the power went, one was queued behind it, one was cancelled before.
    ends = sorted(client.wait(run.id, 60).state for run in gates)
    assert ends == ["CANCELLED", "SUCCEEDED", "SUCCEEDED"]

    key = client.kv.get("/app/colour")
    assert (key.value, key.version) == (b"blue 2", 3)
    assert [key.key for key in client.kv.range("/app/")] == ["/app/colour", "/app/größe"]

    flows = {each.name: each for each in client.workflows()}
    assert flows["yearly"].paused
    assert client.next_ticks("yearly", 1)[0].local.startswith("20")
    client.retry(broken.id)
    assert client.wait(broken.id, 60).state == "FAILED"
    assert client.wait(client.submit("letters").id, 60).state == "SUCCEEDED"
    applied = client.apply(ground.write("letters.py", PYTHON))
    applied += client.apply(ground.write("flows.yaml", YAML))
    check_versions(applied, by_workflow, is_converted=is_converted)
    # Its file lacks the `overlap: skip` that the conversion has spelled out.
    assert [x.version for x in applied if x.name == "yearly"] == [2 if is_converted else 1]


def check_services(client: Client) -> None:
    """The service answers again, on a worker that is new to the ledger; both versions of the note
    are there."""
    service = client.service("files")
    assert service.wait(timeout=60).ready == 1
    page = httpx.get(service.url, headers=service.headers(), timeout=30)
    assert (page.status_code, page.text) == (200, "hello\n")
    titles = [
        json.loads(client.notes.get("team/first.ipynb", each.version).content)["metadata"]["title"]
        for each in client.notes.history("team/first.ipynb")
    ]
    assert titles == ["later", "Zoë"]


def check_vault(client: Client, folder: Path) -> None:
    """The hook takes events, tasks read the secret and the connection, the alert rule has seen that
    `broken` failed again, and the model has its files."""
    assert [each.name for each in client.secrets.list()] == ["crm"]
    assert [each.name for each in client.connections.list()] == ["warehouse"]
    assert [run.params["order"] for run in client.runs("ship")] == [1]
    post_order(client, 2)
    assert ("run:told", "broken") in {(rule.to, rule.workflows) for rule in client.alerts.rules()}
    told = until(lambda: list(client.runs("told")))
    assert [client.wait(run.id, 60).state for run in told] == ["SUCCEEDED"]
    (model,) = [each for each in client.models.list() if each.name != "fare"]
    assert (model.name, [alias.alias for alias in model.aliases]) == ("delay", ["prod"])
    client.models.download("delay@prod", folder)
    assert [path.read_text() for path in folder.rglob("delay.py")] == [MODEL]


@pytest.mark.rotates("release", always=[NEWEST])
@pytest.mark.parametrize("release", with_marks(RELEASES))
def test_the_folder_of_a_lone_node_opens_and_its_runs_go_on(release: str, tmp_path: Path) -> None:
    unpack(release, "node", tmp_path)
    ground = Ground(tmp_path, tmp_path / "node")
    prepare(ground)
    with ground.up(), ground.client() as client:
        check_all(release, client, ground)


@pytest.mark.peers
@pytest.mark.airflow
def test_a_deployed_airflow_dag_runs_again(tmp_path):
    unpack(NEWEST, "node", tmp_path)
    ground = Ground(tmp_path, tmp_path / "node")
    prepare(ground)
    provide_airflow(ground)
    with ground.up(), ground.client() as client:
        client.trust_clock()
        check_dag_runs(client, ground)


@pytest.fixture
def alone() -> Iterator[None]:
    """The folders name the addresses of their servers, so only one test at a time can use them."""
    with Path(gettempdir(), "grampus-test-folders.lock").open("a") as file:
        flock(file, LOCK_EX)
        yield


@pytest.fixture
def site(tmp_path: Path, alone: None) -> Iterator[Site]:
    made = Site(tmp_path, "abc")
    try:
        yield made
    finally:
        made.end()


def adopt_worker(site):
    """Makes this the machine on which the worker ran. Anywhere else, its folder counts as a clone
    whose original may still be running. Workers before 0.2.0 didn't report their hardware."""
    for file in site.folder.glob("[abc]/ledger/*/ledger.db"):
        with closing(Database.open(file)) as ledger:
            here = site_of(site.folder_of("w"))
            ledger.execute("UPDATE session SET machine = ? WHERE machine LIKE '%@%'", (here,))


# Every run opens the oldest and the newest ledger above, so all clusters take turns.
@pytest.mark.raft
@pytest.mark.rotates("release")
@pytest.mark.parametrize("release", with_marks(RELEASES))
def test_the_folders_of_a_cluster_open_and_its_runs_go_on(release: str, site: Site) -> None:
    unpack(release, "cluster", site.folder)
    port = site.folder / "port"
    listen_at(site, int(port.read_text()) if port.exists() else 8470)
    prepare(site)
    if release not in WITHOUT_ANALYTICS:
        adopt_worker(site)
    for name in "abc":
        site.launch(name, *migration(release))
    # With the servers, because a task whose time is over gets its last look only if it comes soon.
    worker = site.launch_worker("w")
    for node in site.servers.values():
        node.ready(pattern=READY)
    site.settled(3)
    worker.ready(pattern="ready w\n")
    with site.client() as client:
        until(lambda: client.cluster().apply_version == newest())
        check_all(release, client, site)
