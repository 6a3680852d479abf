"""Converts measured costs to those of the manifest, so that they mean the same on every machine.

A few reference files keep their recorded costs. Every measurement includes them, and they show how
fast the machine is at that moment.
"""

from statistics import median

#: They are cheap, need only Python, and do the same work every time.
REFERENCES = (
    "tests/integration/tasks/test_tasks_default_logging.py",
    "tests/unit/cluster/test_cluster_rules.py",
    "tests/unit/ledger/test_ledger_elastic.py",
    "tests/unit/scheduler/test_scheduler_turns.py",
    "tests/unit/worker/test_worker_task_logs_log_sender.py",
)


def _comparable(measured, recorded):
    """A reference that has gained or lost tests is recorded again, like any other file."""
    return [
        file
        for file in REFERENCES
        if file in measured and file in recorded and measured[file].cases == recorded[file].cases
    ]


def factor_for(measured, recorded):
    """Returns the recorded seconds per measured second, or None if no reference can tell. The
    median ignores a reference whose code has become slower or faster."""
    if recorded.keys().isdisjoint(REFERENCES):
        return 1.0  # The first measurement defines the scale.
    ratios = [recorded[file].cpu / measured[file].cpu for file in _comparable(measured, recorded)]
    return median(ratios) if ratios else None


def scaled(measured, recorded):
    """Returns the costs to record. Without a factor, there are none."""
    factor = factor_for(measured, recorded)
    if factor is None:
        return {}
    fixed = {file: recorded[file] for file in _comparable(measured, recorded)}
    return {file: _scale(cost, factor) for file, cost in measured.items()} | fixed


def _scale(cost, factor):
    """Waiting takes as long on any machine."""
    busy = min(cost.cpu, cost.wall)
    return cost._replace(cpu=cost.cpu * factor, wall=cost.wall - busy + busy * factor)
