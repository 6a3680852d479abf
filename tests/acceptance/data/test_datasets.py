"""Tasks read and write datasets on a real node, and only their successes count."""

import json
import os
import shutil
import sys
from pathlib import Path

import pytest

from grampus.errors import InvalidInput
from grampus.worker.datasets.work_paths import WORK_PATH
from tests.acceptance.storage.test_disk import disk  # noqa: F401
from tests.support.fakes.tiny_images import make_podman
from tests.support.processes import database_servers
from tests.support.processes.node import Ground, until

TOKEN = "tok-9c41e7a05b"
MODULE = """
import os, signal, sqlite3, time
from pathlib import Path
import grampus

def rows(db):
    return [row[0] for row in db.execute("select n from t")]

def load():
    db = sqlite3.connect("data/shop.db", isolation_level=None)
    db.executescript("pragma journal_mode = wal; create table if not exists t (n)")
    attempt = grampus.context().attempt
    db.execute("insert into t values (?)", [attempt])
    if attempt == 1:
        assert os.path.getsize("data/shop.db-wal")
        os.kill(os.getpid(), signal.SIGKILL)
    return {"rows": rows(db), "cwd": str(Path.cwd()), "file": __file__}

def query():
    global db  # It is never closed.
    db = sqlite3.connect("data/shop.db")
    return rows(db)

def export():
    assert not Path("data").is_symlink()
    Path("next").write_text("exported")
    os.rename("next", "data/export.txt")
    return Path("data/export.txt").absolute()

def receive(path):
    return path.read_text()
"""


def deploy(ground, client, name, tasks, files=None, **options):
    folder = ground.folder / name
    for path, text in {"flow.yaml": "", **(files or {})}.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text)
    flow = {"workflow": name, "on_failure": "continue", "tasks": tasks, **options}
    if files:
        flow["include"] = list(files)
    (folder / "flow.yaml").write_text(json.dumps(flow))
    client.apply(folder / "flow.yaml")
    return folder / "flow.yaml"


def succeed(client, name, **params):
    run = client.start(name, params, wait=True)
    assert run.state == "SUCCEEDED", run.reason
    return run


def printed(client, run, task):
    return "".join(each.text for each in client.logs(run, task))


def warnings_of(client, run):
    return [f"{each.task}: {each.text}" for each in client.run(run).warnings]


@pytest.fixture
def ground(tmp_path):
    return Ground(tmp_path)


@pytest.mark.skipif(bool(database_servers.missing("postgresql")), reason="needs PostgreSQL")
def test_the_manuals_database_server_keeps_its_rows(ground):
    page = (Path(__file__).parents[3] / "docs/data/datasets.md").read_text()
    recipe = page.partition("# postgres.yaml\n")[2].partition("```")[0]
    (ground.folder / "bin").mkdir()
    for name in ("initdb", "pg_ctl", "psql"):  # PostgreSQL refuses to run as root.
        program = f"unshare --map-user=1000 --map-group=1000 {database_servers.program(name)}"
        ground.write(f"bin/{name}", f'#!/bin/sh\nexec {program} "$@"').chmod(0o755)
    ground.env["PATH"] = f"{ground.folder}/bin:{os.environ['PATH']}"
    recipe = recipe.replace("initdb", "initdb --no-sync -U shop").replace("psql", "psql -U shop")
    ground.write("load.sql", LOAD)
    careless = recipe.replace("trap ", ": ") + "    grace: 1s\n"
    with ground.up(), ground.client(90) as client:
        for text, rows in ((recipe, "(1 row)"), (careless, "(2 rows)"), (recipe, "(2 rows)")):
            run = client.start(ground.write("postgres.yaml", text), wait=True)
            assert rows in "".join(piece.text for piece in client.logs(run, "load")), run.reason
            assert ("pg_ctl stop" in run.reason, run.warnings) == (text == careless, ())


LOAD = "CREATE TABLE IF NOT EXISTS t (); INSERT INTO t DEFAULT VALUES; TABLE t"
LISTEN = 'import socket; socket.create_server(("127.0.0.1", 0)).accept()'


