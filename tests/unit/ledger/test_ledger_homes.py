"""Where the home of an Airflow project is, which files it has, and when it is given up."""

import msgspec
import pytest

from grampus.domain.airflow.tasks import airflow_task
from grampus.domain.definition.origin import Checkout
from grampus.domain.validation.airflow import check_airflow
from grampus.domain.workflow import Airflow, AirflowHome, Workflow
from grampus.ledger.commands import RaiseVersion, Refusal, encode_command
from grampus.ledger.deployments.commands import (
    ApplyFromProject,
    Deployment,
    RollBackWorkflow,
    deploy_commands,
)
from grampus.ledger.homes.commands import PlaceHome
from grampus.ledger.homes.queries import find_deleted
from grampus.ledger.keys.join_token_commands import CreateToken, RevokeWorker, UseToken
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    DeleteWorkflow,
    OpenWorkerSession,
    StartAttempts,
    SubmitRun,
    SubmitTrial,
    pack_definition,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.versions import newest
from grampus.scheduler.core.inputs import Offer, WorkerConnected
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.state_loader import StateLoader
from grampus.scheduler.workers.given_homes import GivenHomes

SHOP = AirflowHome("shop")


def dag(name, files=1, home=SHOP):
    tasks = tuple(airflow_task(x, Airflow("a.py", name, x, home=home)) for x in "st")
    return Workflow(name, tasks, on_failure="continue", bundle=str(files) * 64)


def publish(at, workflow):
    return ApplyWorkflow2(at, workflow.name, newest(), pack_definition(workflow.content()))


class Site:
    def __init__(self):
        self.ledger, self.offers = Ledger(None), {}
        self.reads = RunQueries(self.ledger.database, GraphCache())
        self.do(RaiseVersion(0, newest()))
        self.deploy(1, dag("a"), dag("b"))

    def do(self, *commands):
        encoded = [encode_command(command) for command in commands]
        return self.ledger.apply(self.ledger.applied_index + 1, 1, encoded)[0][-1]

    def deploy(self, at, *dags):
        members, files = [publish(at, each) for each in dags], ["a.py"] * len(dags)
        deployment = Deployment(source="shop", checkout=Checkout(), members=members, files=files)
        self.do(*deploy_commands(at, "id", deployment))

    def join(self, name, disk, slots=2):
        self.do(CreateToken(0, name, "hash", "worker", "", 99))
        self.do(UseToken(1, name, "hash", "worker", name, name))
        session = self.do(OpenWorkerSession(1, name, name, name, "", True, "default", slots, name))
        offer = Offer(folder=disk, data_folder=name)
        self.offers[name] = WorkerConnected(session, definitions=newest(), offer=offer)

    def lead(self, *connected):
        """Returns the workers on which a new leader starts tasks."""
        loader, scheduler = StateLoader(self.ledger.database, GraphCache()), Scheduler(1)
        commands = scheduler.step(
            5, [loader.load_state(), *map(self.offers.get, connected)]
        ).commands
        for change in loader.homes.changes(scheduler, 5):
            assert self.do(change) == "placed"
            assert isinstance(self.do(change), Refusal)
            commands += scheduler.step(5, loader.homes.changes(scheduler, 5000)).commands
        self.starts = [each for each in commands if type(each) is StartAttempts]
        return {scheduler.workers[x.session].name for x in commands if type(x) is StartAttempts}

    def given(self, name, version):
        return GivenHomes(self.reads).read("r", version, self.reads.graph(name, version), False)


def test_tasks_wait_for_the_homes_worker_until_it_is_removed():
    site = Site()
    site.do(SubmitRun(2, "r", "a", 1, b"{}", "x", 0, 2))
    for worker in (("ephemeral", "", 9), ("w1", "w1"), ("w2", "w2", 3)):
        site.join(*worker)
    assert site.lead("ephemeral") == set()
    assert site.lead(*site.offers) == site.lead("w1", "w2") == {"w2"}
    assert site.lead("w1") == set()
    site.join("w2", "nfs", 3)
    site.join("w3", "nfs")
    assert site.lead("w2", "w3") == {"w2"}
    assert not site.ledger.database.query("SELECT text FROM run_warning")
    site.do(RevokeWorker(3, "w2"))
    site.join("w4", "nfs")
    assert site.lead("w1", "w3", "w4") == {"w3", "w4"}
    assert "was on w2" in site.ledger.database.value("SELECT text FROM run_warning")
    given, _ = site.given("a", 1)
    assert (given.disk, given.folder, given.was_used) == ("nfs", "airflow/shop.2", False)
    site.do(RevokeWorker(3, "w3"))
    assert site.lead("w1") == set()


@pytest.mark.parametrize("running", [1, 2])
def test_an_assignment_says_whether_other_tasks_use_the_home(running):
    site = Site()
    site.do(SubmitRun(2, "r", "a", 1, b"{}", "x", 0, 2))
    site.join("w", "w", 2)
    site.lead("w")
    epoch = site.ledger.database.value("SELECT value FROM meta WHERE key = 'epoch'") or 0
    tasks = [task for each in site.starts for task in each.tasks][:running]
    answer = site.do(msgspec.structs.replace(site.starts[0], epoch=epoch, tasks=tasks))
    assert not isinstance(answer, Refusal), answer
    assert site.given("a", 1)[0].is_busy == (running == 2)


def test_a_trial_has_a_home_of_its_own():
    site = Site()
    packed = pack_definition(dag("a", 7).content())
    site.do(SubmitTrial(2, "r", "a", newest(), packed, b"{}", "x", 0, 2))
    for name in ("w1", "w2"):
        site.join(name, name)
    assert site.lead("w1", "w2") == {"w1"}
    given, _ = GivenHomes(site.reads).read("r", 2, site.reads.graph("a", 2), True)
    assert (given.folder, given.bundle[0]) == ("r/airflow.home", "7")
    assert site.given("a", 1)[0] is None


def test_files_go_back_only_with_the_last_dag():
    site = Site()
    site.do(PlaceHome("shop", 1, "w", "w", True, "r"))
    site.deploy(2, dag("a", 2), dag("b", 2))
    for name in "ab":
        assert site.given("a", 1)[0].bundle[0] == "2"
        site.do(RollBackWorkflow(3, name, 1, publish(3, dag(name))))
    assert site.given("a", 2)[0].bundle[0] == "1"


def test_only_the_projects_dags_get_its_home_which_goes_with_the_last_one():
    site, folders = Site(), ["airflow/shop.1", "airflow/shop.2", "airflow/unknown.1"]
    site.do(PlaceHome("shop", 1, "w", "w", True, "r"), publish(2, dag("stranger")))
    assert "only DAGs of the project" in site.given("stranger", 1)[1]
    own = ApplyFromProject(2, "a", "shop", "a.py", publish(2, dag("a", home=None)))
    site.do(own, publish(2, dag("stranger", home=None)))
    assert not site.given("a", 2)[0].disk
    assert site.given("stranger", 2) == (None, "")
    for name in "ab":
        assert find_deleted(site.reads, folders) == []
        site.do(DeleteWorkflow(3, name))
    site.do(PlaceHome("shop", 2, "w", "w", True, "r"))
    assert find_deleted(site.reads, [*folders, "run"]) == [folders[0], "run"]


@pytest.mark.parametrize(
    "home",
    [
        {"project": "../a"},
        {"paths": ("opt",)},
        {"paths": ("/",)},
        {"links": {"../a": "b"}},
        {"folders": ("/a",)},
    ],
)
def test_a_home_has_plain_paths(home):
    assert len(list(check_airflow(dag("a", home=AirflowHome(**home))))) == 1
