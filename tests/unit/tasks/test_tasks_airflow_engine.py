"""How the attempt of an Airflow task asks the servers, and how it reports its outcome."""

import json
import runpy
import sys
import traceback
from contextlib import nullcontext
from types import ModuleType
from unittest.mock import Mock

import msgspec
import pytest

from grampus import errors
from grampus.domain.airflow.facts import Settings
from grampus.domain.airflow.requests import Declare
from grampus.domain.airflow.versions import why_wrong_python
from grampus.tasks.airflow import image_paths, library
from grampus.tasks.airflow.engine import cluster, driver
from grampus.tasks.airflow.engine.attempt import Outcome
from grampus.tasks.airflow.import_errors import read_traceback
from grampus.tasks.failure import NotYet, TaskFailure
from grampus.tasks.results.output import SHELL_LIMIT
from tests.support.samples.checkouts import write_files

SECRET = "k3Zq-81xw-Pm4t-77ab"


@pytest.fixture
def request_(monkeypatch):
    """Stands for the servers."""
    request = Mock(return_value=Mock(content=b"null"))
    monkeypatch.setattr(cluster, "AttemptClient", lambda: Mock(request=request))
    return request


@pytest.fixture
def attempt(monkeypatch, tmp_path, request_):
    """Runs an operator. Its output passes through no filter."""
    with open(tmp_path / "texts", "wb") as texts:
        monkeypatch.setattr(
            driver.MaskedOutput, "_start", lambda self: setattr(self, "_texts", texts.fileno())
        )
        monkeypatch.setattr(driver, "ending_after_term", nullcontext)
        monkeypatch.setenv("GRAMPUS_OUTPUT", str(tmp_path / "output"))

        def run(operator):
            monkeypatch.setattr(driver, "import_module", lambda name: Mock(run=operator))
            return driver.run_attempt(Mock(run="r", seen=""))

        yield run


def declared(request):
    bodies = [call.kwargs["content"] for call in request.call_args_list]
    return [msgspec.json.decode(each, type=Declare) for each in bodies if b"Declare" in each]


def test_an_error_of_the_cluster_fails_the_task(request_):
    request_.side_effect = errors.Forbidden("not yours")
    with pytest.raises(TaskFailure, match="not yours"):
        cluster.Cluster("r", Mock()).states()


def test_a_result_that_a_user_has_set_is_the_return_value(request_):
    request_.return_value.content = b'{"0": {"k": 1}, "1": 0, "2": null}'
    assert cluster.Cluster("r", Mock()).xcoms("t") == {0: {"k": 1}, 1: {"return_value": 0}}


@pytest.mark.parametrize(
    ("outcome", "expected"),
    [
        (Outcome("success"), []),
        (Outcome("success", skips=("b",)), [Declare("success", skips=("b",))]),
        (Outcome("success", lengths={"k": 0}), [Declare("success", lengths={"k": 0})]),
        (Outcome("skipped", "x" * 1001), [Declare("skipped", "x" * 1000)]),
    ],
)
def test_only_a_plain_success_is_not_declared(attempt, request_, outcome, expected):
    assert attempt(lambda _: msgspec.structs.replace(outcome, xcom={"k": 1})) == b'{"k":1}'
    assert declared(request_) == expected


def test_a_sensor_declares_its_next_look(attempt, request_):
    with pytest.raises(NotYet, match="no file"):
        attempt(lambda _: Outcome("later", "no file", due=5, saved="s"))
    assert declared(request_) == [Declare("later", "no file", due=5, saved="s")]


@pytest.mark.parametrize(("size", "is_kept"), [(SHELL_LIMIT, True), (SHELL_LIMIT + 1, False)])
def test_a_failed_task_keeps_its_xcoms_up_to_a_limit(attempt, tmp_path, size, is_kept):
    with pytest.raises(TaskFailure, match="the operator failed"):
        attempt(lambda _: Outcome("failed", xcom={"k": "x" * (size - len('{"k":""}'))}))
    assert (tmp_path / "output").exists() == is_kept


def crash():
    raise ValueError(SECRET)


@pytest.mark.parametrize(
    ("end", "text"),
    [
        (lambda: Outcome("success", xcom={"k": SECRET}), "a secret from the variable v"),
        (lambda: Outcome("failed", f"wrong: {SECRET}"), "wrong: "),
        (crash, "ValueError"),
    ],
    ids=["XCom", "reason", "exception"],
)
def test_a_fetched_secret_does_not_leave_the_attempt(attempt, request_, end, text):
    request_.return_value.content = json.dumps({"value": "v", "secrets": [SECRET]}).encode()
    with pytest.raises(TaskFailure, match=text) as failed:
        attempt(lambda task: task.cluster.variable("v") and end())
    assert SECRET not in f"{failed.value} {declared(request_)}"


