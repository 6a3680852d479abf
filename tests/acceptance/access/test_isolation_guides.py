"""An author whose team is isolated gets the results of the guides, the examples and the demo."""

import shlex
import shutil
import tempfile
from pathlib import Path

import httpx
import pytest

from tests.acceptance.project.test_guides import DOCS, follow
from tests.acceptance.training.test_gangs import two_workers
from tests.support.manual.guide_reader import reading
from tests.support.waiting import until

pytestmark = [
    pytest.mark.peers,
    pytest.mark.timeout(1200),
    pytest.mark.parametrize("containment", ["pid-namespace", "subreaper"]),
]
EXAMPLES = shlex.quote(str(DOCS.parent / "examples"))


def become_author(reader):
    with reader.ground.client() as client:
        client.users.add("anna", "author")
        reader.ground.env["GRAMPUS_TOKEN"] = client.tokens.create("laptop", user="anna").token


@pytest.mark.parametrize(
    "chapter",
    [
        "serving/services serving/models serving/updates serving/serving serving/scoring",
        "scheduling/schedules scheduling/backfill scheduling/events workflows/sensors"
        " data/datasets workflows/packages",
    ],
    ids=["serving", "scheduling"],
)
def test_the_guides(tmp_path, containment, chapter):
    settings = {"GRAMPUS_CONTAINMENT": containment, "GRAMPUS_TEAM_PATHS": f"*={tmp_path}/work"}
    with reading(tmp_path, **settings) as reader:
        become_author(reader)
        follow(reader, chapter)
        assert [x.read_text() for x in reader.ground.data.glob("worker/teams/*/name")] == ["*"]


def test_the_demo(tmp_path, containment):
    (out := tmp_path / "out").mkdir()
    settings = {"GRAMPUS_CONTAINMENT": containment, "GRAMPUS_TEAM_PATHS": f"*={out}"}
    with reading(tmp_path, **settings) as reader:

        def run(name):
            reader.type(
                f"grampus run start {EXAMPLES}/flights/flights.py -p out={out}/{name} --fresh"
            )
            with reader.ground.client() as client:
                done = client.run(client.wait(client.run("last").id, 500).id)
            assert (done.state, done.warnings) == ("SUCCEEDED", ()), done.reason
            return done.team, {x.name: x.read_bytes() for x in out.glob(f"{name}/pictures/*")}

        team, pictures = run("before")
        assert (team, bool(pictures)) == ("", True)
        become_author(reader)
        assert run("after") == ("*", pictures)
        reader.type(f"grampus service apply {EXAMPLES}/flights/delay.yaml --wait")


def run_example(client, file, **params):
    started = client.start(DOCS.parent / "examples" / file, params)
    run = client.run(client.wait(started, 600).id)
    assert (run.state, run.warnings, run.team) == ("SUCCEEDED", (), "*"), run.reason
    return run


def test_the_small_examples(tmp_path, containment):
    settings = {"GRAMPUS_CONTAINMENT": containment, "GRAMPUS_TEAM_PATHS": f"*={tmp_path}/work"}
    with reading(tmp_path, **settings) as reader:
        become_author(reader)
        (work := reader.folder / "data").mkdir()
        for name, text in {"version": "1.2\n", "a.txt": "y\nx\n", "b.txt": "x\n"}.items():
            (work / name).write_text(text)
        with reader.ground.client() as client:
            assert "the" in str(client.result(run_example(client, "first.py"), "most_common"))
            run_example(client, "flows/release.yaml", folder=str(work))
            assert (work / "released").read_text() == "1.2\n"
            run_example(client, "flows/samples.yaml", reads=str(work))
            assert (work / "index").read_text() == "x\ny\n"
            run_example(client, "flows/cluster_job.yaml", folder=str(work / "clusters"))
            assert not list((work / "clusters").iterdir())
            reader.type(f"grampus run start {EXAMPLES}/flows/tables.py:tables --wait")

            run_example(client, "nightly.yaml", folder=str(work))
            code = (DOCS.parent / "examples/dashboard.py").read_text()
            (copy := work / "code/dashboard.py").parent.mkdir()
            copy.write_text(code.replace("/tmp/grampus-nightly", str(work)))
            reader.type("grampus service apply data/code/dashboard.py --wait")
            dashboard = client.service("dashboard")
            sales = httpx.get(f"{dashboard.url}sales.json", headers=dashboard.headers()).json()
            assert [row["shop"] for row in sales] == ["lyon", "paris"]


def test_the_feedback_loop(tmp_path, containment):
    with reading(tmp_path, GRAMPUS_CONTAINMENT=containment) as reader:
        become_author(reader)
        shutil.copytree(DOCS.parent / "examples/feedback", reader.folder, dirs_exist_ok=True)
        commands = (reader.folder / "loop.py").read_text().split('"""')[1].splitlines()[2:]
        printed = "".join(reader.type(line.partition("#")[0].strip()) for line in commands)
        assert '[\n  "area"\n]' in printed
        until(lambda: "(rent@2) answers" in reader.type("grampus service history rent"))


def test_a_gang(containment):
    # `tmp_path` may be in /dev/shm. With a node's folder there, Landlock forbids Dask's semaphores.
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp", ignore_cleanup_errors=True) as folder,
        two_workers(Path(folder), GRAMPUS_CONTAINMENT=containment) as ground,
        ground.client() as client,
    ):
        ground.wait_for_version()
        client.users.add("anna", "author")
        run = run_example(client, "gangs/dask_cluster.py")
        assert client.result(run, "estimate_pi") == pytest.approx(3.14, abs=0.01)
