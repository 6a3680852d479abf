"""Tasks with `cache` on a real node: what hits, what misses, and how each is explained."""

import json
import random
import re
import socket
import subprocess
from datetime import UTC, datetime, timedelta

import pytest
from uv import find_uv_bin

from grampus.errors import InvalidInput
from tests.support.processes.cluster import site
from tests.support.processes.node import Ground, until
from tests.support.samples.checkouts import write_files
from tests.support.samples.wheels import make_wheel

#: A command with another result each time that it runs.
RANDOM = 'echo "n=$(cat /proc/sys/kernel/random/uuid)" > "$GRAMPUS_OUTPUT"'


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("cache"))
    with ground.up(slots=2):
        yield ground


@pytest.fixture
def client(ground):
    with ground.client(timeout=60) as client:
        yield client


@pytest.fixture
def define(tmp_path):
    def define(params=None, **tasks):
        path, name = tmp_path / "flow.yaml", tmp_path.name
        path.write_text(json.dumps({"workflow": name, "params": params or {}, "tasks": tasks}))
        return path

    return define


def reasons(client, run):
    assert run.state == "SUCCEEDED", run.reason
    return {task.name: task.reason for task in client.tasks(run)}


def why(client, flow, params=None, **options):
    """Runs a workflow, and returns the reason of its task `a`."""
    reason = reasons(client, client.start(flow, params, wait=True, **options))["a"]
    return re.sub(r"^cached from run \w+", "hit", reason)


def test_a_hit_repeats_result_files_and_metrics(ground, client, define):
    command = f"{RANDOM}; cp $GRAMPUS_OUTPUT out; echo '{{\"loss\": 2}}' >> $GRAMPUS_METRICS"
    flow = define(
        a={"shell": command, "files": ["out"], "cache": True},
        b={"shell": "cat {{ tasks.a.files }}/out > $GRAMPUS_OUTPUT", "cache": True},
        c={"shell": "cat {{ tasks.a.files }}/out > $GRAMPUS_OUTPUT"},
    )
    first, second = (client.start(flow, wait=True) for _ in range(2))
    hit = f"cached from run {first.id}"
    assert reasons(client, first)["a"] == "ran because it had no cached result"
    assert reasons(client, second) == {"a": hit, "b": hit, "c": ""}
    assert client.result(first, "a") == client.result(second, "a") == client.result(second, "c")
    [attempt] = client.task(second, "a").attempts
    assert (attempt.cached_from, attempt.metrics["loss"].last) == (first.id, 2)
    assert hit in ground.cli("run", "show", second.id).stdout
    assert f"run logs {first.id} a" in ground.cli("run", "logs", second.id, "a").stderr
    assert "loss" in ground.cli("run", "metrics", second.id).stdout
    client.delete(first)
    third = client.start(flow, wait=True)
    assert reasons(client, third)["a"] == hit
    client.delete(third)
    assert why(client, flow) == "ran because it had no cached result"


def test_only_what_a_task_uses_is_in_its_key(client, define):
    client.secrets.put("key", "correct horse")
    task = {"shell": ": {{ params.x }} {{ tick.date }}", "env": {"K": "{{ secrets.key }}"}}
    params = {"x": {"default": 1}, "y": {"default": 1}}
    flow = define(params, a={**task, "cache": True})
    why(client, flow, tick="2026-01-01T01:00")
    define(params, a={**task, "cache": True, "retry": 2})
    assert why(client, flow, {"y": 2}, tick="2026-01-01T02:00") == "hit"
    assert why(client, flow, tick="2026-01-02T02:00") == "ran because tick.date changed"
    assert why(client, flow, {"x": 2}, tick="2026-01-02T02:00") == "ran because params.x changed"
    client.secrets.put("key", "battery staple")
    assert why(client, flow, {"x": 2}, tick="2026-01-02T02:00") == "ran because secrets.key changed"


@pytest.mark.rotates("command", "name", every=4)
@pytest.mark.parametrize(
    ("command", "name"),
    [
        (": $GRAMPUS_RUN", "GRAMPUS_RUN"),
        ("sh SCRIPT", "GRAMPUS_RUN"),
        (": {{ run.id }}", "run.id"),
        (": {{ run['id'] | upper }}", "the run"),
        ("python -c 'import grampus; grampus.context().run'", "context().run"),
    ],
)
def test_a_task_that_looks_at_its_run_misses(client, define, tmp_path, command, name):
    (tmp_path / "script").write_text(": $GRAMPUS_RUN")
    flow = define(a={"shell": command.replace("SCRIPT", f"{tmp_path}/script"), "cache": True})
    why(client, flow)
    assert why(client, flow) == f"ran because {name} changed"