@pytest.mark.rotates("containment")
@pytest.mark.parametrize("containment", ["pid-namespace", "subreaper"])
def test_a_killed_writer_leaves_nothing_behind(ground, containment):
    ground.env["GRAMPUS_CONTAINMENT"] = containment
    shop, retry = {"shop": "data"}, {"max": 1, "delay": 0}
    tasks = {
        "load": {"python": "etl:load", "writes": shop, "retry": retry},
        "query": {"python": "etl:query", "reads": shop, "after": "load"},
        "export": {"python": "etl:export", "writes": shop, "after": "load"},
        "receive": {
            "python": {"call": "etl:receive", "args": {"path": "{{ tasks.export.output }}"}}
        },
    }
    hasty = (
        "touch data/whole; exec 3>data/half 4<data/whole 5>data/gone 6>data2; rm data/gone;"
        " sleep 600 &"
    )
    with ground.up(), ground.client(60) as client:
        task = {"shell": hasty, "writes": {"other": "data"}, "files": ["data2"], "grace": "1s"}
        deploy(ground, client, "hasty", {"it": task})
        assert "saved: data/half may be incomplete" in client.start("hasty", wait=True).reason
        serve = f"{sys.executable} -c '{LISTEN}' &"
        for command, named in (
            ("sleep 600 | (cat; echo >data/late) &", "data/"),
            (f"cd data; {serve}", "data"),
        ):
            task = {"shell": command, "writes": {"other": "data"}}
            deploy(ground, client, "hasty", {"it": {**task, "grace": "1s"}})
            assert f"saved: {named} may be incomplete" in client.start("hasty", wait=True).reason
        proxy = {**task, "shell": f"test -z $(ls data) || exit 1; {serve} tail -f /dev/null &"}
        deploy(ground, client, "hasty", {"it": {**proxy, "grace": "2s"}})
        assert not warnings_of(client, succeed(client, "hasty"))
        task["shell"] = "(sleep 1; echo >data/late) &"
        check = {"shell": "test -f data/late", "reads": {"other": "data"}, "after": "it"}
        deploy(ground, client, "hasty", {"it": task, "check": check})
        assert not warnings_of(client, succeed(client, "hasty"))

        deploy(ground, client, "etl", tasks, {"etl.py": MODULE})
        results = []
        for expected in ([2], [2, 2]):
            run = succeed(client, "etl")
            results.append(client.result(run, "load"))
            assert results[-1].pop("rows") == client.result(run, "query") == expected
            assert client.result(run, "receive") == "exported"
            assert warnings_of(client, run) == []
    work = (
        WORK_PATH if containment == "pid-namespace" else f"{ground.data}/worker/datasets/work/shop"
    )
    assert results == [{"cwd": work, "file": f"{work}/etl.py"}] * 2
    assert not os.path.exists(work)


