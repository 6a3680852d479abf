"""No output disappears behind a success: it is kept, or the task fails."""

import json
import re
from pathlib import Path

import httpx
import pytest

from grampus.errors import GrampusError, Refused
from tests.support.processes.node import Ground, until


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("kept"))
    with ground.up(slots=2):
        yield ground


@pytest.fixture
def client(ground):
    with ground.client(timeout=30) as client:
        yield client


@pytest.fixture
def run_tasks(ground, client):
    def run_tasks(params=None, **tasks):
        text = json.dumps({"workflow": "flow", "params": params or {}, "tasks": tasks})
        return client.start(ground.write("flow.yaml", text), wait=True)

    return run_tasks


def printed(client, run, task):
    return "".join(piece.text for piece in client.logs(run, task))


def kept(client, run, task):
    return [each.name for each in client.files(run, task).items]


def held_folder(text):
    return Path(re.search(r"on its worker, in (\S+\.files)", text)[1])


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("truncate -s 65G out/weights", "weights"),
        (r"touch 'out/a\b'", r"a\b"),
        ('echo "$KEY" > out/config', "config"),
    ],
)
def test_a_requested_file_that_cannot_be_kept_fails_once_and_stays(
    client, run_tasks, command, name
):
    client.secrets.put("key", "correct horse battery")
    env = {"KEY": "{{ secrets.key }}"} if "KEY" in command else {}
    run = run_tasks(a={"shell": f"mkdir out; {command}", "files": ["out"], "retry": 2, "env": env})
    assert run.state == "FAILED"
    [attempt] = client.task(run, "a").attempts
    held = held_folder(attempt.error)
    assert (held / "out" / name).exists()
    client.delete(run)
    until(lambda: not held.exists())


def test_large_and_many_files_reach_the_next_task(client, run_tasks):
    command = "mkdir out; cd out; truncate -s 257M weights; seq 1200 | xargs touch"
    run = run_tasks(
        a={"shell": command, "files": ["out"]},
        b={"shell": "cd {{ tasks.a.files }}/out; ls | wc -l; stat -c %s weights"},
    )
    assert printed(client, run, "b").split() == ["1201", str(257 << 20)]


def test_a_link_fails_only_a_task_whose_files_are_read(run_tasks):
    task = {"shell": "mkdir out; touch out/a; ln -s a out/last", "files": ["out"]}
    assert run_tasks(a=task, b={"shell": "ls {{ tasks.a.files }}"}).state == "FAILED"
    run = run_tasks(a=task)
    assert run.state == "SUCCEEDED"
    assert "out/last: it is a link" in run.warnings[0].text


def test_a_misspelled_name_warns_and_keeps_the_file(client, run_tasks):
    run = run_tasks(a={"shell": "touch model.pth", "files": ["model.pt"]})
    assert "model.pt: no file" in run.warnings[0].text
    assert kept(client, run, "a") == ["model.pth"]


def test_unlisted_files_are_kept_without_credentials_and_reach_no_other_task(client, run_tasks):
    client.secrets.put("key", "correct horse battery")
    command = (
        'mkdir out .aws logs; touch model.bin out/a out/.env .aws/c logs/x; echo "$KEY" > config'
    )
    env = {"KEY": "{{ secrets.key }}"}
    run = run_tasks(
        a={"shell": command, "files": ["out"], "scratch": "logs", "env": env},
        b={"shell": "cd {{ tasks.a.files }}; find . -type f"},
        named={"shell": "mkdir out; touch out/.env", "files": ["out", "out/.env"]},
    )
    assert kept(client, run, "a") == ["model.bin", "out/a"]
    assert kept(client, run, "named") == ["out/.env"]
    assert printed(client, run, "b") == "./out/a\n"
    assert [each.text.split(": ")[0] for each in run.warnings] == [
        "did not keep out/.env, .aws",
        "did not keep config",
    ]


def test_unlisted_files_beyond_the_limit_fail_their_task(client, run_tasks):
    command = "truncate -s 1025M big"
    run = run_tasks(a={"shell": command, "retry": 2}, b={"shell": command, "scratch": ["b*"]})
    [attempt] = client.task(run, "a").attempts
    assert all(word in attempt.error for word in ("big", "1 GiB", "`files`", "`scratch`"))
    assert (held_folder(attempt.error) / "big").exists()
    assert (client.task(run, "b").state, kept(client, run, "b")) == ("SUCCEEDED", [])


@pytest.mark.rotates("reuse")
@pytest.mark.parametrize("reuse", [False, True, "run"])
def test_a_function_keeps_what_it_leaves_in_any_process(ground, client, reuse):
    text = RETURNS.format(result="1", options=f"reuse={reuse!r}", reader="read(value)")
    for _ in range(3):  # Later runs may start in other ways.
        run = client.start(ground.write("paths.py", text), wait=True)
        assert (kept(client, run, "write"), run.warnings) == (["out/a"], ())
        assert kept(client, run, "read") == []