def test_elements_are_cached_by_their_item(client, define):
    def run(items):
        task = {"shell": RANDOM + "; : {{ item }}", "map": items, "cache": True}
        return client.start(define(a=task), wait=True)

    first, second = run([1, 2]), run([2, 3, 1])
    assert client.result(second, "a")[::-2] == client.result(first, "a")
    assert reasons(client, second)["a"].startswith("2 of 3 cached; element 1 ran because")
    assert next(iter(client.elements(second, "a"))).reason == f"cached from run {first.id}"


@pytest.mark.parametrize("fresh", [False, True])
def test_equal_items_never_become_copies_of_one_sample(client, define, fresh):
    def run(count, **options):
        same = {"shell": ": {{ item }}", "map": [1] * count, "cache": True, "max_parallel": 1}
        flow = define(a=same | {"shell": RANDOM + "; : {{ item }}"}, same=same)
        return client.start(flow, wait=True, **options)

    run(3, fresh=fresh)
    again = run(3)
    assert len({each["n"] for each in client.result(again, "a")}) == 3
    assert "equal calls returned different results" in reasons(client, again)["a"]
    assert reasons(client, again)["same"] == "3 of 3 cached"
    assert client.result(run(1), "a") == client.result(run(1), "a")


def test_fresh_runs_and_retries_replace_a_result_but_trials_do_not(ground, client, define):
    flow = define(a={"shell": RANDOM, "cache": True})

    def result(**options):
        return client.result(client.start(flow, wait=True, **options), "a")

    tried = result(trial=True)
    assert result(trial=True) == tried != (first := result())
    assert result(trial=True) == first != result(trial=True, fresh=True)
    assert result() == first
    assert ground.cli("run", "start", str(flow), "--fresh", "--wait").returncode == 0
    fresh = client.run("last")
    assert reasons(client, fresh)["a"] == "ran because the run was started with --fresh"
    assert first != (second := client.result(fresh, "a")) == result()
    client.retry(fresh, "a")
    assert second != client.result(client.wait(fresh), "a") == result()


def test_a_fresh_run_passes_that_on_to_its_sub_runs(client, define, tmp_path):
    first = client.start(define(a={"shell": RANDOM, "cache": True}), wait=True)
    parent = tmp_path / "parent.yaml"
    parent.write_text(f"workflow: parent\ntasks:\n  sub: {{workflow: {first.workflow}}}")
    child = client.task(client.start(parent, wait=True, fresh=True), "sub").sub_run
    assert "--fresh" in client.task(child, "a").reason


def test_the_network_needs_an_age_limit(client, define):
    with socket.create_server(("127.0.0.1", 0)) as server:
        command = f"#!/bin/bash\n: >/dev/tcp/127.0.0.1/{server.getsockname()[1]}"
        flow = define(a={"shell": command, "cache": True})
        for _ in range(2):
            assert why(client, flow).startswith("not cached because it used the network")
        first = client.start(define(a={"shell": command, "cache": "6h"}), wait=True)
        assert re.fullmatch(r"hit, \w+ old; it uses the network", why(client, flow))
        until(lambda: datetime.now(UTC) > first.ended + timedelta(seconds=1))
        define(a={"shell": command, "cache": "1s"})
        assert why(client, flow) == "ran because its cached result was older than 1s"


def test_failures_and_timeouts_are_not_cached(client, define):
    flow = define(
        a={"shell": "exit 3", "cache": True, "optional": True},
        b={"shell": "trap 'exit 0' TERM; sleep 50", "cache": True, "timeout": "500ms"},
    )
    for _ in range(2):
        a, b = client.tasks(client.start(flow, wait=True))
        assert (a.attempts[0].exit, b.attempts[0].state) == (3, "TIMED_OUT")


def test_an_attempt_that_outlives_its_node_is_cached(define, tmp_path):
    ground = Ground(tmp_path / "node")
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        command = f"#!/bin/bash\ncat </dev/tcp/127.0.0.1/{server.getsockname()[1]}"
        flow, node = define(a={"shell": command, "cache": "1h"}), ground.start(slots=1)
        try:
            node.ready()
            ground.wait_for_version()
            with ground.client() as client:
                first = client.start(flow)
            connection, _ = server.accept()
        finally:
            node.kill()
    with connection, ground.up(slots=1), ground.client(timeout=60) as client:
        connection.close()
        assert reasons(client, client.wait(first))["a"] == "ran because it had no cached result"
        assert why(client, flow).startswith("hit")


