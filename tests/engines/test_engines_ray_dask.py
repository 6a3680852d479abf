"""Ray and Dask with scripts that were written for one machine, with large data, and with GPUs."""

import sys
from contextlib import chdir
from unittest.mock import patch

import pytest

from tests.engines.machines import ENV, WORKERS, engine_site, finish, log_of
from tests.support.fakes.fake_gpus import FakeGpus

pytestmark = [pytest.mark.peers, pytest.mark.engines, pytest.mark.raft, pytest.mark.timeout(900)]
each_engine = pytest.mark.parametrize("engine", ["dask", "ray"])
PRINTED = {
    "dask": ["grouped: 8000", "shuffled: 8000", "ranks: [0, 1]", "ignores n_workers"],
    "ray": ["written: ['part-0', 'part-1']", "no node fits", "ignores num_cpus"],
}


@pytest.fixture(scope="module")
def site():
    with engine_site() as site:
        yield site


@pytest.fixture
def client(site):
    with site.client(60) as client:
        yield client


def submit(site, engine, *arguments):
    flags = f"-d --name etl_script --engine {engine} --nodes 2 --cpu 1 --memory 3G".split()
    flags += [f"--env={name}={text}" for name, text in (ENV | {"ENGINE": engine}).items()]
    with chdir(site.folder / "project"):
        done = site.cli("submit", *flags, *arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@each_engine
def test_a_script_for_one_machine_uses_the_cluster(site, client, engine):
    command = [sys.executable, f"scripts/laptop_{engine}.py"]
    run = submit(site, engine, "--env=RAY_enable_autoscaler_v2=1", "--", *command)
    assert finish(client, run) == []
    for line in PRINTED[engine]:
        assert line in log_of(client, run)


@each_engine
def test_a_script_that_a_function_starts_in_a_subfolder_writes_there(site, client, engine):
    run = site.start(client, engine, python="ray_dask:run_in_subfolder", files=["moved"])
    assert (finish(client, run), client.result(run, "job")) == ([], ["part-0", "part-1"])


def test_a_submitted_ray_job_keeps_the_checkpoints_of_all_nodes(site, client):
    code = "import ray_dask; ray_dask.tune_on_each_node()"
    command = [sys.executable, "-m", "ray.scripts.scripts", "job", "submit", "--working-dir=."]
    command += ["--", sys.executable, "-c", code]
    run = submit(site, "ray", "--env=ENGINE_DASHBOARD=on", "--files=ray_results", "--", *command)
    assert finish(client, run) == []
    assert "checkpoints: ['0', '1']" in log_of(client, run)


def test_with_one_node_tune_saves_in_the_tasks_folder_if_files_lists_it(site, client):
    options = {"python": "ray_dask:tune_on_each_node", "files": ["ray_results"], "nodes": 1}
    run = site.start(client, "ray", **options)
    assert finish(client, run) == []
    assert "checkpoint_000000/rank" in site.cli("run", "files", run).stdout


def test_trials_that_fail_for_a_local_storage_path_fail_the_task(site, client):
    call = {"call": "ray_dask:tune_on_each_node", "args": {"storage_path": "/tmp/trials"}}
    ended = client.wait(site.start(client, "ray", python=call), timeout=600)
    assert ended.state == "FAILED"
    assert "can't reach /tmp/trials" in ended.reason


def test_a_lost_helper_cannot_take_the_readers_of_parquet_footers_with_it(site, client):
    run = site.start(client, "ray", python="ray_dask:find_footer_readers")
    assert (finish(client, run), client.result(run, "job")) == ([], [True] * 8)


def test_work_that_leaves_dask_idle_gives_a_warning(site, client):
    code = "import distributed, ray_dask; ray_dask.avoid_cluster()"
    run = submit(site, "dask", "--", sys.executable, "-c", code)
    no_client, second_cluster = sorted(finish(client, run))
    assert "call distributed.Client() first" in no_client
    assert "LocalCluster starts a second cluster" in second_cluster


@pytest.mark.parametrize(("engine", "memory"), [("dask", 2), ("ray", 3)])
def test_a_sort_of_three_times_the_memory_succeeds(site, client, engine, memory):
    call = {"call": "ray_dask:sort", "args": {"gigabytes": 3 * memory}}
    run = site.start(client, engine, python=call, resources={"cpu": 1, "memory": f"{memory}G"})
    assert (finish(client, run), client.result(run, "job")) == ([], [3_000_000 * memory, 0])


@pytest.fixture(scope="module")
def gpus(site):
    """Gives each worker two, and returns their UUIDs."""
    found = []
    for number, name in enumerate(WORKERS):
        fake = FakeGpus(site.folder / f"gpus-{name}", first=2 * number)
        site.kill(name)
        with patch.dict(site.env, fake.env, GRAMPUS_GPUS="all"):
            site.start_worker(name)
        found.append(fake.uuids)
    return found


@each_engine
def test_executors_get_the_gpu_of_their_member(site, client, gpus, engine):
    options = {"resources": {"cpu": 1, "memory": "3G", "gpu": 1}, "files": ["mark-*"]}
    run = site.start(client, engine, python="ray_dask:list_gpus", **options)
    finish(client, run)
    for (uuid, visible), offered in zip(sorted(client.result(run, "job")), gpus, strict=True):
        assert offered[int(visible)] == uuid