def test_a_text_that_the_task_has_masked_may_be_an_xcom(attempt):
    result = attempt(
        lambda task: task.cluster.mask(SECRET) or Outcome("success", "", {"k": SECRET})
    )
    assert json.loads(result) == {"k": SECRET}


@pytest.mark.parametrize(
    ("version", "accepts", "refusal"),
    [
        ("3.3.9", False, None),
        ("3.30.0", False, "untested_version"),
        ("3.30.0", True, None),
        ("2.11.0", True, "change that to `airflow: 2`"),
    ],
)
def test_which_versions_of_airflow_may_run(monkeypatch, version, accepts, refusal):
    monkeypatch.setattr(library, "version", lambda: version)
    with pytest.raises(TaskFailure, match=refusal) if refusal else nullcontext():
        library.check_version(Settings(3, untested=accepts))


def test_airflow_2_has_no_python_3_13():
    assert why_wrong_python("2.11.0", (3, 13)).endswith("with Python 3.12")
    assert not why_wrong_python("2.11.0", (3, 12))
    assert not why_wrong_python("3.3.2", (3, 14))


@pytest.mark.parametrize(
    ("statement", "places"),
    [
        ("1 / 0", ""),
        ("import failing_helper", " (in utils/failing_helper.py:2)"),
        ("import failing_library", " (while importing failing_library.py)"),
        ("import its_user", " (in utils/its_user.py:1, while importing failing_library.py)"),
        ("runpy.run_module('plain_library')['divide']()", ""),
    ],
)
def test_an_import_error_names_the_files_in_which_it_happened(
    tmp_path, monkeypatch, statement, places
):
    files = {
        "project/dags/a.py": f"import runpy\n\n{statement}",
        "project/utils/failing_helper.py": "\n1 / 0",
        "project/utils/its_user.py": "import failing_library",
        "site-packages/failing_library.py": "1 / 0",
        "site-packages/plain_library.py": "def divide():\n    1 / 0",
    }
    write_files(tmp_path, files)
    monkeypatch.syspath_prepend(tmp_path / "project/utils")
    monkeypatch.syspath_prepend(tmp_path / "site-packages")
    with pytest.raises(ZeroDivisionError) as raised:
        runpy.run_path(str(path := tmp_path / "project/dags/a.py"))
    text = "".join(traceback.format_exception(raised.value))
    found = read_traceback(text, path, tmp_path / "project")
    assert found == (3, f"ZeroDivisionError: division by zero{places}")


def test_a_long_import_error_keeps_its_cause_at_the_end(tmp_path):
    cause = read_traceback(f"Unable to run {'--option ' * 999}: timeout", tmp_path, tmp_path).cause
    assert (cause[:6], cause[-7:]) == ("Unable", "timeout")
    assert len(cause) < 800


def test_paths_of_airflows_image_are_found_in_code_that_a_dag_imports(tmp_path, monkeypatch):
    gone, there = f"{tmp_path}/gone", f"{tmp_path}/dags"
    monkeypatch.setattr(image_paths, "IMAGE_PATHS", (gone, there))
    files = {
        "dags/a.py": f'"{gone}"\nrun("cd {gone}/dbt")\nrun("{gone}-2", "{there}")  # {gone}',
        "helper.py": f'folder = f"{gone}/{{name}}"',
        "unused.py": f'folder = "{gone}"',
    }
    write_files(tmp_path, files)
    monkeypatch.setitem(sys.modules, "helper", helper := ModuleType("helper"))
    helper.__file__ = str(tmp_path / "helper.py")
    found = image_paths.uses_of_missing_homes(tmp_path, tmp_path / "dags/a.py")
    assert found == {"dags/a.py:2": gone, "helper.py:1": gone}


@pytest.mark.parametrize("accepts", [False, True])
def test_files_for_airflow_2_do_not_run_on_airflow_3(monkeypatch, accepts):
    monkeypatch.setattr(library, "version", lambda: "3.3.2")
    with pytest.raises(TaskFailure, match=r"pin the version of Airflow 2 .* deploy again"):
        library.check_version(Settings(2, untested=accepts))
