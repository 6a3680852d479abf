"""Reads models of each format: folders of MLflow, ONNX files, pickles and callables.

Nothing of the model is run or imported, and no pickle is opened. The functions raise InvalidInput
with place and reason.
"""

from __future__ import annotations

import re
from pathlib import Path

from msgspec.structs import replace

from grampus.domain.definition.requirements import canonical_lines
from grampus.domain.model import ModelFormat
from grampus.domain.validation.model import DATATYPES
from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.formats.code_files import (
    callable_files,
    imports_of,
    own_module_files,
)
from grampus.sdk.models.formats.examples import EXAMPLE_PATH, translate_mlflow_example
from grampus.sdk.models.formats.mlflow_code import (
    missing_modules,
    missing_modules_of_task,
    python_notes,
)
from grampus.sdk.models.formats.mlflow_folder import MLMODEL, check_inner_folder, read_mlmodel
from grampus.sdk.models.formats.model_packages import with_pins
from grampus.sdk.models.formats.named_modules import (
    FROM_SCRIPT,
    mlflow_modules,
    old_pickle_modules,
    possible_modules,
    read_facts,
)
from grampus.sdk.models.formats.pickle_file import PickleFacts
from grampus.sdk.models.formats.pickle_packages import PickleNeeds, choose_packages
from grampus.sdk.models.formats.skops_file import SKOPS, with_stable_numbers
from grampus.sdk.models.formats.task_code import TaskCode
from grampus.sdk.models.model_files import SourceFile, display, list_model_files, source_file
from grampus.sdk.models.prepared import Doubts, Gaps, PreparedModel
from grampus.sdk.tracing.requirement_files import read_requirements
from grampus.tasks.models.mlflow_signature import read_signature, read_specs, with_column_names
from grampus.tasks.models.onnx_file import OnnxFile, read_onnx

PICKLES = (".pkl", ".pickle", ".joblib", ".sav", SKOPS)
#: Suffixes of files that joblib has compressed.
_PACKED = (".gz", ".bz2", ".xz", ".lzma", ".z")
#: Files in the folder of a model that name its packages. The first one that exists is used.
_REQUIREMENTS = ("requirements.txt", "conda.yaml")
_NO_SIGNATURE = (
    "it has no signature, so MLflow doesn't check the names and types of its inputs. To declare"
    " them, save it with `signature=` or `input_example=`, or add it with --example"
)
_MLFLOW = re.compile(r"mlflow(?:==([2-9]|\d\d+)(\.\S+)?)?")


def is_onnx(path: Path) -> bool:
    return path.suffix == ".onnx"


def is_pickle(path: Path) -> bool:
    if path.suffix in _PACKED:
        path = path.with_suffix("")
    return path.suffix in PICKLES


def has_pickled_model(path: Path) -> bool:
    """Tells by the content, whatever the name. Files of weights can begin like a pickle too."""
    facts = read_facts(path)
    return facts.is_pickle and bool(facts.sklearn or facts.modules)


def from_mlflow(folder: Path, modules: Path | TaskCode) -> PreparedModel:
    """Returns the model in a folder that MLflow has written. `modules`: where the user's modules
    are searched if the folder lacks them, or the task that has made the model."""
    files = {file.path: with_stable_numbers(file) for file in list_model_files(folder)}
    model = read_mlmodel(folder / MLMODEL, files)
    for path in files:
        if path.endswith(f"/{MLMODEL}"):
            check_inner_folder(folder / path)
    files[MLMODEL] = SourceFile(MLMODEL, model.content, len(model.content))
    if model.onnx:
        # The graph alone is data, starts without an environment, and gives the same answers.
        found = from_onnx(folder, model.onnx, tuple(files.values()))
        note = "its graph is served by onnxruntime, without MLflow"
        signature = with_column_names(found.signature, model.signature)
        return replace(found, signature=signature, notes=(note,))
    notes: list[Problem] = []
    requires = _with_small_mlflow(_requirements_in(folder, notes))
    has_main = "__main__" in mlflow_modules(folder, files)
    gaps = Gaps(fault=f"the model needs code {FROM_SCRIPT}" if has_main else "")
    if isinstance(modules, TaskCode):
        own, others = missing_modules_of_task(folder, files, modules)
        requires = with_pins(requires, modules.setup.requires) or requires
        gaps = replace(gaps, modules=tuple(others))
    else:
        own = tuple(missing_modules(model, folder, files, modules))
    files |= {each.path: each for each in own}
    example, specs = "", read_specs(model.signature, "input")
    if model.example in files:
        request = translate_mlflow_example((folder / model.example).read_bytes(), specs)
        if request is not None:
            example = EXAMPLE_PATH
            files[example] = SourceFile(example, request, len(request))
    return PreparedModel(
        ModelFormat.MLFLOW, tuple(files.values()), MLMODEL, read_signature(model.signature),
        requires, example, notes=(*map(str, notes), *python_notes(model, requires)),
        doubts=Doubts(types="" if specs else _NO_SIGNATURE), gaps=gaps,
    )  # fmt: skip


def _with_small_mlflow(lines: tuple[str, ...]) -> tuple[str, ...]:
    """Replaces `mlflow` by `mlflow-skinny`, which opens models too. The whole package installs a
    tracking server with a hundred others."""
    found = [
        line.replace("mlflow", "mlflow-skinny") if _MLFLOW.fullmatch(line) else line
        for line in lines
    ]
    if found != list(lines):
        named = {re.split(r"[^\w.-]", line, maxsplit=1)[0] for line in lines}
        found += {"numpy", "pandas"} - named
    return canonical_lines(found)


