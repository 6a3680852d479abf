"""The works of `sweep`. Each makes its input, and returns the commands of Grampus and its peer."""

from __future__ import annotations

import datetime
import json
import os
import sqlite3
import subprocess
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

TIMEOUT_S = 900
START = "cd flow && grampus run start flow.py --wait"


class Place(NamedTuple):
    """An empty folder for one round."""

    folder: Path
    env: dict[str, str]

    @property
    def name(self) -> str:
        """A name that no other round on this node has."""
        return self.folder.name

    def run(self, command: str) -> None:
        done = subprocess.run(
            ["bash", "-o", "pipefail", "-c", command], cwd=self.folder, env=self.env,
            text=True, capture_output=True, timeout=TIMEOUT_S, check=False,
        )  # fmt: skip
        if done.returncode:
            raise SystemExit(f"{command}: {(done.stdout + done.stderr)[-1000:]}")

    def write(self, name: str, content: str | bytes) -> None:
        (path := self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)

    def write_flow(self, tasks: str, body: str) -> None:
        """Writes the file that `START` runs."""
        workflow = f"@workflow\ndef {self.name}():\n    {body}\n"
        self.write("flow/flow.py", f"from grampus import task, workflow\n{tasks}\n{workflow}")

    def write_small_files(self, count: int) -> None:
        for number in range(count):
            self.write(f"in/{number // 200}/{number}.txt", os.urandom(500).hex())

    def write_large_file(self, megabytes: int) -> None:
        self.run(f"mkdir -p in && head -c {megabytes}MB /dev/urandom > in/large")


class Commands(NamedTuple):
    grampus: str
    peer: str


Prepare = Callable[[Place, int], Commands]


class Work(NamedTuple):
    name: str
    prepare: Prepare
    size: int
    unit: str
    peer: str


WORKS: dict[str, Work] = {}


def work(size: int, unit: str, peer: str) -> Callable[[Prepare], Prepare]:
    def add(prepare: Prepare) -> Prepare:
        WORKS[prepare.__name__] = Work(prepare.__name__, prepare, size, unit, peer)
        return prepare

    return add


@work(20_000, "files", "cp and sync")
def put_files(place: Place, count: int) -> Commands:
    place.write_small_files(count)
    return Commands(f"grampus dataset put {place.name} in", "cp -r in copy && sync -f copy")


@work(20_000, "files", "cp")
def get_files(place: Place, count: int) -> Commands:
    place.run(put_files(place, count).grampus)
    return Commands(f"grampus dataset get {place.name} out", "cp -r in copy")


@work(500, "MB", "cp and sync")
def put_large(place: Place, megabytes: int) -> Commands:
    place.write_large_file(megabytes)
    return Commands(f"grampus dataset put {place.name} in", "cp -r in copy && sync copy/large")


@work(500, "MB", "cp")
def get_large(place: Place, megabytes: int) -> Commands:
    place.run(put_large(place, megabytes).grampus)
    return Commands(f"grampus dataset get {place.name} out", "cp -r in copy")


#: Such a model contains its training data.
_MAKE_MODEL = """
import joblib, numpy, sklearn.neighbors
rows = numpy.random.default_rng().random(({rows}, 10))
model = sklearn.neighbors.KNeighborsRegressor(algorithm="brute").fit(rows[:, 1:].copy(), rows[:, 0])
joblib.dump(model, "in/model.joblib")
"""


