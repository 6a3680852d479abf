"""Runs every test, or one shard of them. Run it again to continue with what hasn't passed."""

import argparse
import re
import signal
import sys

from tests.tiers.manifest import DURATIONS, ROOT
from tests.tiers.release.costs import Costs, refresh
from tests.tiers.release.earlier import current_commit, take_over
from tests.tiers.release.pins import find_unpinned
from tests.tiers.release.records import Records
from tests.tiers.release.report import Report
from tests.tiers.release.runner import Runner
from tests.tiers.release.suites import INAPPLICABLE, all_suites, jobs_of
from tests.tiers.results import fingerprint


def _shard(text):
    found = re.fullmatch(r"(\d{1,3})/(\d{1,3})", text)
    if not found or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError(f"use k/N with k from 1 to N, such as 2/12, not {text!r}")
    return int(found[1]), int(found[2])


def _parse(arguments):
    parser = argparse.ArgumentParser(prog="python -m tests.tiers.release", description=__doc__)
    parser.add_argument("action", choices=("plan", "run", "report"))
    parser.add_argument("--shard", type=_shard, default=(1, 1), metavar="k/N")
    parser.add_argument("--only", default="", help="only the jobs with this word in their name")
    parser.add_argument("--missing", default="", help="excuse skips with these words: podman,Wine")
    parser.add_argument("--since", default="", help="keep the results from this commit on")
    parser.add_argument("--redo", default="", help="but repeat the jobs with these words: a,b")
    return parser.parse_args(arguments)


def _words(text):
    return tuple(filter(None, map(str.strip, text.split(","))))


def _tree_of(root):
    return fingerprint(root, without=(DURATIONS,))


class Release:
    def __init__(self, root, suites, options):
        if not (tree := _tree_of(root)):
            sys.exit("The release tests need a git checkout")
        self._root, self._suites = root, suites
        self._costs, self._records = Costs(root), Records(root, tree, current_commit(root))
        self._excuses = (*INAPPLICABLE, *_words(options.missing))
        self._since, self._redo = options.since, _words(options.redo)
        for word in self._redo:
            if not any(word in job.name for job in jobs_of(suites)):
                sys.exit(f"No job has {word!r} in its name")
        number, count = options.shard
        shard = self._costs.split(jobs_of(suites), count)[number - 1]
        self._jobs = [job for job in shard if options.only in job.name]
        if options.only and not self._jobs:
            sys.exit(f"No job of this shard has {options.only!r} in its name")
        self._is_complete = count == 1 and not options.only
        self._report_name = "report.txt" if self._is_complete else f"part-{number}-of-{count}.txt"

    def _applicable(self):
        markers = self._records.markers_by_file()
        return [
            job
            for job in self._jobs
            if job.applies_to(markers.get(job.file, set()) | self._costs.markers_of(job))
        ]

    def print_plan(self):
        costs, jobs = self._costs, self._applicable()
        guessed = [job for job in jobs if not costs.is_measured(job)]
        print(
            f"{len(jobs):,} jobs, estimated at {costs.minutes(jobs):.0f} minutes on two cores."
            f" {len(guessed):,} of them have never been measured. For parts of under 80 minutes,"
            f" use SHARD=k/{costs.shards_needed(jobs_of(self._suites))}.",
            flush=True,
        )

    def _has_passed(self, job):
        record = self._records.get(job.name)
        return record is not None and record.has_passed(self._excuses)

    def _require_pins(self):
        if unpinned := find_unpinned(self._root / "constraints.txt"):
            sys.exit(f"{sys.prefix} has {', '.join(unpinned)}. Delete it, and run this again")

    def run(self):
        self._require_pins()
        runner = Runner(self._root, self._records)
        runner.collect()
        jobs = self._applicable()
        if self._since:
            take_over(self._root, self._records, jobs, self._since, self._redo)
        left = [job for job in jobs if not self._has_passed(job)]
        if len(left) < len(jobs):
            print(f"Resuming with {len(left):,} jobs. To start over, delete {self._records.folder}")
        for suite in self._suites:
            if own := [job for job in left if job.suite is suite]:
                runner.run(suite, own)
                if _tree_of(self._root) != self._records.tree:
                    for job in own:
                        self._records.delete(job.name)
                    sys.exit(f"The checkout changed while {suite.name} ran. See: git status")

    def report(self):
        """Returns whether everything has passed."""
        jobs, records = self._applicable(), self._records
        report = Report(jobs, records, self._excuses, is_complete=self._is_complete)
        path = records.folder / self._report_name
        path.write_text(f"Commit {records.commit}, fingerprint {records.tree}\n{report.render()}")
        print(report.render(("failed", "not run", "skipped"), limit=20))
        if others := sorted({each.name for each in path.parents[1].iterdir()} - {records.tree}):
            print(f"These results are for other code, and need SINCE: {', '.join(others)}")
        print(f"The whole report is in {path}")
        if self._is_complete:
            refresh(self._root, jobs, records)
        return report.has_passed


def main(root, suites, arguments):
    options = _parse(arguments)
    release = Release(root, suites, options)
    if options.action != "report":
        release.print_plan()
    if options.action == "run":
        release.run()
    return 0 if options.action == "plan" or release.report() else 1


if __name__ == "__main__":
    # Jobs have their own process groups, so this process has to stop them.
    for each in (signal.SIGINT, signal.SIGTERM):
        signal.signal(each, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        signal.signal(signal.SIGHUP, signal.default_int_handler)
    try:
        sys.exit(main(ROOT, all_suites(ROOT), sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit("Interrupted. Run the same command again to resume.")
