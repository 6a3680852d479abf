"""How long each job takes on two cores, and the shards that follow from that."""

import math
import subprocess

from tests.tiers import manifest, rotation, scaling
from tests.tiers.plugin import RECORDED_MARKERS
from tests.tiers.release.suites import INAPPLICABLE

MANIFEST, DURATIONS = "tests/tiers/manifest.txt", "tests/tiers/release/durations.txt"
#: A shard has to end within 80 minutes. The rest is for installing, and for wrong estimates.
PLANNED_MINUTES = 60
#: Two cores need about 45 minutes for 70 minutes of CPU time in CI's tests.
_SECONDS_PER_CPU_SECOND = 45 / 70
#: A guess at how much longer a file takes with all its variants.
_ALL_VARIANTS = 3
_HEAD = "# Written by `make release-report`: the seconds that each job adds to its shard.\n"


def _parse_durations(text):
    rows = (line.split() for line in text.splitlines() if not line.startswith("#"))
    return {job: float(seconds) for seconds, job in rows}


def _committed(root, file):
    command = ["git", "show", f"HEAD:{file}"]
    return subprocess.run(command, cwd=root, capture_output=True, text=True, timeout=60).stdout


class Costs:
    """The costs as they are committed, so that refreshing them moves no job to another shard."""

    def __init__(self, root):
        self._manifest = manifest.parse(_committed(root, MANIFEST))
        self.measured = _parse_durations(_committed(root, DURATIONS))

    def of_file(self, file):
        return self._manifest.get(file, manifest.Cost(cpu=1, wall=1, cases=1))

    def seconds(self, job):
        if job.name in self.measured:
            return self.measured[job.name]
        cost = self.of_file(job.file)
        if job.suite.name == "ci":
            variants = _ALL_VARIANTS if rotation.MARKER in cost.markers else 1
            return cost.cpu * variants * _SECONDS_PER_CPU_SECOND
        return 60 * job.suite.minutes if job.applies_to(cost.markers) else 0

    def minutes(self, jobs):
        return sum(map(self.seconds, jobs)) / 60

    def shards_needed(self, jobs):
        return max(1, math.ceil(self.minutes(jobs) / PLANNED_MINUTES))

    def split(self, jobs, count):
        """Gives each job, the longest first, to the shard that has the least to do."""
        shards, loads = [[] for _ in range(count)], [0] * count
        for job in sorted(jobs, key=lambda job: (-self.seconds(job), job.name)):
            lightest = loads.index(min(loads))
            shards[lightest].append(job)
            loads[lightest] += self.seconds(job)
        return shards


def refresh(root, jobs, records):
    """Writes down the costs of the jobs that have passed. A skipped case would make one too low."""
    costs, markers = manifest.read(root / MANIFEST), records.markers_by_file()
    durations = _parse_durations((root / DURATIONS).read_text())
    measured = {}
    for job in jobs:
        record = records.get(job.name)
        if record is None or not record.has_passed(INAPPLICABLE):
            continue
        if job.suite.name != "ci":
            durations[job.name] = record.seconds
        elif job.file in markers:
            cases = record.cases.values()
            durations[job.name] = sum(case.cpu for case in cases) * _SECONDS_PER_CPU_SECOND
            measured[job.file] = manifest.Cost(
                cpu=sum(case.share * case.cpu for case in cases),
                wall=sum(case.share * case.wall for case in cases),
                cases=round(sum(case.share for case in cases)),
                markers=tuple(sorted(markers[job.file] & RECORDED_MARKERS)),
            )
    costs |= scaling.scaled(measured, costs)
    existing = {file: cost for file, cost in costs.items() if (root / file).exists()}
    (root / MANIFEST).write_text(manifest.render(existing))
    names = sorted(job.name for job in jobs if job.name in durations)
    lines = [f"{durations[name]:8.2f} {name}\n" for name in names]
    (root / DURATIONS).write_text(_HEAD + "".join(lines))
