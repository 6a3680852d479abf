"""How long each job takes on two cores, and the shards that follow from that."""

import math
import subprocess

from tests.tiers import manifest, rotation
from tests.tiers.release.suites import INAPPLICABLE

#: A shard has to end within 80 minutes. The rest is for installing, and for wrong estimates.
PLANNED_MINUTES = 60
#: Two cores need about 45 minutes for 70 minutes of CPU time in CI's tests.
_SECONDS_PER_CPU_SECOND = 45 / 70
#: A guess at how much longer a file takes with all its variants.
_ALL_VARIANTS = 3


def _committed(root, file):
    command = ["git", "show", f"HEAD:{file}"]
    return subprocess.run(command, cwd=root, capture_output=True, text=True, timeout=60).stdout


class Costs:
    """The costs as they are committed, so that refreshing them moves no job to another shard."""

    def __init__(self, root):
        self._root = root
        self._durations = manifest.parse(_committed(root, manifest.DURATIONS))

    def markers_of(self, job):
        return manifest.markers_of(job.file, self._root) if job.file else set()

    def is_measured(self, job):
        return (job.file if job.suite.name == "ci" else job.name) in self._durations

    def seconds(self, job):
        if job.suite.name == "ci":
            cpu = self._durations[job.file].cpu if self.is_measured(job) else 1
            variants = _ALL_VARIANTS if rotation.MARKER in self.markers_of(job) else 1
            return cpu * variants * _SECONDS_PER_CPU_SECOND
        if self.is_measured(job):
            return self._durations[job.name].wall
        return 60 * job.suite.minutes if job.applies_to(self.markers_of(job)) else 0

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
    """Writes down how long the jobs outside CI took. A skipped case would make that too short."""
    measured = {}
    for job in jobs:
        record = records.get(job.name)
        if job.suite.name != "ci" and record is not None and record.has_passed(INAPPLICABLE):
            measured[job.name] = manifest.Cost(0, record.seconds, len(record.cases))
    manifest.update_durations(measured, root)
