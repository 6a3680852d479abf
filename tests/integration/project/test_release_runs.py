"""`make test-release`, in a small checkout of its own."""

import re
import shutil
import subprocess
from importlib import import_module
from unittest.mock import Mock

import pytest

from tests.integration.project.test_tier_runs import CONFIG, COSTS, ROTATING, Checkout
from tests.tiers import manifest
from tests.tiers.release import runner
from tests.tiers.release.__main__ import main
from tests.tiers.release.costs import Costs
from tests.tiers.release.earlier import current_commit
from tests.tiers.release.suites import MAKE, Suite, all_suites, jobs_of, tiers


class Candidate(Checkout):
    def __init__(self, root):
        super().__init__(root)
        # Otherwise pytest would scan its own modules for garbage several times at its end.
        (root / "conftest.py").write_text("import gc; gc.freeze()")
        self.commit()

    def commit(self):
        git = ["git", "-c", "user.name=test", "-c", "user.email=test@localhost"]
        for words in (["add", "."], ["commit", "-q", "--no-gpg-sign", "-m", "all"]):
            subprocess.run([*git, *words], cwd=self.root, check=True)
        return current_commit(self.root)

    def release(self, arguments, exit_code=0, suites=None):
        """Returns the names of the tests that ran, and keeps the report."""
        (ran := self.root / "build/ran").write_text("")
        code = main(self.root, suites or tiers(self.root, 1), arguments.split())
        (path,) = self.root.glob("build/release/*/*.txt")
        self.report, self.results = path.read_text(), path.parent
        path.unlink()
        assert code == exit_code, self.report
        return [name.removeprefix("test_") for name in ran.read_text().split()]


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(manifest.ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    return Candidate(tmp_path)


@pytest.fixture
def no_collection(monkeypatch):
    """Saves a start of pytest in each run."""
    monkeypatch.setattr(runner.Runner, "collect", lambda _: None)


def test_the_shards_add_up_although_the_costs_are_refreshed_between_them(checkout, monkeypatch):
    monkeypatch.setenv("PYTEST_ADDOPTS", "-k nothing")
    (checkout.root / "tests/conftest.py").write_text("pytest_plugins = ['tests.tiers.plugin']")
    (checkout.root / "pytest.ini").write_text(f"{CONFIG}filterwarnings = error")
    checkout.write("new", ROTATING + "@pytest.mark.peers\ndef test_unlisted(): pass")
    ran = checkout.release("run --shard 2/2")
    assert manifest.read_durations(checkout.root) == COSTS
    checkout.release("report", 1)
    assert "Not run (2):\n  peers:tests/stories/test_cheap.py\n" in checkout.report
    assert "peers:tests/test_new.py" in manifest.read_durations(checkout.root)

    ran += checkout.release("run --shard 1/2")
    ran.remove("cheap")  # The soak repeats it.
    assert len(ran) == len(set(ran)) == 13
    checkout.release("report")
    assert "13 cases that pytest collects: 13 passed, 0 skipped, 0 not run" in checkout.report

    checkout.release("report", 1, suites=tiers(checkout.root, 1)[:2])
    assert "test_cheap_seeds: no suite has it" in checkout.report

    earlier = checkout.results
    checkout.write("long", "def test_long(): assert False")
    checkout.release("report", 1)
    shutil.copytree(earlier, checkout.results, dirs_exist_ok=True)
    checkout.release("report", 1)
    assert "jobs: 0 passed" in checkout.report


@pytest.mark.rotates("processes")
@pytest.mark.parametrize("processes", [1, 2])
def test_crashes_and_errors_fail_only_their_own_files(checkout, monkeypatch, processes):
    monkeypatch.setenv("PYTEST_PLUGINS", "xdist.plugin")
    checkout.write("long", "def test_crash(): os._exit(0)\ndef test_never(): pass")
    checkout.write("broken", "import not_installed")
    checkout.write("untidy", "def test_untidy(request): request.addfinalizer(lambda: 1 / 0)")
    checkout.release("run --only ci:", 1, tiers(checkout.root, processes))
    assert "5 jobs: 2 passed, 0 skipped, 0 not run, 3 failed" in checkout.report
    assert "test_crash: pytest ended during this test" in checkout.report
    assert "No module named 'not_installed'" in checkout.report
    assert "test_untidy: ZeroDivisionError" in checkout.report
    assert re.search("collection-.*: pytest exited with 1", checkout.report)


def test_an_error_after_the_last_test_fails_every_file(checkout, no_collection):
    checkout.write("long", "def test_long(request): request.config.add_cleanup(lambda: 1 / 0)")
    checkout.release("run --only ci:", 1)
    assert "3 jobs: 0 passed" in checkout.report


INTERRUPTING = """
import signal, time
def test_interrupt():
    if not os.path.exists("build/once"):
        os.mkdir("build/once")
        os.kill(os.getppid(), signal.SIGINT)
        time.sleep(300)
"""


def test_an_interrupted_part_resumes(checkout, no_collection):
    checkout.write("moody", INTERRUPTING)
    with pytest.raises(KeyboardInterrupt):
        checkout.release("run --only ci:")
    assert checkout.release("run --only ci:") == ["interrupt", "cheap"]


def test_a_skip_fails_unless_it_is_named(checkout, no_collection, monkeypatch):
    monkeypatch.setenv("MOOD", "lack")
    checkout.write("long", "pytest.importorskip('podman')")
    checkout.release("run --only ci: --missing podman,", 1)
    assert "not named in MISSING: Airflow is not installed" in checkout.report
    checkout.release("report --only ci: --missing airflow", 1)
    assert checkout.release("run --only ci: --missing airflow,podman") == []
    assert "Skipped (2):\n  ci:tests/test_long.py: could not import 'podman'" in checkout.report
    monkeypatch.delenv("MOOD")
    assert checkout.release("run --only ci: --missing podman") == ["first", "moody"]


def test_commands_are_jobs_too(checkout, no_collection):
    suites = [
        Suite("good", ("true",), requires=("true",), install=("true",)),
        Suite("bad", ("false",)),
        Suite("uninstalled", ("true",), install=("false",)),
        Suite("unfit", ("true",), requires=("sh", "-c", "echo needs root >&2; false")),
    ]
    checkout.release("run --missing root,exit", 1, suites)
    assert "4 jobs: 1 passed, 1 skipped, 0 not run, 2 failed" in checkout.report
    assert "Not run (1):\n  pytest's collection" in checkout.report
    assert manifest.read_durations(checkout.root).keys() - COSTS.keys() == {"good"}


@pytest.mark.rotates("name")
@pytest.mark.raft
@pytest.mark.workbench
@pytest.mark.parametrize("name", ["__main__", "health", "heavy", "lifetime.__main__"])
def test_a_soak_that_root_cannot_start_does_not_pass(name, tmp_path, monkeypatch, capsys):
    soak = import_module(f"tests.soak.cluster.{name}")
    monkeypatch.setattr("sys.argv", [name])
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr(
        "tests.support.processes.lan.Lan", Mock(side_effect=FileNotFoundError("ip"))
    )
    if name.startswith("lifetime"):
        monkeypatch.setattr("tempfile.mkdtemp", Mock(side_effect=PermissionError))
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    soak.main()
    assert "skipped: " in capsys.readouterr().out
    monkeypatch.setattr("os.geteuid", lambda: 0)
    with pytest.raises(SystemExit, match="FAILED"):
        soak.main()


def test_after_a_fix_only_some_jobs_run_again(checkout, no_collection):
    def commit(text):
        (checkout.root / "broken").write_text(text)
        return checkout.commit()

    def run(options, exit_code):
        return checkout.release(f"run --only make {options}", exit_code, suites)

    suites = [
        Suite(f"make-{name}", ("sh", "-c", f"echo {name} >> build/ran; ! grep -q {name} broken"))
        for name in ("lint", "fuzz", "soak", "guests")
    ]
    first = commit("fuzz")
    assert run("", 1) == ["lint", "fuzz", "soak", "guests"]
    second = commit("soak")
    assert run(f"--since {first}", 0) == ["lint", "fuzz"]
    assert run(f"--since {first} --redo soak", 1) == ["soak"]
    commit("")
    assert run(f"--since {first}", 0) == ["lint", "soak"]
    assert f"ran on {first} (1)\n  make-guests\n" in checkout.report
    assert f"ran on {second} (1)\n  make-fuzz\n" in checkout.report
    commit("nothing")
    assert run(f"--since {second}", 0) == ["lint", "guests"]


def test_other_versions_than_the_pinned_ones_are_refused(checkout):
    pins = f"pytest=={pytest.__version__}\nabsent==1\nmsgspec==0.1\npluggy==0; os_name == 'x'"
    (checkout.root / "constraints.txt").write_text(pins)
    with pytest.raises(SystemExit, match=r"has msgspec \S+ instead of ==0.1. Delete"):
        checkout.release("run")


def test_a_job_that_hangs_fails(checkout, no_collection, monkeypatch):
    monkeypatch.setattr(runner, "DEADLINE", 0)
    checkout.release("run --only hangs", 1, [Suite("hangs", ("sleep", "300"))])


def test_a_result_does_not_count_if_the_code_changed_meanwhile(checkout, no_collection):
    suites = [Suite("edit", ("touch", "new.py"))]
    with pytest.raises(SystemExit, match="The checkout changed"):
        checkout.release("run", suites=suites)
    (checkout.root / "new.py").unlink()
    checkout.release("report --only edit", 1, suites)


@pytest.mark.rotates("option")
@pytest.mark.parametrize("option", ["--shard 0/2", "--shard 3/2", "--shard 2", "--only typo"])
def test_a_part_that_does_not_exist_is_refused(checkout, option):
    with pytest.raises(SystemExit):
        checkout.release(f"run {option}")


def test_the_real_jobs_exist_and_fit_into_their_shards():
    suites, costs = all_suites(manifest.ROOT), Costs(manifest.ROOT)
    jobs = jobs_of(suites)
    makefile = "".join((manifest.ROOT / x).read_text() for x in ("Makefile", "scripts/install.mk"))
    assert [job.name for job in jobs if not (manifest.ROOT / job.file).exists()] == []
    for suite in suites:
        for command in (suite.arguments, suite.requires, suite.install):
            if command[: len(MAKE)] == MAKE:
                assert f"\n{command[len(MAKE)]}:" in makefile
    shards = costs.split(jobs, costs.shards_needed(jobs))
    assert sorted(job.name for each in shards for job in each) == sorted({job.name for job in jobs})
    assert max(map(costs.minutes, shards)) < 80
