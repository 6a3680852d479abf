"""Dask, Ray and Spark on workers that share nothing but a network."""

import glob
import os
import re
import shutil
import subprocess
import sys
from contextlib import chdir, suppress
from pathlib import Path

import httpx
import psutil
import pytest

from tests.engines.machines import ENV, WORKERS, engine_site, finish, log_of, wait_for_line
from tests.support.requirements import ENGINES
from tests.support.waiting import until

pytestmark = [pytest.mark.peers, pytest.mark.engines, pytest.mark.raft, pytest.mark.timeout(900)]
each_engine = pytest.mark.parametrize("engine", ["dask", "spark", "ray"])
TABLES = {"reads": {"etl_source": "in"}, "writes": {"etl_table": "out"}, "files": ["mark-*"]}
ROWS = 8_000


@pytest.fixture(scope="module")
def site():
    import pandas as pd

    with engine_site() as site, site.client(60) as client:
        (source := site.folder / "source").mkdir()
        for part in range(8):
            frame = pd.DataFrame({"id": range(part * 1000, (part + 1) * 1000)})
            frame.assign(day=frame.id % 2).to_parquet(source / f"{part}.parquet", index=False)
        client.datasets.put("etl_source", source)
        yield site


@pytest.fixture
def client(site):
    with site.client(60) as client:
        yield client
        for run in client.runs():
            if run.state == "RUNNING":
                client.cancel(run.id)


def check_table(client, run, folder):
    """Returns the members that have written it."""
    import pandas as pd

    assert client.result(run, "job") == [ROWS, ROWS]
    client.datasets.get("etl_table", folder / "got")
    table = pd.read_parquet(folder / "got/table")
    assert sorted(zip(table.id, table.day, strict=True)) == [(x, x % 2) for x in range(ROWS)]
    return set(table["rank"])


@each_engine
@pytest.mark.parametrize("nodes", [2, 1])
def test_rows_are_written_overwritten_and_read_back(site, client, tmp_path, engine, nodes):
    run = site.start(client, engine, "write_twice", nodes=nodes, **TABLES)
    assert finish(client, run) == []
    assert check_table(client, run, tmp_path) == set(range(nodes))
    assert f"member {nodes - 1} works" in log_of(client, run)
    assert "For its dashboard" not in log_of(client, run)


@each_engine
@pytest.mark.parametrize("fault", ["killed", "cut"])
def test_a_lost_helper_costs_only_its_work(site, client, tmp_path, engine, fault):
    run = site.start(client, engine, "write_twice", env={"HANG": "1"}, **TABLES)
    wait_for_line(client, run, "the helper is stuck")
    worker = client.task(run, "job").members[1].worker
    try:
        if fault == "cut":
            site.lan.pull(worker)
        for process in site.processes_of(run, "job.1") if fault == "killed" else ():
            with suppress(psutil.NoSuchProcess):
                process.kill()
        assert "the others take over its work" in str(finish(client, run))
        assert check_table(client, run, tmp_path) == {0}
        until(lambda: not site.processes_of(run), every=1)
    finally:
        site.lan.plug(worker)


def test_spark_reads_and_writes_partitions(site, client, tmp_path):
    import pandas as pd

    def run(call, **options):
        started = site.start(client, "spark", python=call, files=["mark-*"], **options)
        assert finish(client, started) == []
        return client.result(started, "job")

    writes = {"etl_sales/*/*": {"folder": "sales", "replace": True}}
    cities = ["New York", "a/b=c", "10:30", "50%", "Köln", None]
    old = pd.DataFrame({"day": [1, 1, 2], "city": ["New York", "Oslo", "New York"], "amount": 1})
    old.to_parquet(tmp_path / "old", partition_cols=["day", "city"])
    client.datasets.put("etl_sales/*/*", tmp_path / "old")
    rows = [[2, city, 2] for city in cities]
    run({"call": "jobs:write_sales", "args": {"rows": rows}}, writes=writes)
    client.datasets.get("etl_sales", tmp_path / "new")
    client.datasets.put("etl_copy/*/*", tmp_path / "new")
    named = ["day=1/city=New York", "day=2/city=10:30", "day=2/city=a%2Fb%3Dc"]
    reads = {"etl_sales/day=2": "in", "etl_copy": {"folder": "some", "partitions": named}}
    day, some, ranks = run("jobs:read_sales", reads=reads)
    assert (sorted(day, key=str), ranks) == (sorted(rows, key=str), [0, 1])
    assert sorted(some) == [[1, "New York", 1], [2, "10:30", 2], [2, "a/b=c", 2]]


def test_rows_that_other_members_would_miss_are_refused_or_fail_the_task(site, client):
    run = site.start(client, "dask", "write_elsewhere", reads=TABLES["reads"])
    assert "wrote /tmp/rows, which the other members" in client.wait(run, timeout=300).reason
    assert "Read-only file system" in "".join(each.text for each in client.logs(run, "job"))