@pytest.mark.raft
def test_another_worker_hits_under_another_leader(define, tmp_path):
    (tmp_path / "rows").write_text("1" * 100_000)
    command = f"echo n=$(cat {tmp_path}/rows) > $GRAMPUS_OUTPUT"
    flow = define(a={"shell": command, "cache": True})
    with site(tmp_path) as cluster:
        cluster.grow()
        worker = cluster.worker("w1")
        with cluster.client(60) as client:
            assert why(client, flow) == "ran because it had no cached result"
        worker.stop()
        cluster.worker("w2")
        leader = cluster.leader()
        cluster.servers[leader].kill()
        with cluster.client(60, servers=cluster.leader(cluster.others(leader))) as client:
            assert why(client, flow) == "hit"
            assert client.result("last", "a") == {"n": "1" * 100_000}


def test_a_lost_result_is_computed_again(ground, client, define):
    flow = define(a={"shell": "echo n=$(seq 20000) > $GRAMPUS_OUTPUT", "cache": True})
    why(client, flow)
    for path in ground.data.glob("**/blobs/*/*"):
        if path.read_bytes().startswith(b'{"n":"1 2 3'):
            path.unlink()
    assert why(client, flow) == "ran because the servers no longer have its cached result"
    assert why(client, flow) == "hit"


@pytest.mark.parametrize(
    ("task", "text"),
    [
        ({"shell": ":", "poll": "5s", "timeout": "1m"}, "with `poll`"),
        ({"shell": ":", "nodes": 2}, "with `nodes`"),
        ({"shell": ":", "checkpoints": True}, "with `checkpoints`"),
        ({"shell": ":", "mlflow": True}, "with `mlflow`"),
        ({"python": "os:getcwd", "reuse": True}, "remove `reuse`"),
        ({"sleep": "1s"}, "is for shell and python tasks"),
        ({"workflow": "other"}, "cache"),
        *(({"shell": ":", "cache": bad}, "an age limit") for bad in (1, "0s", "always")),
    ],
)
def test_contradictions_are_refused(client, define, task, text):
    with pytest.raises(InvalidInput, match=text):
        client.start(define(a={"cache": True, **task}))


FLOW = """
import glob, importlib, os, pathlib, sys
from grampus import shell, task, workflow
import rules

OFFSET = <offset>

@task(cache=True)
def first():
    rows = [int(pathlib.Path(path).read_text()) for path in sorted(glob.glob("ROOT/data/*.csv"))]
    hidden = getattr(importlib.import_module(__name__), "hid" + "den")
    return sum(rows) + rules.RATE + OFFSET + hidden() + <first>

@task
def hidden():
    return <hidden>

@task(cache=True)
def last(total, extra):
    sys.path.append("ROOT/site-packages")
    package = importlib.import_module("package")
    return [total, extra, package.VALUE, os.path.exists("ROOT/flag"), <last>]

@workflow
def NAME():
    last(first(), <argument>)
    shell("echo n=$(cat query.sql) > $GRAMPUS_OUTPUT", name="query", cache=True)
"""
FILES = {
    "project/grampus.yaml": "project: NAME\nformat: 3\nworkflows: [flow.py]\n",
    "project/flow.py": FLOW,
    "project/rules.py": "RATE = <rate>",
    "project/query.sql": "select <query>",
    "project/notes.txt": "<notes>",
    "data/a.csv": "<data>",
    "site-packages/package/__init__.py": "VALUE = <package>",
}
#: Files that an edit adds or removes.
OPTIONAL = {
    "data/b.csv": "7",
    "flag": "",
    "project/package.py": "VALUE = 'shadowed'",
    "project/unrelated.py": "",
}


class Project:
    def __init__(self, client, root):
        self.client, self.root = client, root
        self.values = dict.fromkeys(re.findall(r"<(\w+)>", "".join(FILES.values())), 1)
        self.edit("notes")

    def edit(self, what, value=2):
        if what not in OPTIONAL:
            self.values[what] = value
        elif (self.root / what).exists():
            (self.root / what).unlink()
        else:
            (self.root / what).write_text(OPTIONAL[what])
        for name, text in FILES.items():
            text = re.sub(r"<(\w+)>", lambda found: str(self.values[found[1]]), text)
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            text = text.replace("ROOT", str(self.root)).replace("NAME", self.root.name)
            (self.root / name).write_text(text)
        for compiled in self.root.glob("**/*.pyc"):  # Python misses edits within one second.
            compiled.unlink()
        self.client.deploy(self.root / "project")

    def run(self, **options):
        """Returns the results, and the reasons of the tasks that ran."""
        run = self.client.start(self.root.name, wait=True, **options)
        found = reasons(self.client, run)
        missed = {name: text for name, text in found.items() if not text.startswith("cached")}
        return {name: self.client.result(run, name) for name in found}, missed