def test_other_options_work_with_datasets(ground):
    shop = {"reads": {"shop": "out/data"}, "after": "fill"}
    tasks = {
        "fill": {
            "shell": "pwd; echo 1 > data/rows; echo plot > data/plot.txt; echo x > top.txt",
            "writes": {"shop@latest": "data"}, "cwd": "sub", "files": ["data/plot.txt", "top.txt"],
        },
        "secret": {
            "shell": 'cat out/data/rows; wc -c < "$F"; ls /var/lib /var/run/ >/dev/null',
            "env": {"F": "{{ secrets.token | file }}"}, **shop,
        },
        "booked": {
            "shell": 'cp out/data/rows "$GRAMPUS_CHECKPOINTS"; cat "$GRAMPUS_CHECKPOINTS/rows"',
            "checkpoints": True, "resources": {"memory": "1G"}, **shop,
        },
        "rendered": {"shell": "cat out/data/{{ 'ROWS' | lower }}", **shop},
        "cached": {"shell": "cat out/data/*s sub/note", "cache": True, **shop},
        "each": {"shell": "echo {{ item }} >> log/items", "map": [1, 1], "writes": {"log": "log"}},
        "count": {"shell": "cat log/items", "reads": {"log": "log"}},
        "plain": {"shell": f"test ! -e {WORK_PATH}", "after": "count"},
        "dlt": {"shell": "test -w /var" if os.access("/var", os.W_OK) else "true", **shop},
        "hidden": {"shell": f"test ! -e {ground.data}/token", **shop},
    }  # fmt: skip
    with ground.up(slots=2), ground.client(60) as client:
        client.secrets.put("token", TOKEN, workflows="*")
        client.users.add("anna", "author")
        deploy(ground, client, "all", tasks, {"sub/note": "note\n"})
        run = succeed(client, "all")
        assert {name: printed(client, run, name) for name in tasks if name != "each"} == {
            "fill": f"{WORK_PATH}/sub\n", "secret": f"1\n{len(TOKEN)}\n", "booked": "1\n",
            "rendered": "1\n", "cached": "1\nnote\n", "count": "1\n1\n", "plain": "",
            "dlt": "", "hidden": "",
        }  # fmt: skip
        assert warnings_of(client, run) == []
        kept = ground.cli("run", "files", run.id, "fill").stdout
        assert "data/plot.txt" in kept
        assert "top.txt" in kept
        assert f"cached from run {run.id}" in client.task(succeed(client, "all"), "cached").reason

        tasks["fill"]["shell"] = tasks["fill"]["shell"].replace("1", "2")
        deploy(ground, client, "all", tasks, {"sub/note": "note\n"})
        assert printed(client, succeed(client, "all"), "cached") == "2\nnote\n"


def test_state_outside_the_folder_doesnt_get_ahead_of_it_unnoticed(ground):
    fail_once = 'test "$GRAMPUS_ATTEMPT" = 2'
    save = 'touch "$GRAMPUS_CHECKPOINTS/step"'
    cursor = 'mkdir -p "$DLT_DATA_DIR"; ls "$DLT_DATA_DIR"; touch "$DLT_DATA_DIR/cursor"'
    commands = {
        "ahead": f"touch data/part; {save}; {fail_once}",
        "at_the_end": f"{save}; {fail_once} && touch data/model",
        "no_checkpoint": f"touch data/part; {fail_once}",
        "dlt": f"{cursor}; {fail_once}",
        "chosen": "echo $DLT_DATA_DIR",
    }
    options = {"retry": {"max": 1, "delay": 0}, "checkpoints": True}
    tasks = {
        name: {"shell": command, "writes": {name: "data"}, **options}
        for name, command in commands.items()
    }
    tasks["chosen"]["env"] = {"DLT_DATA_DIR": "data/dlt"}
    with ground.up(slots=2), ground.client(60) as client:
        deploy(ground, client, "state", tasks)
        run = succeed(client, "state")
        (warning,) = warnings_of(client, run)
        assert warning.startswith("ahead: it continued from checkpoints")
        assert printed(client, run, "dlt") == ""
        assert printed(client, run, "chosen") == "data/dlt\n"


REFUSED = {
    "secret": ('echo "$T" > data/key', "key contains the value of the secret"),
    "link": ("ln -s ../other data/link", "is outside the dataset"),
    "removed": ("rm -r data", "has removed that folder"),
    "file": ("rm -r data; touch data", "has removed that folder"),
    "elsewhere": ('rm -r data; ln -s "$TMPDIR" data', "has removed that folder"),
}


