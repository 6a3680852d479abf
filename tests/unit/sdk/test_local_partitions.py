"""`local()` and `submit` treat partitions as workers do, and lose none of your files."""

from pathlib import Path

import pytest

from grampus import task, workflow
from grampus.cli.submit import definition
from grampus.errors import UsageError
from grampus.sdk.local_run.project_reads import in_project
from grampus.sdk.local_run.set_aside import SetAside
from grampus.tasks.failure import TaskFailure

MINE = {"y=1/d=1/a": "one", "y=1/d=2/a": "two", "y=2/d=a%20b/a": "three", "README": "mine"}
REPLACE = {"folder": "data", "replace": True}


def write(files):
    for name, text in files.items():
        Path("data", name).parent.mkdir(parents=True, exist_ok=True)
        Path("data", name).write_text(text)


def read(folder="data"):
    files = (path for path in Path(folder).rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): path.read_text() for path in files}


def kept():
    return [text for x in Path(".grampus-local").glob("*.replaced-*") for text in read(x).values()]


@task
def step(written, fails=False):
    seen = sorted(read())
    write(dict.fromkeys(written, "new"))
    assert not fails
    return seen


@task(writes={"sales/y=3/d={{ item }}": REPLACE})
def load(day):
    assert not list(Path("data").iterdir())
    write({f"y=3/d={day}/a": "new"})


def run(*written, fails=False, **options):
    @workflow
    def flow():
        step.options(**options)(list(written), fails)

    return flow.local()


