"""A repeated CI job never undoes a newer commit, whatever the times of the commits are."""

from pathlib import Path

import pytest

from tests.integration.cli.test_cli_deploy import commit, git
from tests.integration.cli_node import caller, found


@pytest.fixture
def deploy(tmp_path, monkeypatch, capsys, seconds, depth):
    """Makes a commit for each of `seconds`. Returns a function that deploys one of them from its
    own checkout, and returns the error, or ""."""
    (tmp_path / "origin").mkdir()
    monkeypatch.chdir(tmp_path / "origin")
    Path("grampus.yaml").write_text("project: shop\nformat: 3\nworkflows: [.]\n")
    for number, second in enumerate(seconds):
        monkeypatch.setenv("GIT_COMMITTER_DATE", f"2026-01-01T10:00:0{second}Z")
        Path("w.yaml").write_text(f"workflow: w\ntasks: {{a: {{shell: echo {number}}}}}\n")
        commit(f"Say {number}")
        git("clone", "-q", f"--depth={depth}", f"file://{Path.cwd()}", f"../{number}")

    def run(number, *options):
        monkeypatch.chdir(tmp_path / str(number))
        code, _, error = caller(capsys)("deploy", *options)
        return error if code else ""

    with found(tmp_path, monkeypatch):
        yield run


@pytest.mark.rotates("seconds")
@pytest.mark.parametrize("depth", [1, 100])
@pytest.mark.parametrize("seconds", [(1, 2, 3), (1, 1, 1), (3, 2, 1)])
def test_ancestry_decides_in_both_directions(deploy):
    assert deploy(1) == ""
    assert "is older than" in deploy(0)
    assert deploy(2) == ""
    assert deploy(2) == ""
    assert "is older than" in deploy(1)
    assert "is older than" in deploy(0)
    assert deploy(0, "--yes") == ""
    assert deploy(1) == ""


@pytest.mark.parametrize(("seconds", "depth"), [((1, 1, 1), 1)])
@pytest.mark.parametrize(("first", "second"), [(0, 2), (2, 0)])
def test_commits_of_unknown_order_need_a_confirmation(deploy, first, second):
    assert deploy(first) == ""
    assert "fetch the whole history" in deploy(second)
    assert deploy(second, "--yes") == ""
