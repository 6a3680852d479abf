"""Requests to folders of MLflow: what is refused, versions of earlier releases, and batches."""

from __future__ import annotations

import json
import sys
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from grampus.errors import UsageError
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.opening import open_model
from tests.support.samples.onnx_models import linear_onnx
from tests.support.zoo.comparison import check
from tests.support.zoo.entry import Entry
from tests.support.zoo.served import add, in_process
from tests.support.zoo.ways import WAYS, Refused, post

pytestmark = [pytest.mark.serving, pytest.mark.filterwarnings("ignore")]


@pytest.fixture
def zoo() -> Any:
    from tests.support.zoo import mlflow_models

    return mlflow_models


def ask(served: Any, **body: Any) -> Any:
    return post(served, served.invocations, json.dumps(body))["predictions"]


def test_what_mlflow_refuses_or_would_change_gets_400(zoo: Any, tmp_path: Path) -> None:
    row = {"rooms": 2, "area": 40.0, "zip": "01067", "lift": True}
    with in_process(add(zoo.sklearn_pipeline(tmp_path), tmp_path)) as served:
        for change, why in (
            ({"rooms": 1.5}, "'rooms' takes long, not '1.5'"),
            ({"lift": "false"}, "'lift' takes boolean"),
            ({"area": "far"}, "Failed to convert column area"),
            ({"zip": "99999"}, "Found unknown categories"),
        ):
            with pytest.raises(Refused, match=why):
                ask(served, dataframe_records=[row | change])
        with pytest.raises(Refused, match=r"missing inputs \['lift'\]"):
            ask(served, dataframe_records=[{"rooms": 1}])
        with pytest.raises(Refused, match="no param 'factor': it takes no `params`"):
            ask(served, dataframe_records=[row], params={"factor": 2})


def test_params_have_defaults_and_types(zoo: Any, tmp_path: Path) -> None:
    entry = zoo.params(tmp_path)
    with in_process(add(entry, tmp_path)) as served:
        assert ask(served, inputs={"rooms": [4]}) == ["8 m"]
        with pytest.raises(Refused, match="Invalid parameters"):
            ask(served, inputs={"rooms": [4]}, params={"factor": "many"})
        with pytest.raises(UsageError, match="no param 'facter': its params are factor, unit"):
            served.predict({"rooms": [4]}, params={"facter": 3})
        entry.params = {"factor": "3", "unit": "1"}  # As a command line has them.
        assert [*WAYS["score_csv"](served, entry, zoo.ROOMS)["predict"]] == ["3 1", "12 1", "6 1"]
        entry.params = {"facter": 3}
        for way in ("v2", "score_csv"):
            with pytest.raises((Refused, TaskFailure), match="no param 'facter'"):
                WAYS[way](served, entry, zoo.ROOMS)


