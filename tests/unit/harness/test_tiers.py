"""Every test file has a tier, and the recorded costs of the tiers fit their budgets."""

import ast

import pytest

from tests.tiers import manifest, scaling, selection
from tests.tiers.manifest import Cost, tier_of
from tests.tiers.results import Result, Results

#: Seconds of CPU time. With the first budget, two cores finish `make test` in three minutes,
#: installation included. The second one stops CI from growing. Two cores need about 45
#: minutes for a whole run with 70 minutes of CPU time in tests.
QUICK_BUDGET, CI_BUDGET = 170, 80 * 60
COSTS = manifest.read()


def costs_of(*tiers):
    return [cost for file, cost in COSTS.items() if tier_of(file, cost) in tiers]


def test_the_manifest_lists_every_test_file():
    assert sorted(COSTS) == manifest.files_of_tests(), "run: make costs"


def test_the_tiers_in_the_manifest_follow_from_its_costs():
    assert manifest.MANIFEST.read_text() == manifest.render(COSTS), "run: make costs"


def has_tests_for_ci(source, name=""):
    """Reads the markers without importing the file, which may need a heavy program."""

    def is_outside(nodes):
        texts = [ast.unparse(node) for node in nodes]
        return any(f"mark.{name}" in text for name in manifest.OUTSIDE_CI for text in texts)

    tree = ast.parse(source)
    assignments = [each for each in tree.body if isinstance(each, ast.Assign)]
    if is_outside(each for each in assignments if ast.unparse(each.targets[0]) == "pytestmark"):
        return False
    return any(
        each.name.startswith("test")
        and name in ("", each.name)
        and not is_outside(each.decorator_list)
        for each in ast.walk(tree)
        if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef)
    )


def test_no_test_hides_in_a_file_that_ci_never_collects():
    assert has_tests_for_ci("@pytest.mark.peers\ndef test_a(): pass\ndef test_b(): pass")
    for file, cost in COSTS.items():
        if cost.cases == 0:
            source = (manifest.ROOT / file).read_text()
            assert not has_tests_for_ci(source), f"run: make costs ONLY={file}"


def test_whatever_covers_another_test_runs_in_ci():
    for file in (file for file, cost in COSTS.items() if "covered_by" in cost.markers):
        for call in ast.walk(ast.parse((manifest.ROOT / file).read_text())):
            if isinstance(call, ast.Call) and getattr(call.func, "attr", "") == "covered_by":
                assert call.args, file
                for cover in map(ast.literal_eval, call.args):
                    path, _, name = cover.partition("[")[0].partition("::")
                    source = (manifest.ROOT / "tests" / path).read_text()
                    assert has_tests_for_ci(source, name), f"{file} relies on {cover}"


def test_the_quick_tier_is_large_and_fits_its_budget():
    assert sum(cost.cases for cost in costs_of("quick")) >= 5_000
    assert sum(cost.cpu for cost in costs_of("quick")) <= QUICK_BUDGET


def test_ci_fits_its_budget():
    assert sum(cost.cpu for cost in costs_of("quick", "slow")) <= CI_BUDGET


def test_each_file_runs_in_ci_once_or_in_another_target():
    for file, cost in COSTS.items():
        tiers = [tier for tier in ("quick", "slow") if selection.belongs_to(tier, file, cost)]
        assert len(tiers) == (1 if cost.cases else 0), file
        assert tiers or any(selection.belongs_to(tier, file, cost) for tier in ("peers", "soak"))


@pytest.mark.parametrize(
    "file",
    [
        "acceptance/airflow_dags/test_airflow_peer.py",
        "acceptance/airflow_dags/test_airflow_project.py",
        "acceptance/airflow_dags/test_airflow_providers.py",
        "acceptance/experiments/test_mlflow_durability.py",
        "integration/models/test_zoo_estimators.py",
        "integration/models/test_zoo_mlflow.py",
    ],
)
def test_ci_runs_airflow_mlflow_and_the_model_zoo(file):
    assert tier_of(file, COSTS[f"tests/{file}"]) == "slow"


@pytest.mark.parametrize(
    ("file", "cost", "tier"),
    [
        ("tests/unit/test_a.py", Cost(0.2, 0.2, 5), "quick"),
        ("tests/unit/test_a.py", Cost(3.0, 3.0, 5), "slow"),
        ("tests/unit/test_a.py", Cost(3.0, 3.0, 500), "quick"),
        ("tests/unit/test_a.py", Cost(0.2, 20.0, 5), "slow"),
        ("tests/unit/test_a.py", Cost(0.2, 0.2, 5, ("raft",)), "slow"),
        ("tests/unit/test_a.py", Cost(0.2, 0.2, 5, ("more_seeds", "peers")), "quick"),
        ("tests/stories/test_a.py", Cost(20.0, 30.0, 5), "quick"),
        ("tests/unit/test_a.py", Cost(0, 0, 0, ("peers", "spark")), "peers"),
        ("tests/unit/test_a.py", Cost(0, 0, 0, ("teeth",)), "soak"),
    ],
)
def test_the_tier_follows_from_the_cost(file, cost, tier):
    assert tier_of(file, cost) == tier


def test_the_reference_files_are_recorded_and_need_only_python():
    assert all(COSTS[file].cases and not COSTS[file].markers for file in scaling.REFERENCES)


@pytest.mark.parametrize("slowness", [0.5, 1, 4])
def test_every_machine_records_the_same_costs(slowness):
    regressed, grown, *_ = scaling.REFERENCES
    recorded = dict.fromkeys(scaling.REFERENCES, Cost(2, 2, 10))
    measured = dict.fromkeys(scaling.REFERENCES, Cost(2 * slowness, 2 * slowness, 10)) | {
        regressed: Cost(20 * slowness, 20 * slowness, 10),
        grown: Cost(4 * slowness, 4 * slowness, 11),
        "sleeps": Cost(3 * slowness, 3 * slowness + 5, 1),
    }
    changed = {grown: Cost(4, 4, 11), "sleeps": Cost(3, 8, 1)}
    assert scaling.scaled(measured, recorded) == recorded | changed


def test_failures_run_first_and_then_the_longest_files():
    costs = {"short": Cost(1, 1, 1), "long": Cost(1, 9, 1), "failed": Cost(0, 0, 1)}
    results = {"failed": Result("failed", "earlier tree", "run", "failed", costs["failed"])}
    assert selection.in_order([*costs, "new"], costs, results) == ["failed", "long", "short", "new"]


def test_a_line_that_was_cut_off_loses_no_other_result(tmp_path):
    results, cost = Results(tmp_path), Cost(1.0, 2.0, 3, ("raft",))
    results.add(Result("a", "tree", "run", "passed", cost))
    results.path.write_text(results.path.read_text()[:-5])
    results.add(second := Result("b", "tree", "run", "passed", cost))
    assert results.latest() == {"b": second}