def test_an_edit_reruns_only_the_tasks_that_it_affects(client, tmp_path):
    project = Project(client, tmp_path)
    project.run()
    follows = {"last": "the result of first"}
    for what, expected in {
        "project/unrelated.py": {},
        "last": {"last": "flow.py"},
        "hidden": {"first": "flow.py", **follows},
        "project/package.py": {"last": "the list of files in its folder"},
    }.items():
        project.edit(what)
        results, missed = project.run()
        assert missed == {n: f"ran because {text} changed" for n, text in expected.items()}
    assert results == project.run(fresh=True)[0]


@pytest.mark.more_seeds
@pytest.mark.timeout(3000)
def test_after_each_random_edit_a_cached_run_equals_a_fresh_one(client, tmp_path):
    edits = 200
    project, choose, hits = Project(client, tmp_path), random.Random(edits), 0
    project.run()
    for step in range(edits):
        what = choose.choice([*project.values, *OPTIONAL])
        project.edit(what, choose.choice([n for n in (1, 2, 3) if n != project.values.get(what)]))
        results, missed = project.run()
        fresh, computed = project.run(fresh=True)
        assert results == fresh, (step, what, missed)
        assert computed.keys() == fresh.keys()
        hits += len(results) - len(missed)
    assert hits >= edits  # No edit affects all three tasks.


def test_what_a_task_does_to_its_own_folder_and_logs_does_not_count(client, tmp_path):
    flow, data = tmp_path / "flow.py", tmp_path / "data.txt"
    flow.write_text("""
import pathlib, sys
from grampus import task, workflow

@task(cache=True)
def a():
    for stream in (sys.stdout, sys.stderr) * 2:
        print("working", file=stream)
    before = pathlib.Path("data.txt").read_text()
    pathlib.Path("data.txt").write_text("2")
    return before

@workflow(include=["data.txt"])
def overwrites():
    a()
""")
    data.write_text("1")
    why(client, flow)
    assert why(client, flow) == "hit"
    data.write_text("2")
    assert why(client, flow) == "ran because data.txt changed"


def test_calls_of_a_dynamic_workflow_are_cached_by_their_arguments(ground, client, tmp_path):
    flow = tmp_path / "flow.py"
    flow.write_text("""
from grampus import task, workflow

@task(cache=True)
def a(number):
    return number * 2

@workflow(dynamic=True)
def doubling(start: int):
    return [a(7), a(a.submit(start))]
""")
    client.start(flow, {"start": 1}, wait=True)
    run = client.start(flow, {"start": 5}, wait=True)
    calls = list(client.elements(run, "a"))
    assert [client.result(run, call.name) for call in calls] == [14, 10, 20]
    assert [call.reason.split()[0] for call in calls] == ["cached", "ran", "ran"]
    assert "ran because its arguments changed" in ground.cli("run", "show", run.id).stdout


def test_large_results_and_returned_folders_pass_between_cached_tasks(client, tmp_path):
    flow = tmp_path / "flow.py"
    flow.write_text("""
from pathlib import Path
from grampus import task, workflow

@task(cache=True)
def make(number):
    Path("out").mkdir()
    Path("out/n").write_text(str(number))
    return Path("out"), bytes(2_000_000)

@task(cache=True)
def a(parts, offset):
    return [int(file.read_text()) + offset for folder, _ in parts for file in folder.iterdir()]

@workflow
def folders(offset: int = 0):
    a(make.map([1, 2]), offset)
""")
    first = client.start(flow, wait=True)
    assert why(client, flow) == "hit"
    client.delete(first)
    last = client.start(flow, {"offset": 10}, wait=True)
    assert reasons(client, last)["make"] == "2 of 2 cached"
    assert client.result(last, "a") == [11, 12]


LIBRARIES = {
    "pandas": "pandas.read_csv(path)",
    "polars": "polars.read_csv(path)",
    "duckdb": "duckdb.read_csv(path).fetchall()",
    "sklearn.linear_model": "sklearn.linear_model.Ridge().fit([[len(open(path).read())]], [1])",
    "joblib": "joblib.Parallel(2)([joblib.delayed(pathlib.Path.read_text)(pathlib.Path(path))])",
}


