"""The plugin for tiers, in a small checkout of its own."""

import os
import subprocess
import sys

import pytest

from tests.tiers import manifest, rotation, selection
from tests.tiers.manifest import Cost
from tests.tiers.results import Result, fingerprint, record_durations

CONFIG = "[pytest]\ntestpaths = tests\nmarkers =\n  peers\n  more_seeds\n  airflow\n  rotates\n"
#: pytest collects garbage several times at its end. This lets it skip its own modules.
PYTEST = "import gc; gc.disable(); import pytest; gc.freeze(); gc.enable(); exit(pytest.main())"
HEAD = """
import os, pathlib, subprocess, sys, pytest

@pytest.fixture(autouse=True)
def note(request):
    with open("build/ran", "a") as file:
        print(request.node.name, file=file)
"""
FILES = {
    "cheap": """
def test_cheap(): pass
@pytest.mark.peers
def test_cheap_peer(): pass
@pytest.mark.more_seeds
def test_cheap_seeds(): pass
""",
    "long": "def test_long(): pass",
    "moody": """
def test_first(): pass
def test_moody():
    if os.environ.get("MOOD") == "interrupt":
        raise KeyboardInterrupt
    if os.environ.get("MOOD") == "lack":
        pytest.skip("Airflow is not installed")
    assert "MOOD" not in os.environ
""",
}
COSTS = {
    "tests/stories/test_cheap.py": Cost(0.1, 0.1, 1),
    "tests/test_long.py": Cost(90, 90, 1),
    "tests/test_moody.py": Cost(5, 5, 2),
}


class Checkout:
    def __init__(self, root):
        self.root = root
        (root / "tests/tiers").mkdir(parents=True)
        (root / "tests/stories").mkdir()
        (root / "build").mkdir()
        (root / "pytest.ini").write_text(CONFIG)
        (root / ".gitignore").write_text("build/\n__pycache__/\n")
        for name, text in FILES.items():
            self.write(name, text)
        manifest.update_durations(COSTS, root)
        subprocess.run(["git", "init", "-q"], cwd=root, check=True)

    def write(self, name, text):
        folder = "tests/stories" if name == "cheap" else "tests"
        (self.root / folder / f"test_{name}.py").write_text(HEAD + text)

    def run(self, *options, exit_code=0, **variables):
        """Returns the names of the tests that ran, without their prefix."""
        (ran := self.root / "build/ran").write_text("")
        env = {name: text for name, text in os.environ.items() if not name.startswith("PYTEST_")}
        env |= {"PYTHONPATH": str(manifest.ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "CI": ""}
        env.pop("ROTATION", None)
        plugins = ["-p", "tests.tiers.plugin", "-p", "no:cacheprovider", "--assert=plain"]
        plugins += ["-p", "xdist.plugin"] if "-n" in options else []
        done = subprocess.run(
            [sys.executable, "-c", PYTEST, *plugins, *options],
            cwd=self.root,
            env=env | variables,
            capture_output=True,
            text=True,
        )
        self.output = done.stdout + done.stderr
        assert done.returncode == exit_code, self.output
        return [name.removeprefix("test_") for name in ran.read_text().split()]


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_each_tier_runs_its_own_cases_and_a_new_file_needs_no_entry(checkout):
    checkout.write("new", "def test_new(): pass")
    assert checkout.run("--tier", "quick") == ["cheap"]
    assert "Left to `make test-all`" in checkout.output
    assert checkout.run("--tier", "slow") == ["long", "first", "moody", "new"]
    assert checkout.run("--tier", "peers") == ["cheap_peer"]
    assert checkout.run("--tier", "soak") == ["cheap", "cheap_seeds"]


ROTATING = """
@pytest.mark.rotates("release", always=["new"])
@pytest.mark.parametrize("release", ["a", "b", "new"])
@pytest.mark.parametrize("way", "xy")
def test_v(way, release): pass
"""


def test_variants_take_turns_and_all_of_them_run_with_the_peers(checkout):
    def variants(*options, **variables):
        ran = checkout.run("--tier", *options, **variables)
        return {name[2:-1] for name in ran if name.startswith("v[")}

    checkout.write("rotating", ROTATING)
    first = variants("slow", ROTATION="0")
    assert first == {"x-a", "y-b", "x-new", "y-new"}
    second = variants("slow", "--resume", ROTATION="1")
    assert second == {"x-b", "y-a", "x-new", "y-new"}
    assert "ROTATION=1." in checkout.output
    assert variants("peers") == first | second


def test_a_share_of_the_variants_can_run_in_each_turn(checkout):
    marks = "@pytest.mark.rotates('n', every=2)\n@pytest.mark.parametrize('n', range(5))\n"
    checkout.write("cheap", f"{marks}def test_a(n): pass\n{marks}def test_b(n): pass")
    assert checkout.run("--tier", "quick", ROTATION="0") == "a[0] a[2] a[4] b[1] b[3]".split()


def test_the_commit_decides_the_turn_unless_you_choose_one(checkout, monkeypatch):
    monkeypatch.delenv("ROTATION", raising=False)
    turns = set()
    for message in "abc":
        git = ["git", "-c", "user.name=Ann", "-c", "user.email=ann@example.com"]
        subprocess.run([*git, "commit", "--allow-empty", "-m", message], cwd=checkout.root)
        turns.add(rotation.current_turn(checkout.root))
    assert len(turns) > 1
    assert rotation.current_turn(checkout.root) in turns
    monkeypatch.setenv("ROTATION", "all")
    assert rotation.current_turn(checkout.root) is None
    monkeypatch.setenv("ROTATION", "some")
    with pytest.raises(pytest.UsageError, match="a number or `all`"):
        rotation.current_turn(checkout.root)


def test_a_word_selects_by_path_or_name_from_every_tier(checkout):
    assert checkout.run("--tier", "all", "--only", "cheap") == ["cheap", "cheap_peer"]
    assert checkout.run("--tier", "all", "--only", "first") == ["first"]
    assert checkout.run("--tier", "all", "--only", "tests/test_moody.py::test_first") == ["first"]
    assert checkout.run("--tier", "all", "--only", "typo", exit_code=4) == []
    assert "no test of this tier has 'typo'" in checkout.output


def test_an_interrupted_run_resumes_but_not_in_ci_or_after_an_edit(checkout):
    slow, everything = ("--tier", "slow", "--resume"), ["long", "first", "moody"]
    assert checkout.run(*slow, MOOD="interrupt", exit_code=2) == everything
    assert checkout.run(*slow) == ["first", "moody"]
    assert checkout.run(*slow) == []
    assert checkout.run(*slow, CI="true") == everything
    (checkout.root / "source.py").write_text("edited")
    assert checkout.run(*slow) == everything


def test_editing_an_existing_file_changes_the_fingerprint(checkout):
    before = fingerprint(checkout.root)
    checkout.write("long", "def test_long(): fail")
    assert fingerprint(checkout.root) != before


def test_nothing_is_skipped_outside_a_git_checkout(tmp_path, monkeypatch):
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path.parent))
    tree = fingerprint(tmp_path)
    assert not selection.has_passed(Result("a", tree, "run", "passed", Cost(0, 0, 1)), tree)


