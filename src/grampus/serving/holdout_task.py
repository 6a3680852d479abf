"""Predicts the rows of a holdout in a task, as a replica would. The leader scores the result."""

from __future__ import annotations

import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from grampus.domain.answer_quality import Quality, read_output
from grampus.domain.model import Manifest
from grampus.sdk.models.attempt_access import task_transport
from grampus.sdk.models.registry import Models
from grampus.tasks.failure import TaskFailure, one_line
from grampus.tasks.models.holdout_batches import Batches, Predicted
from grampus.tasks.models.holdout_rows import UNKNOWN_INPUTS, Holdout, read_holdout, write_request
from grampus.tasks.tracebacks.user_traceback import user_traceback

if TYPE_CHECKING:
    from grampus.tasks.models.model import Model


def predict(model: str, holdout: list[str], inputs: list[dict[str, Any]]) -> Any:
    """Returns a `Predicted`. `holdout` has the parts of a file. If that comes from another version,
    `inputs` are that version's."""
    transport = task_transport()
    if transport is None:
        raise TaskFailure("this task has no access to the models of its cluster")
    with closing(transport), tempfile.TemporaryDirectory(prefix="grampus-holdout-") as temporary:
        models, folder = Models(transport), Path(temporary)
        manifest = msgspec.convert(models.download(model, folder / "files").manifest, Manifest)
        (folder / "manifest.json").write_bytes(manifest.content())
        with tempfile.TemporaryFile() as file:
            file.writelines(models.read_parts(holdout))
            rows = read_holdout(file)
        try:
            found = predict_rows(folder, rows, inputs)
        except Exception as error:
            found = Predicted(error=_report(error))
    return msgspec.to_builtins(found)


def predict_rows(folder: Path, holdout: Holdout, inputs: list[dict[str, Any]]) -> Predicted:
    # These need numpy, which a worker may lack.
    from grampus.serving.sample_request import sample_request
    from grampus.tasks.models.opening import open_model

    model = open_model(folder)
    inputs = inputs or sample_request(model)["inputs"]
    inputs = inputs or [{"name": name} for name in model.input_names(())] or UNKNOWN_INPUTS
    batches, first_error = Batches(holdout, len(holdout.y), time.monotonic()), ""
    while rows := batches.next_rows(time.monotonic()):
        request = write_request(rows, holdout, inputs)
        try:
            answers = msgspec.json.encode(_answer(model, request))
        except Exception as error:
            answers, first_error = b"[]", first_error or _report(error)
        batches.add(len(rows), msgspec.json.decode(answers), len(answers))
    return Predicted(inputs, batches.found, first_error, holdout.checksum)


def _answer(model: Model, request: bytes) -> list[dict[str, Any]]:
    from grampus.serving.inference import read_request
    from grampus.serving.input_check import InputCheck
    from grampus.serving.output_check import describe_output
    from grampus.serving.tensors import as_output, to_nested_json
    from grampus.tasks.models.file_inputs import as_files
    from grampus.tasks.models.tensors import with_keys_as_outputs

    files = model.file_inputs
    given, _ = read_request(
        request, None, strict=model.strict, as_json=model.json_inputs, files=files
    )
    inputs = model.without_unused(given)
    inputs |= {name: as_files(name, inputs[name]) for name in files if name in inputs}
    InputCheck.of(model).check(inputs)
    result = {name: as_output(each) for name, each in model.predict(inputs).items()}
    if read_output(describe_output(result)) is Quality.NON_FINITE:
        raise TaskFailure("it returned NaN, infinity or null")
    columns = {name: to_nested_json(each) for name, each in with_keys_as_outputs(result).items()}
    count = max(map(len, columns.values()))
    return [{name: x[at] for name, x in columns.items() if len(x) == count} for at in range(count)]


def _report(error: Exception) -> str:
    sys.stderr.write(user_traceback(error))
    return str(error) if isinstance(error, TaskFailure) else one_line(error)