@pytest.fixture(autouse=True)
def table(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write(MINE)
    yield
    assert not Path(".data.set-aside").exists()
    assert set(MINE.values()) <= {*read().values(), *kept()}


def test_the_reader_of_a_skipped_writer_is_skipped_unless_it_has_other_data():
    def reader(name, *partitions):
        reads = {"sales": {"folder": "data", "partitions": list(partitions)}}
        return step.options(name=name, reads=reads)([])

    @workflow
    def flow():
        step.options(writes={"sales/y=1/d=3": REPLACE}, when="{{ 1 > 2 }}")(["y=1/d=3/a"])
        reader("day", "y=1/d=3")
        reader("window", "y=1/d=2", "y=1/d=3")

    done = flow.local()
    assert done.reasons["day"].startswith("there is no data in sales/y=1/d=3, because its writer")
    assert done.outputs == {"window": ["y=1/d=2/a"]}


@pytest.mark.parametrize(
    ("partitions", "seen"),
    [
        (["y=1/d={{ 1 + 1 }}"], ["y=1/d=2/a"]),
        (["y=1", "y=1/d=1"], ["y=1/d=1/a", "y=1/d=2/a"]),
        (["*/d=a b"], ["y=2/d=a%20b/a"]),
        (["*"], sorted(MINE)),
    ],
)
def test_a_reader_sees_only_what_it_names(partitions, seen):
    done = run(reads={"sales": {"folder": "data", "partitions": partitions}})
    assert (done.outputs["step"], done.warnings, read()) == (seen, [], MINE)


def test_a_missing_partition_fails_unless_it_is_allowed():
    text = "has no y=9. The nearest name there is y=2"
    with pytest.raises(TaskFailure, match=text):
        run(reads={"sales/y=9": "data"})
    lenient = {"folder": "data", "allow_missing": True}
    with pytest.warns(UserWarning, match=text):
        assert run(reads={"sales/y=9": lenient}).outputs["step"] == []
    assert run(reads={"sales/y={{ [2, 9] }}": lenient}).warnings == []
    assert run(reads={"sales/y={{ [] }}": lenient}).warnings == []
    Path("empty/_temporary").mkdir(parents=True)
    assert run(reads={"sales/y=9": lenient | {"folder": "empty"}}).warnings == []


@pytest.mark.parametrize(
    ("key", "entry", "seen", "gone"),
    [
        ("sales/y=1/d=1", "data", ["y=1/d=1/a"], []),
        ("sales/y=1/d=1", REPLACE, [], ["y=1/d=1/a"]),
        ("sales/*", REPLACE, [], ["y=1/d=1/a"]),
        ("sales/*", "data", sorted(MINE), []),
        ("sales", REPLACE, [], list(MINE)),
    ],
)
def test_a_writer_changes_what_it_would_on_a_worker(key, entry, seen, gone):
    done = run("y=1/d=1/b", writes={key: entry})
    assert (done.outputs["step"], done.warnings) == (seen, [])
    run("y=1/d=1/b", writes={key: entry})
    assert read().keys() == MINE.keys() - gone | {"y=1/d=1/b"}
    assert sorted(kept()) == sorted(MINE[path] for path in gone)


@pytest.mark.parametrize("key", ["sales/y=1/d=1", "sales/*", "sales"])
def test_a_failure_replaces_nothing(key):
    with pytest.raises(AssertionError):
        run("y=1/d=1/a", "y=5/d=1/a", fails=True, writes={key: REPLACE})
    assert read() == MINE


@pytest.mark.parametrize("beside", ["y=1/d=2/a", "y=7/d=1/a", "README"])
def test_writing_beside_a_partition_fails(beside):
    with pytest.raises(TaskFailure, match="outside y=1/d=1"):
        run(beside, writes={"sales/y=1/d=1": "data"})
    assert read() == MINE


@pytest.mark.parametrize("name", ["sales/y=1/d=1", "sales/y=1", "sales"])
def test_emptying_all_that_it_names_needs_allow_empty(name):
    with pytest.raises(TaskFailure, match="would empty"):
        run(writes={name: REPLACE})
    assert read() == MINE
    run(writes={name: REPLACE | {"allow_empty": True}})
    assert "y=1/d=1/a" not in read()


def test_a_new_partition_may_stay_empty():
    assert "wrote no data" in run(writes={"sales/y=1/d=9": REPLACE}).warnings[0]


@pytest.mark.parametrize("name", ["sales/y=1", "sales/y=1/d=*"])
def test_replace_empties_all_below_a_folder(name):
    run("y=1/d=2/b", writes={name: REPLACE})
    assert sorted(read()) == ["README", "y=1/d=2/b", "y=2/d=a%20b/a"]


def test_each_element_has_its_own_partition():
    @workflow
    def days(names: list[int]):
        load.map(names)

    with pytest.raises(TaskFailure, match="both write"):
        days.local(names=[5, 5])
    days.local(names=[1, 2])
    assert read() == MINE | {"y=3/d=1/a": "new", "y=3/d=2/a": "new"}


@workflow(dynamic=True)
def two_calls():
    load(1)
    load(day=2)


def test_a_call_names_its_partition_with_its_first_argument():
    two_calls.local()
    assert read() == MINE | {"y=3/d=1/a": "new", "y=3/d=2/a": "new"}


def test_the_next_run_brings_back_what_a_killed_one_has_hidden():
    SetAside(Path("data")).take(["y=1/d=1", "y=2"])
    write({"y=1/d=1/half": "since"})
    assert run(reads={"sales": "data"}).outputs["step"] == sorted(MINE)
    assert kept() == ["since"]


def test_the_folder_of_a_job_follows_the_last_equals_sign():
    pairs = ["a=x=1/y", "b/y=1/d={day}=in/b", "c/*=c", "d/train=./d"]
    reads = definition.datasets("--reads", pairs)
    job = definition.job_task(["true"], ["day=1,2"], [], [], {"reads": reads})
    expected = {"a": "x=1/y", "b/y=1/d={{ item.day }}": "in/b", "c/*": "c", "d/train": "./d"}
    assert job["reads"] == expected
    for pair in ("b/d=5", "b/y=1/d=5", "b/train"):
        with pytest.raises(UsageError, match=f"{pair}=data"):
            definition.datasets("--reads", [pair])


@task(
    reads={"sales/y=1/d={{ item - 1 }}": {"folder": "before", "read_only": True}},
    writes={"sales/y=1/d={{ item }}": REPLACE},
)
def add(day, spoils=False):
    (text,) = read("before").values()
    write({f"y=1/d={day}/a": f"{text} {day}"})
    if spoils:
        Path("before/note").touch()


def add_days(days, spoils=False):
    @workflow
    def flow():
        add.options(max_parallel=1).map(days, spoils)

    return flow.local()


def test_a_task_that_also_writes_a_table_reads_from_the_folder_that_it_writes():
    assert add_days([3, 4]).warnings == []
    assert read() == MINE | {"y=1/d=3/a": "two 3", "y=1/d=4/a": "two 3 4"}
    assert not Path("before").exists()
    with pytest.raises(TaskFailure, match="data, which has no y=1/d=8"):
        add_days([9])
    with pytest.raises(OSError, match="read-only"):
        add_days([5], spoils=True)


def test_what_you_keep_in_the_folder_that_it_reads_is_hidden_but_stays():
    Path("before/y=1/d=2").mkdir(parents=True)
    Path("before/y=1/d=2/a").write_text("mine")
    SetAside(Path("before")).take(["y=1"], temporary=["y=1/d=2"])  # As a killed run leaves it.
    Path("before/y=1/d=2").mkdir(parents=True)
    Path("before/y=1/d=2/a").write_text("a copy")
    with pytest.warns(UserWarning, match="Move what it should read to data"):
        add_days([3])
    assert (read()["y=1/d=3/a"], read("before"), kept()) == ("two 3", {"y=1/d=2/a": "mine"}, [])


def test_setting_files_aside_is_no_read_of_the_project(tmp_path):
    Path("grampus.yaml").write_text("project: p\nformat: 3\nworkflows: [.]")
    with in_project(tmp_path, tmp_path / "flow.py", ()):  # Its warning would be an error.
        add_days([3])


@task
def look_back():
    return sorted(read("before")) if Path("before").is_dir() else None


@pytest.mark.parametrize(("folder", "seen"), [("data", sorted(MINE)), ("new", [])])
def test_latest_gets_all_that_the_writer_has_so_far(folder, seen):
    @workflow
    def flow():
        look_back.options(reads={"sales@latest": "before"}, writes={"sales/y=3/d=1": folder})()

    assert flow.local().outputs["look_back"] == seen
