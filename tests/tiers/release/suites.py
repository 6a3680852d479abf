"""Everything that has to pass before a release, as jobs: a test file of a suite, or a command."""

import os
import subprocess
import sys
from typing import NamedTuple

from tests.promises.releases import NEWEST
from tests.tiers import manifest, selection

MAKE = ("make", "--no-print-directory", "--silent")
#: For each minute, Hypothesis tries 25 times as many examples as in CI.
SOAK = {"SOAK": "1"}
PLATFORM_FILES = ("-o", "python_files=test_*.py *_test.py platforms/check_*.py")
#: Reasons for skipping a test that no installation can remove.
INAPPLICABLE = (
    "Airflow 2.9 has no",
    "these DAGs are written for",
    "at this isolation level",
)


class Suite(NamedTuple):
    name: str
    #: The arguments of pytest, or the whole command if the suite has no files.
    arguments: tuple[str, ...]
    files: tuple[str, ...] = ()
    variables: dict[str, str] = {}  # noqa: RUF012
    #: If this command fails, the suite is skipped, with the first line of its errors as the reason.
    requires: tuple[str, ...] = ()
    #: If this one fails, so does the suite.
    install: tuple[str, ...] = ()
    #: A guess at the duration of each job, until that has been measured.
    minutes: float = 1


class Job(NamedTuple):
    suite: Suite
    file: str = ""

    @property
    def name(self):
        return job_name(self.suite.name, self.file)

    def applies_to(self, markers):
        """Returns whether the suite has anything to run in a file with these markers."""
        if self.suite.name == "peers":
            return "peers" in markers
        return self.suite.name != "soak" or selection.is_soaked(self.file, markers)


def job_name(suite, file):
    return f"{suite}:{file}" if file else suite


def jobs_of(suites):
    return [Job(suite, file) for suite in suites for file in suite.files or ("",)]


def tiers(root, processes):
    """Returns the suites that share the ordinary test files. Each runs all rotating variants."""
    files = tuple(manifest.files_of_tests(root))
    of_ci = ("-m", f"not ({' or '.join(manifest.OUTSIDE_CI)})")
    if processes > 1:
        of_ci += (f"-n{processes}", "--dist=loadfile", "--no-loadscope-reorder")
        of_ci += ("--max-worker-restart=0",)
    return (
        Suite("ci", of_ci, files),
        Suite("peers", ("-m", "peers and not more_seeds"), files, minutes=4),
        Suite("soak", ("-m", "more_seeds or not peers"), files, SOAK, minutes=2),
    )


def _airflow(variable, version, subjects, *options):
    return Suite(
        f"airflow-{version}",
        ("-m", "not peers", *options),
        tuple(
            f"tests/acceptance/airflow_dags/test_airflow_{subject}.py"
            for subject in subjects.split()
        ),
        {f"{variable}_PYTHON": f"{sys.prefix}/airflow-{version}/bin/python"},
        install=(*MAKE, "needs-airflow", f"{variable}={version}"),
        minutes=2,
    )


def _has_airflow_changed(root):
    """Returns True also if git can't tell, as in a shallow clone."""
    command = ["git", "diff", "--quiet", NEWEST, "--", "src/grampus/tasks/airflow"]
    return subprocess.run(command, cwd=root, capture_output=True, timeout=60).returncode != 0


def _older_airflows(root):
    """CI has only the newest Airflow 3, and one version of Airflow 2. The oldest of each is enough
    if their code is the same as in the last release."""
    count = 2 if _has_airflow_changed(root) else 1
    for version in ("3.1.8", "3.2.2")[:count]:
        subjects = "asset_runs groups_and_rest peer project providers waiting"
        yield _airflow("AIRFLOW", version, subjects)
    for version in ("2.9.3", "2.11.2")[:count]:
        # Airflow 2.9 ignores branches in mapped groups, so those aren't compared.
        yield _airflow("AIRFLOW_2", version, "2 waiting", "-k", "not mapped_groups")


def _platforms(root):
    files = sorted(root.glob("tests/platforms/check_*.py"))
    return Suite(
        "platforms",
        (*PLATFORM_FILES, "--timeout=0", "--basetemp=build/platforms/guests"),
        tuple(path.relative_to(root).as_posix() for path in files),
        requires=(*MAKE, "can-boot-guests"),
        install=(*MAKE, "needs-guests"),
        minutes=25,
    )


def _targets():
    # `make test` also shows that the quick tests need none of the optional packages.
    for target in ("lint", "docs", "raft", "lowest", "test"):
        yield Suite(f"make-{target}", (*MAKE, target), minutes=3)
    yield Suite("make-fuzz", (*MAKE, "fuzz", "MINUTES=1"), minutes=9)
    yield Suite("make-soak-node", (*MAKE, "soak-node"), minutes=12)
    for target in ("soak-cluster", "soak-illnesses", "soak-healthy", "soak-heavy"):
        yield Suite(f"make-{target}", (*MAKE, target), requires=(*MAKE, "is-root"), minutes=15)
    lifetime = (*MAKE, "soak-lifetime", "MINUTES=15")
    yield Suite("make-soak-lifetime", lifetime, requires=(*MAKE, "is-root"), minutes=18)


def all_suites(root):
    # These tests often wait, so each core gets two processes. There are ports for eight.
    processes = int(os.environ.get("JOBS") or 2 * len(os.sched_getaffinity(0)))
    ci, peers, soak = tiers(root, min(processes, 8))
    programs = {
        "DBT": f"{sys.prefix}/dbt/bin/dbt",
        "HF_PYTHON": f"{sys.prefix}/huggingface/bin/python",
    }
    return [
        ci,
        peers._replace(variables=programs, install=(*MAKE, "needs-peer-programs")),
        soak._replace(arguments=(*soak.arguments, "--hypothesis-profile=soak", "--timeout=0")),
        *_older_airflows(root),
        _platforms(root),
        *_targets(),
    ]
