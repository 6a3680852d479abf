"""Decides which test files run, and in which order."""

from tests.tiers.manifest import SOAK_MARKERS, tier_of

#: The values of `--tier`. A file that the manifest lacks is `new`, and also runs as a quick one.
TIERS = ("quick", "slow", "peers", "soak", "new", "all")
_RANDOM_FOLDERS = ("tests/properties/", "tests/simulation/")


def belongs_to(tier, file, cost):
    if tier == "all":
        return True
    if cost is None:
        return tier in ("new", "quick")
    if tier == "peers":
        return "peers" in cost.markers or "rotates" in cost.markers
    if tier == "soak":
        return is_soaked(file, cost.markers)
    return tier_of(file, cost) == tier


def is_soaked(file, markers):
    return not set(SOAK_MARKERS).isdisjoint(markers) or file.startswith(_RANDOM_FOLDERS)


def has_passed(result, tree):
    return bool(tree) and result is not None and (result.tree, result.outcome) == (tree, "passed")


def has_ended(costs, results, tree):
    """Returns whether the last run ended without a failure, so that there is nothing to resume."""
    outcomes = {file: result.outcome for file, result in results.items() if result.tree == tree}
    files = [file for file, cost in costs.items() if tier_of(file, cost) in ("quick", "slow")]
    return all(outcomes.get(file) in ("passed", "incomplete") for file in files)


def in_order(files, costs, results):
    """Puts the last failures first, and then the longest files, so that none is left to run alone
    at the end."""

    def rank(file):
        has_failed = file in results and results[file].outcome == "failed"
        return not has_failed, -costs[file].wall if file in costs else 0, file

    return sorted(files, key=rank)


def describe_rest(costs):
    """Returns the last lines of `make test`."""

    def of_tier(tier):
        return [cost for file, cost in costs.items() if tier_of(file, cost) == tier]

    slow = of_tier("slow")
    with_peers = [cost for cost in costs.values() if "peers" in cost.markers]
    return [
        f"Left to `make test-all`: {sum(cost.cases for cost in slow):,} slower tests in"
        f" {len(slow)} files ({sum(cost.cpu for cost in slow) / 60:.0f} minutes of CPU time), with"
        " crashes, clusters, browsers, models and Airflow; also mypy, import-linter and the docs.",
        f"Left to `make test-peers`: tests with heavy programs such as Spark, in {len(with_peers)}"
        " files.",
        "To run the tests of one subject from every tier: make test ONLY=word",
    ]