def test_only_a_success_that_can_be_saved_changes_a_dataset(ground):
    writes = {"writes": {"shop": "data"}, "after": "fill", "env": {"T": "{{ secrets.token }}"}}
    shop, damage = {"shop": "data"}, "echo bad >> data/rows; touch data/new; "
    tasks = {
        "fill": {"shell": "mkdir x; echo good > x/rows; rmdir data; mv x data", "writes": shop},
        "reader": {"shell": "touch data/new state.json", "reads": shop, "after": "fill"},
        "editor": {"shell": damage, "reads": shop, "after": "fill", "retry": 2},
        "fails": {"shell": f"{damage}exit 1", **writes},
        "late": {"shell": f"{damage}sleep 600", "timeout": "1s", **writes},
        "unkept": {"shell": f"{damage}echo $T > x", "files": ["x"], **writes},
    }
    for name, (command, _) in REFUSED.items():
        tasks[name] = {"shell": damage + command, "retry": 2, **writes}
    ground.write("tmp/precious", "")
    with ground.up(), ground.client(60) as client:
        client.secrets.put("token", TOKEN, workflows="*")
        deploy(ground, client, "bad", tasks)
        run = client.start("bad", wait=True)
        for name, (_, cause) in REFUSED.items():
            task = client.task(run, name)
            assert "could not save the dataset shop from data/: " in task.reason
            assert cause in task.reason
            assert len(task.attempts) == 1
        assert client.task(run, "unkept").state == "FAILED"
        [dropped] = (each for each in warnings_of(client, run) if "reader" in each)
        assert "changes to data/new aren't in the dataset" in dropped
        editor = client.task(run, "editor")
        assert ("data/rows would be lost" in editor.reason, len(editor.attempts)) == (True, 1)
        assert [each.name for each in client.files(run, "reader").items] == [
            "data/new",
            "state.json",
        ]
        assert "`writes`" in dropped

        look = {"shell": "ls data; cat data/rows; rm data/*", "writes": shop}
        refused = client.start(deploy(ground, client, "look", {"look": look}), wait=True)
        assert "it would empty dataset shop" in client.task(refused, "look").reason
        look["writes"] = {"shop": {"folder": "data", "allow_empty": True}}
        trial = client.start(deploy(ground, client, "look", {"look": look}), wait=True, trial=True)
        run = succeed(client, "look")
        assert printed(client, trial, "look") == printed(client, run, "look") == "rows\ngood\n"
        assert client.datasets.files("shop") == []
    assert (ground.tmp / "precious").exists()


def test_deployed_files_show_through_until_a_task_changes_them(ground):
    command = 'cd data; sh -c "$DO"; grep -r . | sort'
    task = {"shell": command, "writes": {"shop": "data"}, "env": {"DO": "{{ params.do }}"}}

    def run_with(do, **raw):
        files = {f"data/raw/{name}": text for name, text in raw.items()}
        deploy(ground, client, "kedro", {"it": task}, files, params={"do": ""})
        run = succeed(client, "kedro", do=do)
        return printed(client, run, "it").replace("raw/", "").split(), warnings_of(client, run)

    with ground.up(), ground.client(60) as client:
        assert run_with("", a="1", b="1", c="1") == (["a:1", "b:1", "c:1"], [])
        assert run_with("echo own > raw/a; rm raw/b", a="2", b="2", c="2") == (["a:own", "c:2"], [])
        assert run_with("", a="2", b="2", c="3") == (["a:own", "c:3"], [])
        with pytest.raises(InvalidInput, match="you have changed data/raw/a, but"):
            run_with("", a="4", b="4")
        assert run_with("", b="4") == (["a:own", "b:4"], [])
        with pytest.raises(InvalidInput, match="you have changed data/raw/a, but"):
            run_with("", a="4", b="4")


GATED = (
    'echo $GRAMPUS_ATTEMPT >> data/rows; touch "$TMPDIR/up";'
    ' until rm "$TMPDIR/go"; do sleep 0.02; done'
)


@pytest.mark.rotates("containment")
@pytest.mark.parametrize("containment", ["pid-namespace", "subreaper"])
def test_a_writer_and_its_copy_outlive_the_worker(ground, containment):
    ground.env["GRAMPUS_CONTAINMENT"] = containment
    big = "[ -e data/big ] || head -c 300000 /dev/urandom > data/big; stat -c %i data/big"
    task = {"shell": f"{big}; {GATED} 2>/dev/null; cat data/rows", "writes": {"shop": "data"}}

    def start():
        (ground.tmp / "up").unlink(missing_ok=True)
        run = client.submit("slow")
        until((ground.tmp / "up").exists)
        return run

    node = ground.start().ready()
    try:
        ground.wait_for_version()
        with ground.client(60) as client:
            deploy(ground, client, "slow", {"it": task})
            first = start()
            seen = ground.cli("run", "exec", first.id, "--", "cat", "data/rows")
            assert seen.stdout == "1\n", seen.stderr
        node.kill()
        (ground.tmp / "go").touch()
        node = ground.start().ready()
        with ground.client(60) as client:
            assert client.wait(first, 90).state == "SUCCEEDED"
            inode, *rows = printed(client, first, "it").split()
            assert rows == ["1"]
            second = start()
        node.kill()
        ground.kill_all()  # As in a reboot.
        (ground.tmp / "go").touch()
        node = ground.start().ready()
        with ground.client(60) as client:
            assert client.wait(second, 90).state == "SUCCEEDED"
            assert printed(client, second, "it").split()[-3:] == [inode, "1", "2"]
        node.stop()
    finally:
        node.kill()
        ground.kill_all()