def test_only_authors_see_unlisted_files(tmp_path):
    ground = Ground(tmp_path)
    tasks = {"a": {"shell": "echo 1 > listed; echo 2 > other", "files": ["listed"]}}
    flow = ground.write("flow.yaml", json.dumps({"workflow": "flow", "tasks": tasks}))
    with ground.up() as node, ground.client() as client:
        run = client.start(flow, wait=True)
        for name, role, pattern in (("ann", "author", "flow"), ("bob", "author", "own")):
            client.users.add(name, role, pattern, login=False)
            client.users.grant(name, "viewer", "*")
            token = client.tokens.create(name, user=name).token
            with httpx.Client(base_url=node.url) as web:
                files, login = f"/api/v1/runs/{run.id}/tasks/a/files", f"Bearer {token}"
                items = web.get(files, headers={"Authorization": login}).json()["items"]
                read = web.get(f"{files}/other", headers={"Authorization": login})
                base = items[0]["url"].removesuffix("listed")
                assert web.get(f"{base}.grampus-unlisted/other").status_code == 404
                seen = len(items), read.status_code, web.get(f"{base}other").status_code
                model = {"from_run": {"run": run.id, "task": "a", "path": "other"}}
                route = f"/api/v1/models/{pattern}/versions"
                added = web.post(route, json=model, headers={"Authorization": login})
            assert seen == ((2, 200, 200) if name == "ann" else (1, 404, 404))
            assert (added.status_code == 404) == (name == "bob"), added.text


def test_a_task_that_loses_nothing_has_no_warning(client, run_tasks):
    run = run_tasks(
        script={"shell": "#!/bin/bash\ntouch scratch; rm scratch; mkdir empty"},
        cache={"shell": "mkdir c; touch c/CACHEDIR.TAG c/x"},
        zarr={"shell": "mkdir z; touch z/.zarray z/0", "files": ["z"]},
    )
    assert [each.name for each in client.files(run, "zarr").items] == ["z/.zarray", "z/0"]
    assert (run.state, run.warnings) == ("SUCCEEDED", ())


def test_every_view_shows_the_same_warning(ground, client, run_tasks):
    run = run_tasks(a={"shell": "echo {{ item }} > .env", "map": [1, 2, 3]})
    [warning] = run.warnings
    assert "did not keep .env" in warning.text
    assert warning.count == 3
    assert warning.text in ground.cli("run", "wait", run.id).stderr
    assert warning.text in ground.cli("run", "show", run.id).stdout
    parent = ground.write("parent.yaml", "workflow: parent\ntasks: {sub: {workflow: flow}}")
    assert "sub-run has warnings" in client.start(parent, wait=True).warnings[0].text


def test_one_task_cannot_crowd_out_the_warnings_of_another(run_tasks):
    run = run_tasks(
        a={"shell": "touch .env.{{ item }}", "map": list(range(15))},
        b={"shell": "touch .netrc", "after": ["a"]},
    )
    assert len(run.warnings) == 12
    assert (run.warnings[10].count, run.warnings[11].task) == (5, "b")


def test_a_job_that_keeps_nothing_leaves_its_new_files_on_the_worker(ground):
    done = ground.cli("submit", "--max-kept", "0", "--no-folder", "--", "touch", "ckpt.pt")
    assert done.returncode == 0
    assert (held_folder(done.stderr) / "ckpt.pt").exists()


@pytest.mark.parametrize(
    ("command", "words"),
    [
        ("head -c 70M /dev/zero", "64 MiB to stdout"),
        ('echo loss=1 >> "$GRAMPUS_METRICS"', "skipped 1 of the lines"),
        ("""echo '{"loss": "0.3"}' >> "$GRAMPUS_METRICS" """, "no curve for loss"),
        ("""seq -f '{"m%g": 1}' 51 >> "$GRAMPUS_METRICS" """, "table lacks m51"),
    ],
)
def test_dropped_logs_and_metrics_are_warnings(run_tasks, command, words):
    [warning] = run_tasks(a={"shell": command}).warnings
    assert words in warning.text


def test_a_loss_that_another_process_reports_fails_the_task_before_its_commit(client, run_tasks):
    command = """echo 1 > data/a; echo '{"lost_data": "rows are missing"}' >> "$GRAMPUS_METRICS" """
    run = run_tasks(a={"shell": command, "writes": {"lossy": "data"}})
    assert (run.state, client.task(run, "a").reason) == ("FAILED", "rows are missing")