@work(500, "MB", "cp and sync")
def model_add(place: Place, megabytes: int) -> Commands:
    place.write("make.py", _MAKE_MODEL.format(rows=megabytes * 10**6 // 80))
    place.run("mkdir in && python make.py")
    add = f"grampus model add {place.name} in/model.joblib"
    return Commands(add, "cp -r in copy && sync copy/model.joblib")


@work(500, "MB", "cp")
def model_get(place: Place, megabytes: int) -> Commands:
    place.run(model_add(place, megabytes).grampus)
    return Commands(f"grampus model get {place.name} out", "cp -r in copy")


@work(100, "MB", "tar")
def submit(place: Place, megabytes: int) -> Commands:
    for number in range(10 * megabytes):  # Half of the files can be compressed.
        content = os.urandom(100_000) if number % 2 else os.urandom(50_000).hex()
        place.write(f"in/{number}.bin", content)
    ours = f"cd in && grampus submit --name {place.name} -- true"
    return Commands(ours, "mkdir out && tar c in | tar x -C out")


@work(200, "MB", "cat")
def run_logs(place: Place, megabytes: int) -> Commands:
    """A worker keeps 64 MiB of a stream, so four tasks write the log."""
    line = "INFO step %09.0f of the nightly load is done"
    place.run(f"seq -f '{line}' {megabytes * 10**6 // 4 // 48} > log")
    tasks = "".join(f"  t{number}: {{shell: cat {place.folder}/log}}\n" for number in range(4))
    place.write("flow/flow.yaml", f"workflow: {place.name}\ntasks:\n{tasks}")
    place.run("cd flow && grampus run start flow.yaml --wait")
    ours = f"grampus run logs last > out && test $(stat -c %s out) -gt {megabytes * 900_000}"
    return Commands(ours, "cat log log log log > copy")


_MAKE_FILE = """
import hashlib, pathlib, shutil
@task
def make():
    return pathlib.Path(shutil.copy("{folder}/in/large", "made"))
@task
def check(path):
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "md5").hexdigest()
"""


@work(200, "MB", "cp")
def run_result(place: Place, megabytes: int) -> Commands:
    place.write_large_file(megabytes)
    place.write_flow(_MAKE_FILE.format(folder=place.folder), "make()")
    place.run(START)
    return Commands("grampus run result last make --to out", "cp in/large copy")


@work(200, "MB", "its script")
def passed_file(place: Place, megabytes: int) -> Commands:
    """One task returns a `Path`, and the next one reads the file."""
    place.write_large_file(megabytes)
    return _flow_and_script(place, _MAKE_FILE.format(folder=place.folder), "check(make())")


@work(500, "MB", "tar and sync")
def snapshot(place: Place, megabytes: int) -> Commands:
    """Every round backs up the same dataset."""
    if place.name == "round0":
        place.run(put_large(place, megabytes).grampus)
    place.write_large_file(megabytes)
    return Commands("grampus cluster snapshot all.tar", "tar cf copy.tar in && sync copy.tar")


@work(5_000, "files", "cp")
def run_files(place: Place, count: int) -> Commands:
    place.write_small_files(count)
    task = f"  make: {{shell: cp -r {place.folder}/in made, files: [made]}}"
    place.write("flow/flow.yaml", f"workflow: {place.name}\ntasks:\n{task}\n")
    place.run("cd flow && grampus run start flow.yaml --wait")
    ours = f"grampus run files last make --to out && test $(find out -type f | wc -l) = {count}"
    return Commands(ours, "cp -r in copy")


def _flow_and_script(place: Place, tasks: str, body: str) -> Commands:
    place.write_flow(tasks, body)
    place.write("script.py", tasks.replace("@task\n", "") + body)
    return Commands(START, "python script.py")


@work(12, "steps", "its script")
def polars_steps(place: Place, count: int) -> Commands:
    """The whole command, for a single file that has never run."""
    tasks = "import polars as pl\n@task\ndef s0():\n    return pl.DataFrame({'id': range(5000)})\n"
    body = "s0()"
    for number in range(1, count):
        column = f"c{number}=pl.col('id') % {number + 2}"
        tasks += f"@task\ndef s{number}(frame):\n    return frame.with_columns({column})\n"
        body = f"s{number}({body})"
    return _flow_and_script(place, tasks, body)


_RECORDS = """
@task
def make():
    return [{{"id": n, "name": f"item-{{n}}", "price": n / 7}} for n in range({count})]
@task
def total(records):
    return sum(each["price"] for each in records)
"""


@work(1_000_000, "dicts", "its script")
def passed_records(place: Place, count: int) -> Commands:
    return _flow_and_script(place, _RECORDS.format(count=count), "total(make())")


@work(100_000, "rows", "a script that saves them as JSON")
def sql_rows(place: Place, count: int) -> Commands:
    database, query = place.folder / "orders.db", "SELECT * FROM orders"
    with closing(sqlite3.connect(database)) as connection, connection:
        connection.execute("CREATE TABLE orders (id, name, price)")
        rows = ((number, f"item-{number}", number / 7) for number in range(count))
        connection.executemany("INSERT INTO orders VALUES (?, ?, ?)", rows)
    task = json.dumps({"sql": {"url": f"sqlite:///{database}", "statement": query}})
    place.write("flow/flow.yaml", f"workflow: {place.name}\ntasks:\n  read: {task}\n")
    place.write(
        "script.py",
        "import json, sqlite3\n"
        "connection = sqlite3.connect('orders.db')\n"
        "connection.row_factory = sqlite3.Row\n"
        f"rows = [dict(row) for row in connection.execute({query!r})]\n"
        "open('rows.json', 'w').write(json.dumps(rows))\n",
    )
    return Commands("cd flow && grampus run start flow.yaml --wait", "python script.py")


_NIGHTLY = """workflow: NAME
schedule: "0 2 * * *"
tasks:
  load:
    shell: "mkdir t/day={{ tick.date }}; echo NAME,{{ tick.date }} > t/day={{ tick.date }}/rows.csv"
    writes: {"NAME/day={{ tick.date }}": {folder: t, replace: true}}
"""


@work(365, "dates", "a loop in sh")
def backfill(place: Place, count: int) -> Commands:
    place.write("flow.yaml", _NIGHTLY.replace("NAME", place.name))
    place.run("grampus workflow apply flow.yaml")
    first = datetime.date(2025, 1, 1)
    dates = f"--from {first} --to {first + datetime.timedelta(count - 1)}"
    return Commands(
        f"grampus backfill start {place.name} {dates} --max-parallel 4 --yes --wait",
        f'for n in $(seq {count}); do sh -c "mkdir $n; echo a > $n/rows.csv"; done',
    )


_NESTED = """from grampus import task, workflow
@task
def one(n: int) -> int:
    return n
@task
def numbers() -> list[int]:
    return list(range({count}))
@workflow
def {name}_child(n: int):
    return one(n)
@workflow
def {name}_nested():
    {name}_child.map(numbers())
@workflow
def {name}_flat():
    one.map(numbers())
"""


@work(500, "runs", "a map of their task")
def sub_workflows(place: Place, count: int) -> Commands:
    place.write("grampus.yaml", f"project: {place.name}\nformat: 3\nworkflows: [.]\n")
    place.write("flow.py", _NESTED.format(count=count, name=place.name))
    place.run("grampus deploy")
    start = f"grampus run start {place.name}"
    return Commands(f"{start}_nested --wait", f"{start}_flat --wait")