def from_onnx(
    folder: Path, entry: str, files: tuple[SourceFile, ...] | None = None
) -> PreparedModel:
    """Returns the ONNX file `entry` in `folder`. `files`: the model's files; by default that file
    and those beside it that have its weights."""
    path = folder / entry
    place = display(path)
    own = source_file(path, folder)
    try:
        model = read_onnx(path)
    except OSError as error:
        raise InvalidInput([Problem(f"cannot be read: {error.strerror}", place)]) from error
    except ValueError as error:
        raise InvalidInput([Problem(f"is not an ONNX model: {error}", place)]) from error
    if problems := _check_onnx(model, place):
        raise InvalidInput(problems)
    needed = [source_file(path.parent / name, folder) for name in model.external]
    files = files or (own, *needed)
    if missing := {file.path for file in needed} - {file.path for file in files}:
        text = (
            "has weights in a hidden file, which is not added: rename it, and save the model again"
        )
        raise InvalidInput([Problem(text, place, found=", ".join(missing))])
    tensors = (*model.signature.inputs, *model.signature.outputs)
    is_known = model.signature.inputs and all(each.datatype in DATATYPES for each in tensors)
    signature = model.signature if is_known else None
    return PreparedModel(ModelFormat.ONNX, files, entry, signature)


def _check_onnx(model: OnnxFile, place: str) -> list[Problem]:
    """Returns what makes it impossible to serve the model."""
    problems = []
    for name in model.external:
        if not name or Path(name).is_absolute() or ".." in Path(name).parts or "\\" in name:
            text = (
                "its weights are in a file outside of its folder: save the model again with"
                " onnx.save_model(model, path, save_as_external_data=True, location='weights')"
            )
            problems.append(Problem(text, place, found=repr(name)))
    if model.custom_domains:
        text = (
            "needs operators that are not part of onnxruntime: export it without them, or write a"
            " callable that loads their library"
        )
        problems.append(Problem(text, place, found=", ".join(model.custom_domains)))
    return problems


def from_pickle(
    folder: Path, entry: str, modules: Path | TaskCode, files: tuple[SourceFile, ...] | None = None
) -> PreparedModel:
    """Returns the pickle or file of skops `entry` in `folder`, with the modules of the user that it
    imports, and the packages that it needs.

    `modules`: where modules are searched after `folder`, or the task that has made the model.
    `files`: the model's files; by default only the pickle."""
    path = folder / entry
    model_files = files or (source_file(path, folder),)
    facts = read_facts(path)
    if not facts.is_pickle:
        text = "is not a pickle: save the model with joblib.dump(model, FILE) or pickle.dump"
        raise InvalidInput([Problem(text, display(path))])
    if facts.main_class:
        raise InvalidInput([Problem(f"needs `{facts.main_class}` {FROM_SCRIPT}", display(path))])
    words = old_pickle_modules(path)
    if isinstance(modules, TaskCode):
        present = [each for each in model_files if each.path.endswith(".py")]
        names, found = modules.module_files(facts.modules, possible_modules(path), present)
        names &= {*facts.modules, *words}
    else:
        named = sorted({*facts.modules, *words} - {"__main__"})
        names, found = own_module_files(named, folder, modules)
    warnings: list[Problem] = []
    written = _requirements_in(folder, warnings) if files else ()
    others = tuple(module for module in facts.modules if module not in names)
    needs = PickleNeeds(facts, others, imports_of(found), written, words - names)
    task = modules.setup if isinstance(modules, TaskCode) else None
    requires, doubt = choose_packages(needs, task)
    notes = tuple(map(str, warnings))
    if not (requires or doubt or facts.modules):
        notes += ("the packages that it needs are unknown: name them with --env",)
    fault = f"the model needs code {FROM_SCRIPT}" if "__main__" in words else ""
    all_files = {file.path: file for file in (*found, *map(with_stable_numbers, model_files))}
    return PreparedModel(
        ModelFormat.SKLEARN, tuple(all_files.values()), entry, requires=requires, notes=notes,
        doubts=_doubts(facts, names), gaps=Gaps(doubt, others, fault),
    )  # fmt: skip


def _doubts(facts: PickleFacts, own_modules: set[str]) -> Doubts:
    """Returns what a pickle does not record about its columns."""
    names = types = ""
    if not facts.has_names and not facts.takes_texts:
        names = (
            "it does not record the names of its columns, so it takes rows only as lists. To pass"
            " columns by name, add it with --columns a,b,c in training order"
        )
    if facts.lacks_categories:
        types = (
            "this version of XGBoost does not store the categories of the training, and it cannot"
            " predict without them: add it with --example and a Parquet file of training rows"
        )
    elif own_modules or facts.has_code:
        where = f" ({', '.join(sorted(own_modules))})" if own_modules else ""
        types = (
            f"your own code{where} does not record the types of its columns. If it reads digits as"
            " text, times with a time zone or categories, add it with --example and a Parquet or"
            " CSV file of training rows, or with --type NAME=TYPE"
        )
    return Doubts(names, types)


def from_callable(call: str, folder: Path) -> PreparedModel:
    """Returns `module:name` with the modules of the user that it imports."""
    files, notes = callable_files(call, folder)
    notes += ("without --env, it has the packages that are installed on the workers",)
    return PreparedModel(ModelFormat.CALLABLE, files, call, notes=notes)


def _requirements_in(folder: Path, notes: list[Problem]) -> tuple[str, ...]:
    found = next((folder / name for name in _REQUIREMENTS if (folder / name).is_file()), None)
    return read_requirements(found, notes=notes) if found else ()