def test_more_metrics_than_charts_are_all_kept(client, run_tasks):
    run = run_tasks(a={"shell": """seq -f '{"m%g": 1}' 250 >> "$GRAMPUS_METRICS" """})
    assert len(client.curves(run, "a")) == 250


def test_the_table_has_all_names_of_a_training_job_or_warns(run_tasks, client):
    log = """(seq -f '{"m%g": 1}' 200; seq -f '{"params": {"p%g": 1}}' N) >> "$GRAMPUS_METRICS" """
    counts = {"a": "500", "b": "501"}
    run = run_tasks(
        **{k: {"shell": log.replace(" N)", f" {n})"), "mlflow": True} for k, n in counts.items()}
    )
    assert [(len(row.metrics), len(row.params)) for row in client.metrics(run)] == [(200, 500)] * 2
    [warning] = run.warnings
    assert "table lacks p501:" in warning.text


RETURNS = """
from pathlib import Path
from types import SimpleNamespace
from grampus import files, task, workflow

@task({options})
def write():
    out = Path("out")
    out.mkdir()
    (out / "a").touch()
    return {result}

@task
def read(value, folder=None):
    pass

@workflow
def paths():
    value = write()
    {reader}
"""


@pytest.mark.parametrize(
    ("result", "options", "reader", "expected"),
    [
        ("out", "", "read(value)", "passes"),
        ("out", "reuse=True", "read(value)", "passes"),
        ("{'a': [SimpleNamespace(path=out.resolve() / 'a')]}", "", "read(value)", "passes"),
        ("str(out.resolve())", "files=['out']", "read(value)", "fails"),
        ("(str(out.resolve()), 1j)", "", "read(value)", "fails"),
        ("[str(out.resolve()), 'x' * 20_000]", "", "read(value)", "fails"),
        ("out", "", "", "passes"),
        ("str(out.resolve())", "", "", "passes"),
        ("out", "files=['out']", "read(value, files(value))", "passes"),
        ("Path('/usr')", "files=['out']", "read(value)", "passes"),
    ],
)
def test_a_returned_path_into_the_folder(ground, client, result, options, reader, expected):
    text = RETURNS.format(result=result, options=options, reader=reader)
    run = client.start(ground.write("paths.py", text), wait=True)
    assert run.state == ("FAILED" if expected == "fails" else "SUCCEEDED"), run.warnings
    said = run.reason + "".join(each.text for each in run.warnings)
    assert said == "" if expected == "passes" else "its result points to out" in said


@pytest.mark.parametrize(("checkpoints", "names"), [(True, "1 2 3 last"), (False, "3 last")])
def test_a_resumed_task_has_one_set_of_files(client, run_tasks, checkpoints, names):
    command = (
        "set -e; n=$GRAMPUS_ATTEMPT; mkdir out; touch out/$n; echo $n > out/last; [ $n -ge 3 ]"
    )
    retry = {"max": 2, "delay": "10ms"}
    run = run_tasks(
        a={"shell": command, "files": ["out"], "checkpoints": checkpoints, "retry": retry},
        b={"shell": "cd {{ tasks.a.files }}/out; echo *; cat last"},
    )
    assert printed(client, run, "b") == f"{names}\n3\n"
    client.retry(run, "a")
    assert client.wait(run).warnings == ()
    assert [each.name for each in client.files(run, "a").items] == ["out/4", "out/last"]


@pytest.mark.rotates("use")
@pytest.mark.parametrize(
    "use",
    [
        {"shell": "echo {{ params.country | lower }}"},
        {"shell": "true", "map": ["{{ params.country }}"]},
        {"shell": "true", "env": {"C": "{{ params['country'] }}"}},
        {"shell": "true", "when": "{{ params.country == 'FR' }}"},
    ],
)
def test_results_of_other_params_are_never_reused_silently(client, run_tasks, use):
    run = run_tasks(
        {"country": "FR", "style": "short"},
        extract=use,
        clean={"shell": "true", "after": ["extract"]},
        report={"shell": "echo {{ params.style }}", "after": ["clean"]},
    )
    with pytest.raises(Refused, match="extract uses country"):
        client.start_like(run, "report", {"country": "DE"})
    assert client.start_like(run, "report", {"style": "long"}, wait=True).warnings == ()
    mixed = client.start_like(run, "report", {"country": "DE"}, keep_results=True, wait=True)
    assert [each.task for each in mixed.warnings] == ["extract"]
    assert client.start_like(mixed, "report", wait=True).warnings == mixed.warnings


def test_a_task_that_uses_all_params_depends_on_each(client, run_tasks):
    run = run_tasks({"n": 1}, a={"shell": "echo {{ params }}"}, b={"shell": "true", "after": ["a"]})
    with pytest.raises(Refused, match="a uses n"):
        client.start_like(run, "b", {"n": 2})


