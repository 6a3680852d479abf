"""A viewer finds no working credential, and none of the files that a job keeps unasked."""

import contextlib
import json

import httpx
import pytest

from grampus import Client
from tests.support.processes.node import Ground, until


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("viewers"))
    with ground.up(slots=2) as node, ground.client() as admin:
        admin.users.add("vic", "viewer", "*", login=False)
        with Client(node.url, token=admin.tokens.create("t", user="vic").token) as viewer:
            yield ground, node.url, admin, viewer


def test_a_task_shows_its_credentials_only_once_they_have_ended(site):
    ground, url, admin, viewer = site
    told, go = ground.folder / "told", ground.folder / "go"
    command = (
        f"C=$GRAMPUS_API_CREDENTIAL; echo $C > {told}; echo c=$C >> $GRAMPUS_OUTPUT; env;"
        f" echo ${{C##*.}}; echo done; until [ -e {go} ]; do sleep 0.05; done"
    )
    text = json.dumps({"workflow": "env", "tasks": {"a": {"shell": command}}})
    run = admin.start(ground.write("env.yaml", text))

    def log():
        return "".join(piece.text for piece in viewer.logs(run, "a"))

    def status():
        login = {"Authorization": f"Bearer {credential}"}
        return httpx.get(f"{url}/api/v1/me", headers=login).status_code

    until(lambda: told.exists() and log().endswith("done\n"))
    credential = told.read_text().strip()
    assert credential[-43:] not in log()
    assert status() == 200
    go.touch()
    admin.wait(run)
    assert f"GRAMPUS_API_CREDENTIAL={credential[:-43]}{'*' * 43}\n" in log()
    assert (viewer.result(run, "a"), status()) == ({"c": credential}, 401)


@pytest.mark.parametrize(("options", "shared"), [((), []), (("--files", "out"), ["out/report"])])
def test_a_job_shares_only_the_files_that_it_names(site, tmp_path, options, shared):
    ground, url, admin, viewer = site
    (tmp_path / "job.sh").write_text(
        "mkdir out; echo 1 > out/report; echo 2 > id_rsa; echo 3 > ${GRAMPUS_CHECKPOINTS:?}/last"
    )
    with contextlib.chdir(tmp_path):
        done = ground.cli("submit", "--checkpoints", *options, "--", "sh", "job.sh")
    assert done.returncode == 0, done.stderr
    run = admin.run("last")
    private = {each.name for each in admin.files(run, "job").items} - {*shared}
    assert private
    assert [each.name for each in viewer.files(run, "job").items] == shared
    login = {"Authorization": f"Bearer {admin.tokens.create(run.id, user='vic').token}"}
    files = f"{url}/api/v1/runs/{run.id}/tasks/job/files"
    assert {httpx.get(f"{files}/{name}", headers=login).status_code for name in private} == {404}
    for each in httpx.get(files, headers=login).json()["items"]:
        base = url + each["url"].removesuffix(each["name"])
        assert httpx.get(base + each["name"]).text == "1\n"
        assert {httpx.get(base + name).status_code for name in private} == {404}
