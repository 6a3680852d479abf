"""A file has the date of the version that last changed it."""

import random

import pytest

from grampus.domain.definition.file_dates import FileDates, compare_files
from grampus.domain.definition.origin import Checkout
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ids import content_hash
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.deployments.commands import Deployment, RecordFileChanges, deploy_commands
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import ApplyWorkflow2, SubmitTrial, pack_definition
from grampus.ledger.runs.file_dates import find_previous
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.versions import newest
from grampus.scheduler.workers.given_dates import DatesReader
from tests.unit.ledger.test_ledger_deployments import Site


class Cluster(Site):
    def __init__(self):
        self.ledger, self.bundles = Ledger(None), {}
        self.db = self.ledger.database
        self.queries = RunQueries(self.db, GraphCache())
        self.do(RaiseVersion(0, newest()))

    def send(self, at, files, names="w", *, is_trial=False, is_compared=True, command="x"):
        """Returns the newest version of the first workflow."""
        bundle = content_hash(repr(sorted(files.items())).encode())
        self.bundles[bundle], members = files, []
        for name in names:
            if is_compared and (old := find_previous(self.db, name, is_trial=is_trial)):
                changes = compare_files(self.bundles[old.bundle], files)
                self.do(RecordFileChanges(at, old.bundle, bundle, changes))
            workflow = Workflow(name, (Task("t", Shell(command)),), bundle=bundle)
            members.append(ApplyWorkflow2(at, name, 1, pack_definition(workflow.content())))
        if is_trial:
            self.do(SubmitTrial(at, f"r{at}", names, 2, members[0].packed, b"{}", "", 0, at))
        else:
            deployment = Deployment(
                source="s", checkout=Checkout(), members=members, files=list(names), is_whole=True
            )
            self.do(*deploy_commands(at, "id", deployment))
        return find_previous(self.db, names[0], is_trial=is_trial).version

    def dates(self, version, paths, name="w"):
        blobs = {}
        given = DatesReader(self.queries).read(name, version, 0, blobs)
        return [FileDates.decode(given.data or blobs[given.hash]).of(path) for path in paths]


def last_change(history, path):
    """The plain model. `history` has each time with its files, the newest last."""

    def state(files):
        return files.get(path), {name for name in files if name.startswith(f"{path}/")}

    while len(history) > 1 and state(history[-2][1]) == state(history[-1][1]):
        history = history[:-1]
    return history[-1][0]


@pytest.mark.parametrize("seed", range(4))
def test_dates_follow_the_model_while_old_versions_are_deleted(seed):
    dice, cluster, published, latest, seen = random.Random(seed), Cluster(), [], [], set()
    for at in range(10, 600, 10):
        files = {x: dice.choice("1112") for x in ("/a", "/b", "/d/a") if dice.random() < 0.9}
        files["/d/fixed"], is_trial = "1", dice.random() < 0.3
        version = cluster.send(at, files, is_trial=is_trial, command=dice.choice("xxxxy"))
        history = [*(latest if is_trial else published), (at, files)]
        if version not in seen:
            latest, published = history, published if is_trial else history
        seen.add(version)
        paths = [*files, "/d"]
        assert cluster.dates(version, paths) == [last_change(history, path) for path in paths]


def test_neither_a_race_nor_a_clock_that_goes_back_hides_a_change():
    cluster = Cluster()
    cluster.send(10, {"/a": 1, "/b": 1})
    assert cluster.dates(cluster.send(5, {"/a": 2, "/b": 1}), ["/a", "/b"]) == [11, 10]
    cluster.send(5, {"/a": 3, "/b": 1}, is_compared=False)
    assert cluster.dates(3, ["/a", "/b"]) == [12, 12]


def test_a_new_workflow_gets_the_dates_of_its_project():
    cluster = Cluster()
    cluster.send(10, {"/a": 1, "/b": 1})
    cluster.send(20, {"/a": 2, "/b": 1}, "nw")
    assert cluster.dates(1, ["/a", "/b"], "n") == [20, 10]


def test_unused_rows_and_removed_paths_go():
    cluster = Cluster()
    for day in range(1, 100):
        cluster.send(day * 86_400_000, {f"/{day}": 1})
    count, size = cluster.db.one("SELECT count(*), max(length(dates)) FROM file_dates")
    assert count < 40
    assert size < 40
    assert cluster.db.value("SELECT count(*) FROM file_changes") == 1


def test_long_dates_are_a_blob_that_is_renewed_now_and_then():
    cluster = Cluster()
    for at in (10, 20):
        cluster.send(at, {f"/{n}": at for n in range(200)})
    reader, stored = DatesReader(cluster.queries), []
    for now in (0, 1, 3_600_000):
        blobs = {}
        assert reader.read("w", 2, now, blobs).data is None
        stored.append(len(blobs))
    assert stored == [1, 0, 1]
