"""A task experiences the same in the two latest releases and in today's code.

If this fails, restore the old behavior or make the new one opt-in. Only the correction of a wrong
result, or a pure addition, gets an entry in `differences.toml`.
"""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatchcase
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

import grampus
from tests.promises.differences import patterns_for, read_differences, unexplained, unused
from tests.promises.probe.cases import FULL, SHORT, TEAM
from tests.promises.probe.comparing import compared_keys, lacking_conditions
from tests.promises.probe.running import ProbedSite
from tests.promises.releases import COMPARED, unpack_program

pytestmark = [pytest.mark.raft, pytest.mark.serving, pytest.mark.timeout(1800)]


class Echo(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"path": self.path, "body": body, **self.headers}).encode())


@pytest.fixture
def echo():
    with ThreadingHTTPServer(("127.0.0.1", 0), Echo) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture(scope="module")
def sources(tmp_path_factory):
    folder = tmp_path_factory.mktemp("programs")
    released = {release: unpack_program(commit, folder) for release, commit in COMPARED.items()}
    return released | {"today": Path(grampus.__file__).parents[1]}


@pytest.fixture
def observe(sources, echo, tmp_path):
    def observe_all(names, containment="auto"):
        futures = {}
        with ThreadPoolExecutor(len(sources)) as threads:
            for release, source in sources.items():
                site = ProbedSite(tmp_path / release, source, containment)
                futures[release] = threads.submit(site.observe, names, echo)
        return {release: future.result() for release, future in futures.items()}

    return observe_all


def without_team_folders(value):
    return value.replace("teams/team-HASH/own/", "").replace('"/tmp/', '"SITE/tmp/')


def find_wrong_values(facts):
    """Without this, an entry would excuse any value of its keys."""
    for each in read_differences():
        for key, value in facts["today"].items() if each.today or each.restores else ():
            differs = any(facts[release].get(key) != value for release in each.releases)
            if differs and any(fnmatchcase(key, pattern) for pattern in each.keys):
                expected = each.today or facts[each.restores].get(key.replace(f"/{TEAM}", "/", 1))
                if without_team_folders(value) != expected:
                    yield f"{key}: {value} today, but {expected} is listed"


def check(facts, *, is_complete):
    """Unless all cases have run, a listed difference may be about one that hasn't."""
    problems, today = list(find_wrong_values(facts)), facts["today"]
    for release in COMPARED:
        released = facts[release]
        keys = compared_keys(released, today)
        differing = [key for key in keys if released.get(key) != today.get(key)]
        listed = patterns_for("probe", release, lacking_conditions(released))
        problems += [
            f"{key}: {released.get(key)} in {release}, {today.get(key)} today"
            for key in unexplained(differing, listed)
        ]
        untried = [] if is_complete else unused(keys, listed)
        stale = [pattern for pattern in unused(differing, listed) if pattern not in untried]
        problems += [f"{pattern}: listed, but the same as in {release}" for pattern in stale]
    if problems:
        pytest.fail("\n".join(problems), pytrace=False)


def test_the_main_kinds_of_tasks(observe):
    check(observe(SHORT), is_complete=False)


@pytest.mark.peers
@pytest.mark.workbench
@pytest.mark.images
def test_every_kind_of_task_and_start(observe):
    check(observe(FULL), is_complete=True)


@pytest.mark.peers
def test_workers_without_namespaces(observe):
    check(observe(SHORT, containment="subreaper"), is_complete=False)