def test_a_reused_map_brings_the_files_of_its_elements(client, run_tasks):
    run = run_tasks(
        a={"shell": "echo {{ item }} > f", "map": [5, 6], "files": ["f"]},
        b={"shell": "find {{ tasks.a.files }} -name f | sort | xargs cat"},
    )
    for _ in range(2):
        run = client.start_like(run, "b", wait=True)
        assert printed(client, run, "b") == "5\n6\n"


def test_a_damaged_result_is_replaced_or_reported_but_never_used(ground, client, run_tasks):
    tasks = {
        "a": {"shell": "printf 'x=%020000d' 0 > $GRAMPUS_OUTPUT"},
        "b": {"shell": "echo {{ tasks.a.output.x }} | tr -d 0"},
    }

    def damage():
        [blob] = [p for p in ground.data.glob("blobs/??/*") if p.stat().st_size == 20_008]
        blob.write_bytes(blob.read_bytes().replace(b"0", b"1", 1))

    run_tasks(**tasks)
    damage()
    run = run_tasks(**tasks)
    assert printed(client, run, "b") == "\n"
    damage()
    assert "the output of a is lost" in client.start_like(run, "b", wait=True).reason
    run_tasks(**tasks)
    damage()
    with pytest.raises(GrampusError):
        client.result(run, "a")


def test_a_restarted_worker_still_notices_what_is_left(tmp_path):
    ground = Ground(tmp_path)
    command = f"touch rows {tmp_path}/began; until [ -e {tmp_path}/go ]; do sleep 0.05; done"
    flow = ground.write(
        "flow.yaml", json.dumps({"workflow": "f", "tasks": {"a": {"shell": command}}})
    )
    try:
        node = ground.start()
        node.ready()
        with ground.client() as client:
            run = client.start(flow)
        until((tmp_path / "began").exists)
        node.kill()
        (tmp_path / "go").touch()
        with ground.up(), ground.client() as client:
            assert kept(client, client.wait(run), "a") == ["rows"]
    finally:
        ground.kill_all()


def test_a_job_names_the_links_that_it_leaves(ground, client):
    script = "mkdir e3 $0/s9; echo w > e3/w; ln -s e3/w best; ln -s e3 last; ln -s s9 $0/newest"
    done = ground.cli("submit", "--no-folder", "--", "sh", "-c", script, "{checkpoints}")
    assert done.returncode == 0, done.stderr
    (warning,) = client.run("last").warnings
    assert all(word in warning.text for word in ("best", "last", "newest", "link"))


RETURNING = """
from pathlib import Path
from grampus import shell, task, workflow

@task
def make(text):
    Path("out/empty").mkdir(parents=True)
    Path("out/reads").write_text(text)
    return Path("out")

@task
def both(folders):
    return {"folders": folders}

@workflow
def returning():
    make("x")
    both(make.options(name="each").map(["a", "b"]))
    shell("cat {{ tasks.make.output }}/reads", name="read")
    shell("cd {{ tasks.make.output }}; touch reads.index ../beside", name="index")
"""


@pytest.fixture(scope="module")
def returning(ground):
    with ground.client(timeout=30) as client:
        return client.start(ground.write("returning.py", RETURNING), wait=True)


def test_a_shell_task_keeps_what_it_adds_beside_a_received_path(client, returning):
    assert returning.warnings == ()  # Nobody uses the original folder afterward.
    assert kept(client, returning, "index") == ["beside-inputs/beside"]


def test_returned_paths_are_downloaded(ground, returning, tmp_path):
    def download(task):
        return ground.cli("run", "result", returning.id, task, "--to", str(tmp_path / task))

    assert download("each").returncode == download("both").returncode == 0
    assert [(tmp_path / f"each/{n}/out/reads").read_text() for n in "01"] == ["a", "b"]
    assert (tmp_path / "each/0/out/empty").is_dir()
    assert sorted(file.read_text() for file in (tmp_path / "both").rglob("reads")) == ["a", "b"]
    assert "exists" in download("both").stderr


def test_new_files_that_a_dataset_does_not_take_are_kept(client, run_tasks):
    write = "mkdir -p t/d=1; echo 1 > t/d=1/rows; echo 7 > t/_cursor; touch t/_SUCCESS"
    read = "echo 2 >> t/d=1/rows; echo 3 > t/d=1/scores; echo 4 > t/d=1/x.tmp"
    tasks = {
        "write": {"shell": write, "writes": {"t/d=1": "t"}},
        "read": {"shell": read, "reads": {"t/d=1": "t"}, "after": "write", "scratch": ["*.tmp"]},
    }
    run = run_tasks(**tasks)
    assert [kept(client, run, task) for task in tasks] == [["t/_cursor"], ["t/d=1/scores"]]
