"""Decides which test files run, and in which order."""

from tests.support.requirements import REQUIREMENTS
from tests.tiers.manifest import ROOT, SOAK_MARKERS, files_of_tests, is_in_ci, markers_of

#: The values of `--tier`.
TIERS = ("quick", "slow", "peers", "soak", "all")
#: What `make test` runs. All other folders are slow.
QUICK_FOLDERS = (
    "tests/scenarios/",
    "tests/stories/",
    "tests/unit/harness/",
    "tests/unit/ledger/",
)
#: What CI leaves to `make test-all` in any folder, because it needs more than Python.
PROGRAM_MARKERS = frozenset({*REQUIREMENTS, "database"})
_RANDOM_FOLDERS = ("tests/properties/", "tests/simulation/")


def belongs_to(tier, file, root=ROOT):
    if tier == "all":
        return True
    markers = markers_of(file, root)
    if tier == "peers":
        return "peers" in markers or "rotates" in markers
    if tier == "soak":
        return is_soaked(file, markers)
    is_quick = file.startswith(QUICK_FOLDERS) and markers.isdisjoint(PROGRAM_MARKERS)
    return is_quick == (tier == "quick") and is_in_ci(file, root)


def is_soaked(file, markers):
    return not set(SOAK_MARKERS).isdisjoint(markers) or file.startswith(_RANDOM_FOLDERS)


def has_passed(result, tree):
    return bool(tree) and result is not None and (result.tree, result.outcome) == (tree, "passed")


def has_ended(root, results, tree):
    """Returns whether the last run ended without a failure, so that there is nothing to resume."""
    outcomes = {file: result.outcome for file, result in results.items() if result.tree == tree}
    ended = {file for file, outcome in outcomes.items() if outcome in ("passed", "incomplete")}
    return not any(is_in_ci(file, root) for file in files_of_tests(root) if file not in ended)


def in_order(files, costs, results):
    """Puts the last failures first, and then the longest files, so that none is left to run alone
    at the end."""

    def rank(file):
        has_failed = file in results and results[file].outcome == "failed"
        return not has_failed, -costs[file].wall if file in costs else 0, file

    return sorted(files, key=rank)
