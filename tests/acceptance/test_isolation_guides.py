"""An author whose team is isolated gets the results of the guides and the demo."""

import shlex

import pytest

from tests.acceptance.test_guides import DOCS, follow
from tests.guide_reader import reading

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