def test_a_failure_of_the_model_is_a_500(zoo: Any, tmp_path: Path) -> None:
    def predict(table):
        return [60 // n for n in (table.rooms + 1).tolist()]

    path = zoo.pyfunc(tmp_path, predict, zoo.infer_signature(zoo.ROOMS))
    with in_process(add(Entry(path, None, dict), tmp_path)) as served:
        answer = served.http.post(served.invocations, json={"inputs": {"rooms": [-1]}})
        assert (answer.status_code, "Grampus-Fault" in answer.headers) == (500, False)


def test_a_version_of_an_earlier_release_keeps_the_shape_of_its_answers(
    zoo: Any, tmp_path: Path
) -> None:
    def served(name: str) -> Any:
        (folder := tmp_path / name).mkdir()
        return in_process(add(getattr(zoo, name)(folder), folder, strict=False))

    with served("frame_with_one_column") as old:
        for area in (1.5, "1.5"):  # Only MLflow's parser takes the text.
            assert ask(old, dataframe_records=[{"rooms": 1, "area": area}]) == [3.0]
    with served("list_of_dicts") as old:
        wanted = [{"label": "small", "score": 0.5, "sure": False, "tags": ["a"]}]
        assert ask(old, dataframe_records=[{"rooms": 1}]) == wanted
        assert old.predict({"rooms": [1]})["predict"].tolist() == wanted
    with served("binary") as old:
        assert ask(old, dataframe_records=[{"data": "AAEC"}]) == [3003]
    with served("sklearn_texts") as old:
        assert ask(old, inputs=["good film"]) == ["pos"]
        assert ask(old, dataframe_records=[{"text": "good film"}]) == ["pos"]


def test_concurrent_requests_get_the_answers_of_single_ones(zoo: Any, tmp_path: Path) -> None:
    def predict(table):
        return table.area.where(table.area < 1000, table.area.median()).to_numpy()

    path = zoo.pyfunc(tmp_path, predict, zoo.infer_signature(zoo.NUMBERS[["area"]]))
    with (
        in_process(add(Entry(path, None, dict), tmp_path)) as served,
        ThreadPoolExecutor(8) as pool,
    ):
        areas = range(1000, 1064)
        tensors = ({"name": "area", "datatype": "FP64", "shape": [1], "data": [n]} for n in areas)
        bodies = [json.dumps({"inputs": [each]}) for each in tensors]
        answers = pool.map(lambda body: post(served, f"{served.v2}/infer", body), bodies)
        assert [each["outputs"][0]["data"][0] for each in answers] == [*areas]


def test_only_estimators_without_own_code_are_row_wise(zoo: Any) -> None:
    from sklearn.preprocessing import FunctionTransformer

    from grampus.tasks.models.loaders.library_code import has_only_library_code

    assert has_only_library_code(zoo.pipeline())
    assert has_only_library_code([zoo._lightgbm(), FunctionTransformer(np.log1p)])
    for own in (lambda rows: rows, np.cumsum, zoo.Function(None)):
        assert not has_only_library_code(zoo.make_pipeline(FunctionTransformer(own)))


def test_one_long_text_among_many_takes_little_memory(zoo: Any, tmp_path: Path) -> None:
    path = zoo.pyfunc(tmp_path, lambda texts: [max(map(len, texts))], False)
    texts = ["x" * 10_000, *["a"] * 10_000]
    with in_process(add(Entry(path, None, dict), tmp_path)) as served:
        tracemalloc.start()
        try:
            assert ask(served, inputs=texts) == [10_000]
            for given in ([texts], {"a": texts}, [texts[0], *[1] * 10_000]):
                with pytest.raises(Refused, match="differ too much in length"):
                    ask(served, inputs=given)
            assert tracemalloc.get_traced_memory()[1] < 20e6
        finally:
            tracemalloc.stop()


def test_a_chat_request_has_no_wrapper(zoo: Any, tmp_path: Path) -> None:
    body = {"messages": [{"role": "user", "content": "hi"}]}
    signature = zoo.infer_signature(body, params={"times": 1})

    def predict(table, times):
        return {"content": table["messages"][0][0]["content"] * times}

    with in_process(
        add(Entry(zoo.pyfunc(tmp_path, predict, signature), None, dict), tmp_path)
    ) as s:
        assert post(s, s.invocations, json.dumps(body | {"times": 2})) == {"content": "hihi"}


def test_data_frames_as_inputs(zoo: Any, tmp_path: Path) -> None:
    entry = zoo.sklearn_pipeline(tmp_path)
    table = zoo.FLATS.convert_dtypes().astype({"zip": "category"})
    with in_process(add(entry, tmp_path)) as served:
        wanted = entry.answer(zoo.FLATS)["predict"]
        np.testing.assert_allclose(served.predict(table)["predict"], wanted)
        np.testing.assert_allclose(served.loaded.predict(table.assign(id=1))["predict"], wanted)


def test_a_graph_gets_the_names_of_its_columns(zoo: Any, tmp_path: Path) -> None:
    table = zoo.NUMBERS.dropna().astype("float32")
    (folder := tmp_path / "model").mkdir()
    (folder / "model.onnx").write_bytes(linear_onnx([[1000], [1]], [0]))
    graph = {"data": "model.onnx"}
    flavors = {"onnx": graph, "python_function": {"loader_module": "mlflow.onnx", **graph}}
    document = {"flavors": flavors, "signature": zoo.infer_signature(table).to_dict()}
    (folder / "MLmodel").write_text(json.dumps(document))
    entry = Entry(folder, table, lambda rows: {"Y": rows.to_numpy() @ [[1000], [1]]})
    check(entry, tmp_path)
    # The manifest of an earlier release lacks the names.
    manifest = add(entry, tmp_path, strict=False) / "manifest.json"
    manifest.write_text(manifest.read_text().replace('"columns":["rooms","area"],', ""))
    assert "rooms" not in manifest.read_text()
    with in_process(manifest.parent) as served:
        assert ask(served, dataframe_records=[{"area": 80, "rooms": 3}]) == [[3080]]


def test_own_modules_are_added(zoo: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "zoo_halves.py").write_text("def halve(table):\n    return table.rooms / 2\n")
    with monkeypatch.context() as patch:
        patch.syspath_prepend(tmp_path)
        halve = __import__("zoo_halves").halve
        entry = Entry(zoo.pyfunc(tmp_path, halve, zoo.infer_signature(zoo.ROOMS)), None, dict)
    del sys.modules["zoo_halves"]
    with in_process(add(entry, tmp_path)) as served:
        assert served.predict({"rooms": [3]})["predict"].tolist() == [1.5]
    del sys.modules["zoo_halves"]
    (elsewhere := tmp_path / "elsewhere").mkdir()
    monkeypatch.setattr(sys, "path", [*sys.path])
    with pytest.raises(TaskFailure, match=r"'zoo_halves'.*a module of your own.*`code_paths`"):
        open_model(add(entry, elsewhere))


def test_the_params_of_a_score_task_are_templates(tmp_path: Path) -> None:
    from grampus.domain.graph import templated_fields
    from grampus.sdk.loading.load import load

    path = tmp_path / "nightly.yaml"
    path.write_text(
        "workflow: nightly\nparams: {factor: 2}\ntasks:\n  score:\n"
        '    score: {model: m, in: a.csv, out: b, params: {factor: "{{ params.factor }}"}}\n'
    )
    (task,) = load(path)[0].workflow.tasks
    assert task.action.params == {"factor": "{{ params.factor }}"}
    assert "score.params.factor" in [each.field for each in templated_fields(task)]
