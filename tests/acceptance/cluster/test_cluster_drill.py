"""`grampus cluster drill` on a live cluster, and where it refuses."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from tests.support.processes.cluster import Site, site

pytestmark = pytest.mark.raft


@pytest.fixture(scope="module")
def ground(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site(tmp_path_factory.mktemp("drill")) as made:
        made.grow()
        for name in ("w1", "w2"):
            made.worker(name)
        yield made


def test_a_drill_changes_the_leader_and_leaves_nothing_behind(ground: Site) -> None:
    before = ground.leader()
    done = ground.cli("cluster", "drill", "--yes", "-o", "json")
    assert done.returncode == 0, done.stdout + done.stderr
    report = json.loads(done.stdout)
    assert report["leader_before"] == before != report["leader"] == ground.leader()
    assert report["problems"] == []
    measured = {each["what"]: each for each in report["pauses"]}
    assert list(measured) == ["writes", "reads", "starts of tasks", "connections of workers"]
    assert all(each["succeeded"] > 10 for each in measured.values())
    assert report["not_measured"] == ["gateway: there is no service"]
    with ground.client() as client:
        assert list(client.kv.range("/grampus-drill/")) == []
        assert list(client.runs()) == []


def test_the_text_says_what_stood_still_and_how_to_go_back(ground: Site) -> None:
    before = ground.leader()
    done = ground.cli("cluster", "drill", "--yes", "--no-tasks")
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"{ground.leader()} leads in place of {before}" in done.stdout
    assert "starts of tasks: not asked for" in done.stdout
    assert "Nothing was lost" in done.stdout
    assert f"grampus cluster transfer {before}" in done.stderr


def test_a_service_answers_meanwhile(ground: Site) -> None:
    page = ground.write(
        "page.yaml", "service: page\nshell: python3 -m http.server $PORT -b 127.0.0.1\n"
    )
    done = ground.cli("service", "apply", str(page), "--wait", "--timeout", "60s")
    assert done.returncode == 0, done.stderr
    done = ground.cli("cluster", "drill", "--yes", "--no-tasks", "-o", "json")
    assert done.returncode == 0, done.stdout + done.stderr
    report = json.loads(done.stdout)
    (gateway,) = [each for each in report["pauses"] if each["what"] == "gateway"]
    assert gateway["succeeded"] > 10
    assert report["problems"] == []


def test_without_consent_nothing_changes(ground: Site) -> None:
    before = ground.leader()
    done = ground.cli("cluster", "drill")
    assert done.returncode == 2
    assert "use --yes" in done.stderr
    assert ground.leader() == before


def test_a_cluster_that_misses_a_server_is_left_alone(ground: Site) -> None:
    before = ground.leader()
    missing = ground.others(before)[0]
    ground.kill(missing)
    done = ground.cli("cluster", "drill", "--yes")
    assert done.returncode == 4, done.stdout + done.stderr
    assert f"{missing} does not respond" in done.stderr
    assert ground.leader() == before
