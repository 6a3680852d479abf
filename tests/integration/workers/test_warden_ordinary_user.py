"""Runs those tests of the warden as an ordinary user whose result may depend on the user, if this
one is root.
"""

from __future__ import annotations

import importlib.util
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from grampus.worker.process import cgroup
from tests.support.processes.warden_ground import OWN_MOUNTS, insist_on_cgroups

NOBODY = 65534
ROOT = Path(__file__).parents[3]
#: The user decides how namespaces are made, which PIDs can be chosen, and which processes can be
#: seen and ended. For leases, for the size of output files and for imports of a warm attempt it
#: makes no difference; a subreaper shows in some files that it finds and ends all processes.
BY_THE_USER = ("mounts", "numbers", "process", "hidden_data")
#: Root runs these in CI, and `make soak` repeats them as an ordinary user.
REPEATED = [
    ("attempts",),
    ("endpoints",),
    ("deaths",),
    ("succession",),
    ("ending",),
    ("patience",),
    ("warm",),
    ("warm_ends",),
]
AS_ROOT = pytest.mark.covered_by(
    "integration/workers/test_warden_attempts.py", "integration/workers/test_warden_deaths.py"
)
DEPENDS_ON_THE_USER = (
    "(not subreaper or test_warden_deaths or test_warden_process or test_warden_succession)"
    " and not thousand and not modules_cold"
)


#: Becomes nobody where no mount of another test is seen, see `with_own_mounts`.
WITH_OWN_MOUNTS = [
    *OWN_MOUNTS,
    *f"setpriv --reuid {NOBODY} --regid {NOBODY} --clear-groups".split(),
]


def as_nobody(
    folder: Path, command: list[str], within: float, root: bool = False
) -> subprocess.CompletedProcess[str]:
    """With `root`, the command itself becomes nobody."""
    user = None if root else NOBODY
    packages = Path(str(importlib.util.find_spec("pytest").origin)).parents[1]  # type: ignore[union-attr]
    env = {
        "PATH": "/usr/local/bin:/usr/bin:/bin",
        "HOME": str(folder),
        "PYTHONPATH": f"{ROOT / 'src'}:{packages}",
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    return subprocess.run(
        command,
        cwd=ROOT,
        env=env,
        user=user,
        group=user,
        extra_groups=None if root else [],
        capture_output=True,
        text=True,
        timeout=within,
    )


def interpreter(folder: Path) -> str:
    """A Python of this version that nobody may execute, with the packages of this one; or skips."""
    version = "{}.{}".format(*sys.version_info[:2])
    reasons: list[str] = []
    names = (sys.executable, shutil.which(f"python{version}", path="/usr/local/bin:/usr/bin"))
    for name in filter(None, names):
        probe = "import sys, msgspec, pytest, hypothesis, grampus.worker.process.warden_messages;"
        probe += f"assert sys.version_info[:2] == {sys.version_info[:2]}"
        try:
            done = as_nobody(folder, [name, "-c", probe], 90)
        except (OSError, subprocess.SubprocessError) as error:
            reasons.append(f"{name}: {error}")
            continue
        if done.returncode == 0:
            return name
        reasons.append(f"{name}: {done.stderr.strip()[-200:]}")
    pytest.skip("no interpreter that an ordinary user may run: " + "; ".join(reasons))


@pytest.mark.skipif(os.geteuid() != 0, reason="this already is an ordinary user")
@pytest.mark.timeout(1000)
@pytest.mark.parametrize(
    "files",
    [BY_THE_USER, *(pytest.param(files, marks=AS_ROOT) for files in REPEATED)],
    ids=lambda files: files[0],
)
def test_warden_works_for_an_ordinary_user(files) -> None:
    folder = Path("/tmp") / f"grampus-nobody-{os.getpid()}"
    folder.mkdir(mode=0o700)
    os.chown(folder, NOBODY, NOBODY)
    try:
        python = interpreter(folder)
        tests = [str(Path(__file__).parent / f"test_warden_{n}.py") for n in files]
        options = ["-p", "no:cacheprovider", f"--basetemp={folder}/t", "-rsf", "--tb=short"]
        command = [python, "-m", "pytest", *options, "-k", DEPENDS_ON_THE_USER, *tests]
        done = as_nobody(folder, [*WITH_OWN_MOUNTS, *command], 900, root=True)
        assert done.returncode == 0, done.stdout[-5000:] + done.stderr[-2000:]
        print(done.stdout[-1500:])
    finally:
        shutil.rmtree(folder)


#: Enters a cgroup and becomes an ordinary user: only root may move a process into a delegated one.
ENTER = (
    "import os, sys; open(sys.argv[1] + '/cgroup.procs', 'w').write('0'); os.setgroups([]);"
    f"os.setresgid(*[{NOBODY}] * 3); os.setresuid(*[{NOBODY}] * 3);"
    "os.execv(sys.argv[2], sys.argv[2:])"
)
#: A name that does not exist is an error of pytest.
IN_A_CGROUP = (
    "test_warden_attempts.py::test_reports_exit_codes_and_signals[cgroup]",
    "test_warden_ending.py::test_kills_a_process_that_ignores_term_after_the_grace[cgroup]",
    "test_warden_ending.py::test_kills_five_hundred_daemons_of_an_attempt[is killed-cgroup]",
    "test_warden_deaths.py::test_reports_a_killed_shim_when_its_attempt_has_ended[cgroup]",
    "test_warden_deaths.py::test_leaves_no_process_when_the_warden_is_killed[cgroup]",
    "test_warden_deaths.py::test_next_warden_ends_what_a_killed_warden_and_its_shims_left"
    "[cgroup-true]",
    "test_warden_deaths.py::test_removes_cgroups_that_an_attempt_has_made",
)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can delegate a cgroup")
@pytest.mark.timeout(1000)
def test_ordinary_user_uses_a_delegated_cgroup() -> None:
    insist_on_cgroups()
    folder = Path("/tmp") / f"grampus-delegated-{os.getpid()}"
    folder.mkdir(mode=0o700)
    os.chown(folder, NOBODY, NOBODY)
    home = Path(cgroup.folder_of(f"test-{os.getpid()}"))
    home.mkdir()
    try:
        for path in (home, home / "cgroup.procs", home / "cgroup.subtree_control"):
            os.chown(path, NOBODY, NOBODY)
        python = interpreter(folder)
        tests = [str(Path(__file__).parent / name) for name in IN_A_CGROUP]
        options = ["-p", "no:cacheprovider", f"--basetemp={folder}/t", "-rs", "--tb=short"]
        command = [python, "-m", "pytest", *options, *tests]
        enter = [sys.executable, "-c", ENTER, str(home), *command]
        done = as_nobody(folder, enter, 50, root=True)
        assert done.returncode == 0, done.stdout[-5000:] + done.stderr[-2000:]
        assert "SKIPPED" not in done.stdout
        assert [each.name for each in home.iterdir() if each.is_dir()] == []
        print(done.stdout[-500:])
    finally:
        while not cgroup.clear(str(home)):
            time.sleep(0.005)
        shutil.rmtree(folder)