def test_a_lost_part_fails_the_task_unless_a_copy_can_replace_it(ground):
    write = "[ -e data/big ] || head -c 300000 /dev/urandom > data/big; date +%N > data/at"
    tasks = {"it": {"shell": write, "writes": {"shop": "data"}}}

    def damage_packs():
        packs = [x for x in ground.data.glob("blobs/??/*") if x.stat().st_size >= 300_000]
        assert packs
        for pack in packs:
            pack.write_bytes(b"\0" * pack.stat().st_size)

    with ground.up(), ground.client(60) as client:
        deploy(ground, client, "grow", tasks)
        succeed(client, "grow")
        damage_packs()
        succeed(client, "grow")
        shutil.rmtree(ground.data / "worker/datasets")
        succeed(client, "grow")
        damage_packs()
        shutil.rmtree(ground.data / "worker/datasets")
        run = client.start("grow", wait=True)
        assert client.task(run, "it").reason.count("dataset shop@3 is not whole: its part") == 1


def test_a_commit_waits_for_room(tmp_path, disk):  # noqa: F811
    ground = Ground(tmp_path, disk / "data")
    fill = f"head -c 2000000 /dev/urandom > data/big; {GATED} 2>/dev/null"
    tasks = {
        "fill": {"shell": fill, "writes": {"shop": "data"}},
        "look": {"shell": "wc -c < data/big", "reads": {"shop": "data"}, "after": "fill"},
    }
    with ground.up(), ground.client(60) as client:
        deploy(ground, client, "full", tasks)
        run = client.submit("full")
        until((ground.tmp / "up").exists)
        size = shutil.disk_usage(disk).free - 1_900_000
        (disk / "ballast").write_bytes(bytes(size))
        (ground.tmp / "go").touch()
        until(lambda: "can't be stored yet" in str(client.explain(run)), every=0.2)
        (disk / "ballast").unlink()
        assert client.wait(run, 90).state == "SUCCEEDED"
        assert len(client.task(run, "fill").attempts) == 1
        assert printed(client, run, "look") == "2000000\n"


@pytest.mark.images
def test_a_task_in_an_image_has_the_same_path(ground):
    podman = make_podman(ground.folder / "podman", with_python=True)
    ground.env["PATH"] = f"{podman}:{ground.env['PATH']}"
    tasks = {
        "plain": {"shell": "pwd > data/log"},
        "rendered": {"shell": "cat /etc/{{ 'MARKER' | lower }} >> data/log", "after": "plain"},
        "function": {"python": "boxed:look", "after": "rendered"},
        "keeps": {"shell": "touch plot.txt", "cwd": "sub", "files": ["plot.txt"]},
        "shares": {
            "shell": "cat data/log && ! touch data/log",
            "reads": {"shop": {"folder": "data", "read_only": True}},
        },
    }
    module = "def look():\n    return [__file__, *open('data/log').read().split()]"
    defaults = {"image": "acme/train:7", "writes": {"shop": "data"}}
    with ground.up(), ground.client(60) as client:
        deploy(ground, client, "boxed", tasks, {"boxed.py": module}, defaults=defaults)
        result = client.result(run := succeed(client, "boxed"), "function")
        assert warnings_of(client, run) == []
    assert result == [f"{WORK_PATH}/boxed.py", WORK_PATH, "inside"]
