"""Follows "How do I…" on one node, in a project from `grampus init`, and the scaling guide."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.acceptance.project.test_guides import DOCS, follow, follow_page
from tests.support.fakes.receivers import Answer, receiving
from tests.support.manual.guide_reader import reading

pytestmark = pytest.mark.timeout(900)
#: The answers from this heading on install packages, which needs an index.
PLAIN, WITH_PACKAGES = (DOCS / "start/how-do-i.md").read_text().split("## Give a task packages")


@pytest.fixture(scope="module")
def reader(tmp_path_factory):
    with reading(tmp_path_factory.mktemp("how")) as reader:
        reader.type("grampus init")
        reader.folder /= "workflows"
        for credential in reader.folder.parent.glob("*.txt"):
            credential.rename(reader.folder / credential.name)
        yield reader


def test_the_answers_work(reader, tmp_path):
    in_vault = "rotated-in-vault-0123456789"
    (reader.folder / "vault-token.txt").write_text("the-token-for-vault")
    (reader.folder / "author-token.txt").write_text((reader.ground.data / "token").read_text())
    with receiving(Answer(body=json.dumps({"data": {"data": {"token": in_vault}}}))) as vault:
        page = PLAIN.replace("https://vault.example.org", f"http://127.0.0.1:{vault.port}")
        follow_page(reader, page.replace("/data/inbox", str(tmp_path)))
        reader.type("grampus schedule pause from_vault")
    assert vault.received[0].path == "/v1/secret/data/crm"
    assert "the-token-for-vault" in vault.received[0].headers.values()
    reader.type("grampus run start sign_in --wait")
    assert reader.type("grampus run logs last call").split()[-1] == "*" * len(in_vault)


def test_a_left_folder_is_kept_and_scratch_is_not(reader):
    with (reader.folder.parent / "grampus.yaml").open("a") as project:
        project.write("scratch: [.cache]\n")
    task = {"shell": "mkdir .cache out; touch .cache/a out/a out/b"}
    workflow = {"workflow": "litter", "tasks": {"a": task, "b": task | {"after": "a"}}}
    (reader.folder / "litter.yaml").write_text(json.dumps(workflow))
    assert "warning" not in reader.type("grampus run start litter.yaml --wait")
    listing = reader.type("grampus run files last a")
    assert ("out/b" in listing, ".cache" in listing) == (True, False)


@pytest.mark.peers
def test_the_answers_with_packages_work(reader):
    follow_page(reader, WITH_PACKAGES)


@pytest.mark.peers
@pytest.mark.spark
def test_a_pipeline_grows_from_return_values_to_spark(tmp_path):
    """Spark probes outside addresses, so this guide gets a node in a network with no way out."""
    only_loopback = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    command = [sys.executable, "-m", "tests.acceptance.project.test_how_do_i", tmp_path]
    subprocess.run([*only_loopback, *command], cwd=DOCS.parent, check=True)


if __name__ == "__main__":
    with reading(Path(sys.argv[1])) as offline:
        offline.use_project()
        follow(offline, "data/scaling")