def test_lines_that_two_members_append_stay_whole(site, client):
    run = site.start(client, "dask", "append_lines", files=["mark-*", "lines"])
    assert (finish(client, run), client.result(run, "job")) == ([], [500, 500])


def listening_ports(site, run, worker):
    pids = {each.pid for each in site.processes_of(run)}
    command = ["ip", "netns", "exec", site.lan.space(worker), "ss", "-Hltnp"]
    for line in subprocess.check_output(command, text=True).splitlines():
        if pids & set(map(int, re.findall(r"pid=(\d+)", line))):
            host, _, port = line.split()[3].rpartition(":")
            print(line)
            yield "127.0.0.1" if host in ("*", "0.0.0.0", "[::]") else host.strip("[]"), int(port)


@each_engine
def test_two_teams_share_the_workers_and_a_cancel_leaves_nothing(site, client, engine):
    run = site.start(client, engine, "stay")
    wait_for_line(client, run, "the sum is -6")
    other = site.start(client, engine, "add_up", workflow="ml_job")
    assert (finish(client, other), client.result(other, "job")) == ([], -6)
    for worker in WORKERS:
        addresses = list(listening_ports(site, run, worker))
        assert addresses
        call = {"call": "jobs:open_pages", "args": {"addresses": addresses}}
        visit = site.start(client, "", workflow="ml_job", python=call, labels={"name": worker})
        finish(client, visit)
        assert client.result(visit, "job") == []
    processes, scratch = site.processes_of(run), f"{site.folder}/[vw]/**/own/*/*/engine"
    assert glob.glob(scratch, recursive=True)
    client.cancel(run)
    assert client.wait(run, timeout=60).state == "CANCELLED"
    assert not [each for each in processes if each.is_running()]
    until(lambda: not glob.glob(scratch, recursive=True), every=1)


@each_engine
def test_the_dashboard_opens(site, client, engine):
    run = site.start(client, engine, "stay", env={"ENGINE_DASHBOARD": "on"})
    wait_for_line(client, run, "the sum is -6")
    command = re.search(r"grampus (run open .*)`", log_of(client, run))[1].split()
    browser = httpx.Client(trust_env=False, follow_redirects=True, timeout=60)
    with site.opened(*command) as link, browser:
        page = browser.get(link)
        for cookie in browser.cookies.jar:
            cookie.secure = False  # Browsers count loopback as secure.
        page = browser.get(page.url)
        assert page.status_code == 200, (page.url, page.text)
        scripts = [page.url.join(x) for x in re.findall(r'src="([^":]+\.js[^"]*)"', page.text)]
        assert {browser.get(each).status_code for each in scripts} == {200}
        if engine == "ray":
            assert browser.get(page.url.join("api/jobs/")).json()
        assert httpx.get(page.url, trust_env=False).status_code == 401


def test_what_is_missing_is_named_before_the_work(site, client):
    for engine, env, text in (
        ("spark", {"JAVA_HOME": "/nowhere"}, "install Java 17"),
        ("ray", {"PYTHONPATH": ""}, "to the task's `requires`"),
    ):
        run = site.start(client, engine, shell="echo at work", env=env)
        assert client.wait(run, timeout=120).state == "FAILED"
        assert text in " ".join(site.cli("run", "explain", run).stdout.split())
        assert "at work" not in log_of(client, run)


def test_without_sshfs_a_write_fails_with_the_remedy(site, client):
    run = site.start(client, "dask", "write_everywhere", env={"PATH": "/nowhere"}, **TABLES)
    assert "apt install sshfs" in str(client.wait(run, timeout=300).warnings)
    assert "Read-only file system" in client.task(run, "job").reason
    assert "inputs: [8, 8]" in log_of(client, run)