@pytest.mark.parametrize(("mood", "exit_code"), [("fail", 1), ("lack", 0)])
def test_a_file_that_failed_or_lacked_a_program_runs_again(checkout, mood, exit_code):
    slow = ("--tier", "slow", "--resume", "-n", "2", "--dist", "loadfile")
    checkout.run(*slow, MOOD=mood, exit_code=exit_code, AIRFLOW_PYTHON="/nonexistent")
    assert checkout.run(*slow[:3]) == ["first", "moody"]


@pytest.mark.parametrize(
    ("code", "options", "exit_code"),
    [
        ("def test_it():\n    if BAD: os._exit(1)", ["-n", "1", "--max-worker-restart", "0"], 1),
        ("assert not BAD\ndef test_it(): pass", [], 2),
        ("def test_it():\n    if BAD: x = [open('pytest.ini')]; x += [x]", ["-W", "error"], 1),
    ],
    ids=["crash", "import", "leak"],
)
def test_a_file_that_passed_earlier_runs_again_after_any_error(checkout, code, options, exit_code):
    checkout.write("cheap", f"BAD = 'BAD' in os.environ\n{code}")
    checkout.run("--tier", "quick")
    checkout.run("--tier", "quick", *options, BAD="1", exit_code=exit_code)
    assert checkout.run("--tier", "quick", "--resume") == ["it"]


def test_a_finished_run_starts_over(checkout):
    for _ in range(2):
        assert checkout.run("--tier", "quick", "--resume") == ["cheap"]
        assert checkout.run("--tier", "slow", "--resume") == ["long", "first", "moody"]


def test_a_finished_run_starts_over_even_if_a_module_was_skipped(checkout):
    checkout.write("long", "pytest.importorskip('not_installed')")
    (folder := checkout.root / "tests/browser").mkdir()
    (folder / "conftest.py").write_text("import pytest\npytest.importorskip('not_installed')")
    (folder / "test_page.py").write_text("def test_page(): pass")
    for _ in range(2):
        assert checkout.run("--tier", "quick", "--resume") == ["cheap"]
        assert checkout.run("--tier", "slow", "--resume") == ["first", "moody"]


def test_a_file_has_not_passed_if_only_some_of_its_tests_ran(checkout):
    checkout.run("--tier", "slow", "tests/test_moody.py::test_first", exit_code=4)
    assert checkout.run("--tier", "all", "--only", "first") == ["first"]
    assert checkout.run("--tier", "slow", "--resume") == ["long", "first", "moody"]


def test_a_marker_that_the_source_does_not_show_is_refused(checkout):
    checkout.write("long", "@getattr(pytest.mark, 'peers')\ndef test_long(): pass")
    checkout.run("--tier", "slow", exit_code=4)
    assert "tests/test_long.py gets the marker peers from elsewhere" in checkout.output


def test_durations_count_child_processes_and_only_files_that_passed(checkout):
    burn = "import time\\nwhile time.process_time() < 0.3: pass"
    checkout.write("busy", f"def test_busy(): subprocess.run([sys.executable, '-c', '{burn}'])")
    checkout.write("broken", "def test_broken(): assert False")
    (checkout.root / "tests/test_long.py").unlink()
    checkout.run("--tier", "slow", exit_code=1)

    assert record_durations(checkout.root) == 2

    costs = manifest.read_durations(checkout.root)
    assert list(costs) == [
        f"tests/{x}.py" for x in ("stories/test_cheap", "test_busy", "test_moody")
    ]
    assert costs["tests/test_busy.py"].cpu >= 0.3