@pytest.mark.parametrize(
    "library",
    [pytest.param(name, marks=[pytest.mark.peers] * (name != "pandas")) for name in LIBRARIES],
)
def test_tasks_with_real_libraries_hit(client, tmp_path, library):
    data, flow = tmp_path / "rows.csv", tmp_path / "flow.py"
    requires = [library] if library in ("polars", "duckdb") else []
    flow.write_text(f"""
from grampus import task, workflow

@task(cache=True, requires={requires})
def a(path):
    import pathlib, {library}
    return {LIBRARIES[library]}

@workflow
def {tmp_path.name}():
    a("{data}")
""")
    data.write_text("n\n1\n")
    assert why(client, flow) == "ran because it had no cached result"
    flow.write_text(flow.read_text() + "    # A new version.\n")
    assert why(client, flow) == "hit"
    data.write_text("n\n2\n")
    assert why(client, flow) == f"ran because {data} changed"


SHOP = {
    "grampus.yaml": "project: shop\nformat: 3\nworkflows: [flow.py]",
    "pyproject.toml": """
project = {name = "shop", version = "1.0", requires-python = ">=3.11"}
build-system = {requires = [], build-backend = "backend", backend-path = ["."]}
""",
    "backend.py": """
import os, shutil, zipfile
def build_editable(folder, *args, **kwargs):
    with zipfile.ZipFile(shutil.copy("shop-1.0-py3-none-any.whl", folder), "a") as wheel:
        wheel.writestr("shop.pth", f"{os.getcwd()}\\n{os.getcwd()}/libs")
    return "shop-1.0-py3-none-any.whl"
""",
    "libs/tax.py": "RATE = 7\n",
    "utils.py": "import time\nRATE = 2\ndef stamp(): return time.time()\n",
    "flow.py": """
from grampus import task, workflow
import utils

@task(cache=True)
def a(number):
    return number * utils.RATE

@task(cache=True)
def child():
    import subprocess, sys
    return subprocess.call([sys.executable, "-Ic", "import plugin"])

@task(cache=True)
def member():
    import tax
    return tax.RATE

@task(cache=True)
def source():
    import tax
    return open(tax.__file__).read()

@task(cache=True)
def listing():
    import os, tax
    return os.listdir(os.path.dirname(tax.__file__))

@task
def choose():
    return utils.stamp

@task(cache=True)
def apply(function):
    return function()

@workflow
def shop(k: int = 1):
    a(k * 2 + 1)
    apply(choose())
    child()
    member()
    source()
    listing()
""",
}


def test_an_installed_project_keeps_its_results_until_the_used_code_changes(
    ground, client, tmp_path
):
    def run_with(files):
        write_files(tmp_path, files)
        done = ground.cli("deploy", str(tmp_path))
        assert done.returncode == 0, done.stderr
        return reasons(client, client.start("shop", wait=True))

    write_files(tmp_path, SHOP)
    make_wheel(tmp_path, "shop", "")
    subprocess.run([find_uv_bin(), "lock", "--offline"], cwd=tmp_path, env=ground.env, check=True)
    assert "utils.py uses time.time" in run_with({})["apply"]
    edited = "# A comment.\n" + SHOP["flow.py"].replace("function()", "1")
    write_files(tmp_path, {"libs/tax.py": "RATE = 7  # A comment.\n", "libs/NOTES.md": ""})
    after_edit = run_with({"NOTES.md": "", "plugin.py": "", "flow.py": edited})
    assert after_edit["a"].startswith("cached from")
    assert after_edit["child"].startswith("ran because the list of files")
    changed = {"utils.py": SHOP["utils.py"].replace("2", "3")}
    assert after_edit["member"].startswith("cached from")
    assert after_edit["listing"].startswith("ran because the list of files")
    assert after_edit["source"].endswith("tax.py changed")
    assert run_with(changed)["a"] == "ran because utils.py changed"
    assert run_with({"libs/tax.py": "RATE = 8\n"})["member"].endswith("tax.py changed")

    write_files(tmp_path, {"libs/tax.py": "RATE = 99\n"})
    run = next(iter(client.runs(workflow="shop")))
    debugged = ground.cli("run", "debug", run.id, "member", "--code", str(tmp_path), "--yes")
    assert "member returned 99" in debugged.stdout, debugged.stderr