def test_executors_use_a_bucket(site, client, tmp_path):
    if not (minio := Path(os.environ.get("MINIO_BIN", ""), "minio")).exists():
        pytest.skip("needs MinIO: make test-peers")
    (tmp_path / "disk/lake").mkdir(parents=True)
    address = f"{site.lan.hosts['a']}:9000"
    settings = {"HOME": str(tmp_path), "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    settings |= {"MINIO_ROOT_USER": "admin", "MINIO_ROOT_PASSWORD": "admin-secret"}
    env = {"AWS_ACCESS_KEY_ID": "admin", "AWS_SECRET_ACCESS_KEY": "admin-secret"}
    env |= {"AWS_ENDPOINT_URL": f"http://{address}"}
    command = ["ip", "netns", "exec", site.lan.space("a"), minio, "server", f"--address={address}"]
    with subprocess.Popen([*command, tmp_path / "disk"], env=os.environ | settings) as server:
        try:
            run = site.start(
                client, "ray", "through_bucket", env=env, reads=TABLES["reads"], files=["mark-*"]
            )
            assert (finish(client, run), client.result(run, "job")) == ([], [True, [0, 1]])
        finally:
            server.kill()


def test_spark_gives_duckdbs_answers_to_tpch(site, client, tmp_path):
    options = ["parquet", "-s", "0.02", "--parts=2", f"--output-dir={tmp_path}/tables"]
    subprocess.run([ENGINES / "bin/tpchgen-cli", *options], check=True)
    client.datasets.put("etl_tpch", tmp_path / "tables")
    run = site.start(client, "spark", python="tpch:answers", reads={"etl_tpch": "in"})
    assert finish(client, run) == []
    for spark, duckdb in client.result(run, "job"):
        assert spark
        assert spark == pytest.approx(duckdb, abs=1e-5)


def test_spark_submits_a_jar_and_its_own_examples(site, client, tmp_path):
    if not shutil.which("javac"):
        pytest.skip("needs javac")
    (job := tmp_path / "job").mkdir()
    source, jars = site.folder / "project/Numbers.java", f"{ENGINES}/pyspark/jars/*"
    subprocess.run(["javac", "-proc:none", "-cp", jars, "-d", tmp_path, source], check=True)
    subprocess.run(["jar", "cf", job / "numbers.jar", "-C", tmp_path, "Numbers.class"], check=True)
    examples = "$SPARK_HOME/examples/src/main/python"
    script = (
        "spark-submit --class Numbers numbers.jar out/all"
        f" && spark-submit {examples}/wordcount.py out/all"
        f" && spark-submit {examples}/mllib/summary_statistics_example.py"
    )
    flags = "--name etl_jar --engine spark --nodes 2 --cpu 1 --memory 3G --writes etl_jar=out"
    with chdir(job):
        env = f"--env=PYTHONPATH={ENGINES}"
        done = site.cli("submit", *flags.split(), env, "--", "sh", "-c", script, timeout=800)
    assert done.returncode == 0, done.stderr[-5000:]
    assert sorted(map(int, re.findall(r"(\d+): 1$", done.stdout, re.M))) == [1, 4, 9, 16]
    assert "20. 200.]" in done.stdout
    assert "warning:" not in done.stderr


def test_spark_sorts_three_times_its_memory(site, client):
    call = {"call": "jobs:sort", "args": {"gigabytes": 6}}
    run = site.start(client, "spark", python=call, resources={"cpu": 1, "memory": "2G"})
    assert (finish(client, run), client.result(run, "job")) == ([], [6_000_000, 0])


LOCAL = """
import importlib, os, psutil, jobs
from grampus import task, workflow

importlib.import_module({"dask": "distributed", "spark": "pyspark.sql", "ray": "ray"}[jobs.ENGINE])

@task(engine=jobs.ENGINE, nodes=4, resources={"cpu": 1, "memory": "3G"})
def add_up(before):
    return before + jobs.add_up()

@workflow
def twice():
    return add_up(add_up(0))

if __name__ == "__main__":
    print(twice.local().outputs, psutil.Process().children())
"""


@each_engine
def test_local_runs_one_cluster_after_another(site, engine):
    file = site.write("project/twice.py", LOCAL)
    command = ["ip", "netns", "exec", site.lan.space("a"), sys.executable, file]
    env = site.env | ENV | {"ENGINE": engine, "ENGINE_DASHBOARD": "off"}
    done = subprocess.run(command, env=env, cwd=file.parent, capture_output=True, text=True)
    file.unlink()
    assert "{'add_up': -6, 'add_up_2': -12} []" in done.stdout, done.stderr[-5000:]


def test_jax_needs_only_a_plain_gang(site, client):
    run = site.start(client, "", "gather_with_jax", nodes=2, env={"JAX_PLATFORMS": "cpu"})
    assert (finish(client, run), client.result(run, "job")) == ([], [1, 2])


def test_without_mounts_a_write_fails_with_the_remedy(tmp_path):
    (tmp_path / "rows").touch()
    with engine_site(GRAMPUS_CONTAINMENT="subreaper") as site, site.client(60) as client:
        assert site.cli("cluster", "isolation", "off", "--yes").returncode == 0
        client.datasets.put("etl_source", tmp_path)
        run = site.start(client, "dask", "write_everywhere", **TABLES)
        assert "allow user namespaces" in str(client.wait(run, timeout=300).warnings)
        assert "Permission denied" in client.task(run, "job").reason
        assert "inputs: [1, 1]" in log_of(client, run)


def test_a_file_in_a_java_executors_own_folder_is_named(site, client):
    (warning,) = finish(client, site.start(client, "spark", "write_from_java"))
    assert "an executor wrote rows.txt" in warning
