"""Neither a started file nor an unrelated project with the same name replaces production."""

import shutil
import subprocess

import pytest

from grampus.errors import Refused
from grampus.sdk.client import Client
from tests.integration.cli_node import caller, found

FLOW = 'workflow: {}\ntasks: {{a: {{shell: "echo {}"}}}}\n'
CURES = ("--trial", "grampus deploy")


@pytest.fixture
def grampus(tmp_path, monkeypatch, capsys):
    with found(tmp_path, monkeypatch):
        call = caller(capsys)
        yield lambda *words: call(*map(str, words))


def write(folder, name, text="1", more=""):
    folder.mkdir(parents=True, exist_ok=True)
    (folder / f"{name}.yaml").write_text(FLOW.format(name, text) + more)
    return folder / f"{name}.yaml"


def project(folder, *names):
    for name in names:
        write(folder / "flows", name)
    (folder / "grampus.yaml").write_text("project: shop\nformat: 3\nworkflows: [flows]\n")
    return folder


def git(folder, *words):
    identity = ("-c", "user.name=Ann", "-c", "user.email=ann@example.org")
    subprocess.run(["git", *identity, *words], cwd=folder, check=True, capture_output=True)


def commit(folder):
    git(folder, "init")
    git(folder, "add", ".")
    git(folder, "commit", "--allow-empty", "-m", str(folder))
    return folder


def is_refused(answer, *words):
    return answer[0] == 4 and all(word in answer[2] for word in words)


def test_a_started_file_replaces_only_what_was_started_in_its_folder(grampus, tmp_path):
    own, other = tmp_path / "own", tmp_path / "other"
    for text in "12":
        assert grampus("run", "start", write(own, "w", text))[0] == 0
    assert grampus("run", "start", write(other, "w", "2"))[0] == 0
    assert is_refused(grampus("run", "start", write(other, "w", "3")), "another folder", *CURES)
    assert "w v3 published" in grampus("run", "start", write(own, "w", "3"))[2]

    assert "unchanged" in grampus("workflow", "apply", own / "w.yaml")[2]
    assert grampus("run", "start", own / "w.yaml")[0] == 0
    changed = write(own, "w", "4")
    for options in ((), ("--like", "last")):
        assert is_refused(grampus("run", "start", changed, *options), "v3 was applied", *CURES)
    heir = write(own, "heir", more="renamed_from: w\n")
    assert is_refused(grampus("run", "start", heir), "renamed_from", *CURES)
    with Client() as client:
        with pytest.raises(Refused, match="trial=True"):
            client.start(changed)
        assert client.start(changed, trial=True).trial
        assert [(each.name, each.version) for each in client.workflows()] == [("w", 3)]


def test_a_started_file_replaces_no_workflow_that_it_calls(grampus, tmp_path):
    text = (
        "from grampus import shell, workflow\n@workflow\ndef inner(): shell('echo {}')\n"
        "@workflow\ndef outer(): inner()\n"
    )
    (file := tmp_path / "flows.py").write_text(text.format(1))
    assert grampus("workflow", "apply", file)[0] == 0
    assert grampus("workflow", "delete", "outer", "--yes")[0] == 0
    file.write_text(text.format(22))
    assert is_refused(grampus("run", "start", file), "inner v1 was applied")
    assert "outer" not in grampus("workflow", "list")[1]


def test_a_deployment_ends_the_edit_loop_of_its_files(grampus, tmp_path):
    flows = project(tmp_path / "shop", "w") / "flows"
    assert grampus("run", "start", flows / "w.yaml")[0] == 0
    assert grampus("deploy", flows.parent)[0] == 0
    assert "w is unchanged" in grampus("run", "start", flows / "w.yaml")[2]
    assert is_refused(grampus("run", "start", write(flows, "w", "2")), "project shop", *CURES)
    for text in "12":
        assert grampus("run", "start", write(flows, "new", text))[0] == 0


def test_a_project_with_another_first_commit_has_to_take_over(grampus, tmp_path):
    other = commit(project(tmp_path / "other", "w", "b"))
    first = commit(commit(project(tmp_path / "first", "w", "a")))
    assert grampus("deploy", first)[0] == 0
    git(tmp_path, "clone", "--depth=1", f"file://{commit(commit(first))}", "shallow")
    assert grampus("deploy", tmp_path / "shallow")[0] == 0
    for options in (("--dry-run",), ("--yes",)):
        assert is_refused(grampus("deploy", other, *options), "first commit", "--take-over")
    shutil.rmtree(first / "flows")
    assert grampus("deploy", commit(project(first, "c")))[0] == 0
    assert is_refused(grampus("deploy", project(first / "below", "d")), "in common")
    assert grampus("deploy", other, "--take-over")[0] == 0
    assert grampus("deploy", other)[0] == 0
    assert is_refused(grampus("deploy", first), "first commit")


def test_without_git_a_project_needs_a_workflow_in_common(grampus, tmp_path):
    assert grampus("deploy", project(tmp_path / "first", "a", "b"))[0] == 0
    assert grampus("deploy", project(tmp_path / "copy", "b", "c"))[0] == 0
    other = project(tmp_path / "other", "d")
    assert is_refused(grampus("deploy", other), "a, b", "--take-over")
    write(other / "flows", "d", more="renamed_from: c\n")
    assert grampus("deploy", other)[0] == 0
