"""Every test file has a tier, which follows from its folder and its markers."""

import ast

import pytest

from tests.tiers import manifest, selection
from tests.tiers.manifest import Cost, has_tests_for_ci
from tests.tiers.results import Result, Results

PLAIN = "def test_a(): pass\n"


def marked(marker):
    return f"@pytest.mark.{marker}\n{PLAIN}"


def tiers_of(file, root=manifest.ROOT):
    tiers = ("quick", "slow", "peers", "soak")
    return " ".join(tier for tier in tiers if selection.belongs_to(tier, f"tests/{file}", root))


def test_whatever_covers_another_test_runs_in_ci():
    for file in manifest.files_of_tests():
        if "covered_by" not in manifest.markers_of(file):
            continue
        for call in ast.walk(ast.parse((manifest.ROOT / file).read_text())):
            if isinstance(call, ast.Call) and getattr(call.func, "attr", "") == "covered_by":
                assert call.args, file
                for cover in map(ast.literal_eval, call.args):
                    path, _, name = cover.partition("[")[0].partition("::")
                    source = (manifest.ROOT / "tests" / path).read_text()
                    assert has_tests_for_ci(source, name), f"{file} relies on {cover}"


def test_make_test_has_the_promise_about_dates():
    assert tiers_of("unit/ledger/test_dates_promise.py") == "quick peers soak"
    assert all((manifest.ROOT / folder).is_dir() for folder in selection.QUICK_FOLDERS)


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
    assert "slow" in tiers_of(file)


@pytest.mark.parametrize(
    ("folder", "source", "tiers"),
    [
        ("unit/ledger", PLAIN, "quick"),
        ("stories", PLAIN, "quick"),
        ("acceptance", PLAIN, "slow"),
        ("a_new_folder", PLAIN, "slow"),
        ("simulation", PLAIN, "slow soak"),
        ("unit/ledger", marked("raft"), "slow"),
        ("unit/ledger", marked("peers") + PLAIN, "quick peers"),
        ("unit/ledger", marked("rotates('x')"), "quick peers"),
        ("unit/ledger", marked("peers"), "peers"),
        ("acceptance", marked("limits"), "soak"),
        ("acceptance", f"@soaks\n{PLAIN}", "slow soak"),
    ],
)
def test_the_folder_and_the_markers_decide_the_tier(tmp_path, folder, source, tiers):
    (tmp_path / "tests" / folder).mkdir(parents=True)
    (tmp_path / "tests" / folder / "test_a.py").write_text(source)
    assert tiers_of(f"{folder}/test_a.py", tmp_path) == tiers


def test_a_file_stays_in_ci_if_only_some_cases_of_its_test_leave():
    assert has_tests_for_ci(marked(f"parametrize('x', [1, param(2, marks=pytest.mark.{'teeth'})])"))


def test_the_durations_may_lack_a_file_or_list_one_that_is_gone(tmp_path):
    (tmp_path / "tests/tiers").mkdir(parents=True)
    (tmp_path / manifest.DURATIONS).write_text("9 9 9 tests/test_gone.py\n0 5 0 make-lint\n")
    (tmp_path / "tests/test_new.py").write_text(marked("raft"))
    assert manifest.read(tmp_path) == {"tests/test_new.py": Cost(1, 1, 1, ("raft",))}
    manifest.update_durations({"tests/test_new.py": Cost(2, 3, 1)}, tmp_path)
    assert list(manifest.read_durations(tmp_path)) == ["make-lint", "tests/test_new.py"]


def test_failures_run_first_and_then_the_longest_files():
    costs = {"short": Cost(1, 1, 1), "long": Cost(1, 9, 1), "failed": Cost(0, 0, 1)}
    results = {"failed": Result("failed", "earlier tree", "run", "failed", costs["failed"])}
    assert selection.in_order([*costs, "new"], costs, results) == ["failed", "long", "short", "new"]


def test_a_line_that_was_cut_off_loses_no_other_result(tmp_path):
    results, cost = Results(tmp_path), Cost(1.0, 2.0, 3)
    results.add(Result("a", "tree", "run", "passed", cost))
    results.path.write_text(results.path.read_text()[:-5])
    results.add(second := Result("b", "tree", "run", "passed", cost))
    assert results.latest() == {"b": second}
