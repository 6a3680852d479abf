"""Lists what has passed, failed and been skipped, and compares that with what pytest collects."""

from collections import Counter, defaultdict

from tests.tiers.release.records import Case, file_of, is_excused

#: From worst to best. A case that several suites run counts once, with its worst outcome.
OUTCOMES = ("failed", "not run", "skipped", "passed")


def _describe(outcomes):
    counts = Counter(outcomes)
    return ", ".join(f"{counts[outcome]:,} {outcome}" for outcome in reversed(OUTCOMES))


class Report:
    """Only a report that `is_complete` has all jobs, and so has to account for every case."""

    def __init__(self, jobs, records, excuses, *, is_complete):
        self._excuses = excuses
        #: By outcome: the lines of the report.
        self._lines = {outcome: [] for outcome in OUTCOMES}
        #: By the ID of a case, or by a file that has ended as a whole: its outcomes.
        self._seen = defaultdict(list)
        self._jobs_by_commit = defaultdict(list)
        for collection in records.collections():
            if collection.whole:
                self._add(collection.job, collection.whole)
        outcomes = [self._add_job(job, records.get(job.name)) for job in jobs]
        self._totals = [f"{len(jobs):,} jobs: {_describe(outcomes)}"]
        if is_complete:
            self._account_for(records.collected())
        else:
            outcomes = [_worst(seen) for test, seen in self._seen.items() if "::" in test]
            self._totals.append(f"{len(outcomes):,} cases in this part: {_describe(outcomes)}")

    def _add(self, name, case):
        outcome, reason = case.outcome, case.reason
        if outcome == "skipped" and not is_excused(case, self._excuses):
            outcome, reason = "failed", f"skipped, but not named in MISSING: {reason}"
        self._lines[outcome].append(f"{name}: {reason}" if reason else name)
        return outcome

    def _add_job(self, job, record):
        if record:
            self._jobs_by_commit[record.commit].append(job.name)
        whole, cases = (record.whole, record.cases) if record else (Case("not run"), {})
        outcomes = {job.file: self._add(job.name, whole)} if whole else {}
        for test, case in cases.items():
            outcomes[test] = self._add(f"{job.suite.name}:{test}", case)
        for test, outcome in outcomes.items():
            self._seen[test].append(outcome)
        return _worst(outcomes.values())

    def _account_for(self, collected):
        if not collected:
            self._add("pytest's collection", Case("not run"))
        outcomes = []
        for test in collected:
            seen = self._seen.get(test) or self._seen.get(file_of(test))
            outcomes.append(_worst(seen or [self._add(test, Case("not run", "no suite has it"))]))
        self._totals.append(f"{len(collected):,} cases that pytest collects: {_describe(outcomes)}")

    @property
    def has_passed(self):
        return not self._lines["failed"] and not self._lines["not run"]

    def render(self, outcomes=OUTCOMES, limit=None):
        lines = ["PASSED" if self.has_passed else "FAILED", *self._totals]
        for outcome in outcomes:
            if listed := sorted(self._lines[outcome]):
                lines += ["", f"{outcome.capitalize()} ({len(listed):,}):"]
                lines += [f"  {line}" for line in listed[:limit]]
        for commit, names in self._jobs_by_commit.items():
            lines += ["", f"Jobs that ran on {commit} ({len(names):,})"]
            lines += [f"  {name}" for name in sorted(names) if limit is None]
        return "\n".join(lines) + "\n"


def _worst(outcomes):
    return min(outcomes, key=OUTCOMES.index, default="passed")
