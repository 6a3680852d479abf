"""Prepares a model for upload: finds everything that its manifest contains, except the hashes.

`formats` reads the files of each format. This module adds what the caller passes: packages, further
files, examples and names.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import replace

from grampus.domain.column_types import Kind
from grampus.domain.definition.canonical_forms import index_first
from grampus.domain.definition.python_lines import PYTHON, PYTHON_VARIABLE
from grampus.domain.definition.requirements import canonical_lines
from grampus.domain.huggingface import ADAPTER_CONFIG
from grampus.domain.model import FOLDER_FORMATS, NEEDS_PROGRAM, ModelFormat, Signature, Tensor
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.errors import InvalidInput, Problem, UsageError
from grampus.sdk.models.formats.adapter_folder import suggest_base, with_base
from grampus.sdk.models.formats.code_files import included_files
from grampus.sdk.models.formats.examples import EXAMPLE_PATH, read_example, write_example
from grampus.sdk.models.formats.file_example import (
    files_in_example,
    is_media_file,
    read_media_file,
    with_file_inputs,
)
from grampus.sdk.models.formats.huggingface_folder import from_huggingface
from grampus.sdk.models.formats.mlflow_folder import MLMODEL
from grampus.sdk.models.formats.model_packages import unknown_modules, with_python
from grampus.sdk.models.formats.reader import (
    from_callable,
    from_mlflow,
    from_onnx,
    from_pickle,
    has_pickled_model,
    is_onnx,
    is_pickle,
)
from grampus.sdk.models.formats.task_code import TaskCode
from grampus.sdk.models.formats.training_columns import is_example_table, with_table, with_types
from grampus.sdk.models.formats.weight_files import is_huggingface
from grampus.sdk.models.holdout import with_holdout
from grampus.sdk.models.model_files import SourceFile, display, list_model_files, source_file
from grampus.sdk.models.prepared import PreparedModel
from grampus.sdk.tracing.requirement_files import check_requirement, read_requirements
from grampus.tasks.models.onnx_file import read_onnx

_CALL = re.compile(r"([^\W\d][\w./]*?)(\.py)?:([^\W\d][\w.]*)\Z")
_DEFINED = re.compile(r"^(?:def|class) ([^\W_]\w*)", re.MULTILINE)
MAX_NAMES_SHOWN = 5
#: Matches URLs, including those of MLflow such as runs:/ID/model.
_ADDRESS = re.compile(r"[a-z][a-z0-9+.-]+:/", re.IGNORECASE)
_HUB_PAGE = re.compile(r"https://(?:huggingface|hf)\.co/([\w.-]+/[\w.-]+)")
_LATER_SHARD = re.compile(r"-(?!00001)\d{5}-of-\d{5}\.gguf\Z")
_FORMATS = (
    "a folder, hf://OWNER/REPO, an .onnx, .gguf, .pkl, .joblib or .skops file, or a callable as"
    " package.module:name"
)
_NAME_PACKAGES = (
    "Other versions can change its answers, so name the ones that you trained it with:"
    " grampus model add --env requirements.txt"
)
#: Name of the rows that an estimator of scikit-learn takes.
_ROWS = "X"


class LibraryOptions(NamedTuple):
    """What only models of Hugging Face have: see `from_huggingface`."""

    task: str | None = None
    hub_task: str = ""
    trust_remote_code: bool = False
    #: For a model from the hub: the files that weren't downloaded.
    left_out: tuple[str, ...] | None = None


def prepare(
    source: str | Path | Callable[..., Any],
    *,
    requires: Path | Iterable[str] | None = None,
    include: Iterable[str] = (),
    example: Path | Mapping[str, Any] | Any = None,
    holdout: Path | None = None,
    target: str = "y",
    replaceable: Iterable[str] = (),
    columns: Iterable[str] = (),
    types: Mapping[str, str] | None = None,
    folder: Path | None = None,
    library: LibraryOptions | None = None,
    base_model: Path | None = None,
    made_by: TaskCode | None = None,
) -> PreparedModel:
    """Returns the model at `source`. The parameters are those of `Models.add`. `folder` is where
    modules and `include` are searched; default is the working directory. For a model that was
    `made_by` a task, they come from that task instead.

    Raises InvalidInput with place and reason, and UsageError."""
    folder = folder or Path.cwd()
    library = library or LibraryOptions()
    if base_model is None:
        found = _read_source(source, folder, library, made_by or folder)
    else:
        path = (folder / str(source)).resolve()
        joined = with_base(path, list_model_files(path), (folder / base_model).resolve())
        found = from_huggingface(path, joined, **library._asdict())
    if found.format != ModelFormat.HUGGINGFACE and (library.task or library.trust_remote_code):
        option = "task" if library.task else "trust_remote_code"
        text = f"is for models of Hugging Face, and this one has the format {found.format}"
        if any(each.path == ADAPTER_CONFIG for each in found.files):
            text = suggest_base(folder / str(source))
        raise InvalidInput([Problem(text, field=option)])
    names, is_table = tuple(columns), is_example_table(example)
    doubts = found.doubts
    if requires is not None:
        notes: list[Problem] = []
        if isinstance(requires, Path):
            lines = read_requirements(requires, notes=notes)
        else:
            lines = _checked(requires)
        # The earlier notes are about packages without a requirement. The caller has named all.
        kept = found.notes if found.format in FOLDER_FORMATS else ()
        found = replace(found, requires=lines, notes=(*kept, *map(str, notes)))
        found = replace(found, gaps=replace(found.gaps, packages=""))
    extra = list(made_by.included_files() if made_by else included_files(include, folder))
    if gap := _describe_gap(found, extra, made_by):
        raise InvalidInput([Problem(gap)])
    if found.format is not ModelFormat.ONNX:  # It is only data, which the worker's runtime opens.
        found = replace(found, requires=with_python(found.requires, _made_with(made_by)))
    if is_media_file(example):
        example, names = read_media_file(Path(str(example)), found, names), ()
    if is_table:
        found = with_table(found, example, names, types or {})
    elif example is not None:
        if isinstance(example, Path):
            content, signature = read_example(example)
        else:
            content, signature = write_example(example)
        _check_example(signature, found.signature)
        extra.append(SourceFile(EXAMPLE_PATH, content, len(content)))
        found = replace(found, example=EXAMPLE_PATH, signature=found.signature or signature)
    if names and not is_table:
        found = replace(found, signature=_with_columns(found, names))
    if types and not is_table:
        found = with_types(found, types)
    if doubts.names and not (names or is_table or _names_columns(found.signature)):
        found = replace(found, notes=(*found.notes, doubts.names))
    if doubts.types and example is None and not types:
        found = replace(found, notes=(*found.notes, doubts.types))
    if holdout is not None:
        found = with_holdout(found, holdout, target, types or {})
    files = {file.path: file for file in (*found.files, *extra)}
    weights = tuple(replaceable)
    if weights:
        _check_replaceable(found, weights)
    found = replace(found, files=tuple(files.values()), replaceable=weights)
    declared = {name for name, kind in (types or {}).items() if kind == Kind.FILE}
    return with_file_inputs(found, declared | files_in_example(found))


def _describe_gap(model: PreparedModel, extra: list[SourceFile], task: TaskCode | None) -> str:
    """Returns why the model may not answer as it did when it was made, with the cure, or ""."""
    gaps = model.gaps
    if gaps.fault:
        return gaps.fault
    if task is not None:
        stored = {file.path.partition("/")[0].removesuffix(".py") for file in extra}
        if unknown := unknown_modules({*gaps.modules} - stored, model.requires):
            why = task.setup.obstacle or (
                "send it with the task, save it with the model (`code_paths` in MLflow), or name"
                " its package with `grampus model add --env`"
            )
            return (
                f"the model imports {', '.join(unknown)}, which isn't among the files and packages"
                f" of {task.setup.title}: {why}"
            )
    return gaps.packages and f"{gaps.packages}. {_NAME_PACKAGES}"


def _names_columns(signature: Signature | None) -> bool:
    return signature is not None and all(len(each.shape) == 1 for each in signature.inputs)


def _check_replaceable(model: PreparedModel, names: tuple[str, ...]) -> None:
    """Raises InvalidInput if the model has no such weights."""
    source = next((file.source for file in model.files if file.path == model.entry), None)
    if model.format != ModelFormat.ONNX or not isinstance(source, Path):
        text = "only ONNX models have weights that can be replaced; others learn by `partial_fit`"
        raise InvalidInput([Problem(text, field="replaceable", found=", ".join(names))])
    weights = read_onnx(source).initializers.items()
    known = [name for name, each in weights if each.start is not None]
    if unknown := [name for name in names if name not in known]:
        text = f"the file has no such weights{did_you_mean(unknown[0], known)}"
        allowed = ", ".join(known[:MAX_NAMES_SHOWN])
        raise InvalidInput(
            [Problem(text, display(source), None, "replaceable", ", ".join(unknown), allowed)]
        )


def _made_with(task: TaskCode | None) -> tuple[str, ...]:
    """Returns requirements that name the Python, if a task needed another one than its worker's."""
    if task is not None:
        return task.setup.requires
    version = os.environ.get(PYTHON_VARIABLE)
    return (f"{PYTHON}=={version}",) if version else ()


def _checked(requires: Iterable[str]) -> tuple[str, ...]:
    """Returns the requirements in canonical form. Raises InvalidInput."""
    lines = tuple(requires)
    if problems := [Problem(p, field="requires") for p in map(check_requirement, lines) if p]:
        raise InvalidInput(problems)
    return canonical_lines(index_first(canonical_lines(lines)))


def _with_columns(model: PreparedModel, names: tuple[str, ...]) -> Signature:
    """Returns the signature with names for the columns of its only matrix. Raises InvalidInput."""
    if len(set(names)) < len(names):
        text = "a name occurs twice, but column names must be unique"
        raise InvalidInput([Problem(text, field="columns", found=", ".join(names))])
    signature = model.signature
    if signature is None and model.format in (ModelFormat.SKLEARN, ModelFormat.MLFLOW):
        signature = Signature((Tensor(_ROWS, "FP64", (-1, len(names))),))
    inputs = () if signature is None else signature.inputs
    if len(inputs) != 1 or len(inputs[0].shape) != 2:
        text = "only a model whose input is one matrix can have names for its columns"
        raise InvalidInput([Problem(text, field="columns", found=", ".join(names))])
    (matrix,) = inputs
    if matrix.shape[1] not in (-1, len(names)):
        text = f"the matrix `{matrix.name}` has another number of columns"
        allowed = f"{matrix.shape[1]} names"
        raise InvalidInput([Problem(text, None, None, "columns", ", ".join(names), allowed)])
    assert signature is not None
    return replace(signature, inputs=(replace(matrix, columns=names),))


def _read_source(
    source: str | Path | Callable[..., Any],
    folder: Path,
    library: LibraryOptions,
    modules: Path | TaskCode,
) -> PreparedModel:
    """Returns the model at `source` without what the caller adds."""
    if callable(source):
        return from_callable(_name_of(source), folder)
    path = folder / source
    if path.name == MLMODEL and path.is_file():
        path = path.parent
    if path.is_dir():
        return _read_folder(path.resolve(), modules, library)
    if path.suffix == ".gguf" and path.exists():
        return _as_files((source_file(path, path.parent),))
    if is_onnx(path) and path.exists():
        return from_onnx(path.parent, path.name)
    if is_pickle(path) and path.exists():
        return from_pickle(path.parent, path.name, modules)
    if not path.exists():
        if match := _CALL.match(str(source)):
            module, _, name = match.groups()
            return from_callable(f"{module.replace('/', '.')}:{name}", folder)
        if _ADDRESS.match(str(source)):
            text = (
                "is an address: download the model, and add the folder or file (from MLflow:"
                " mlflow artifacts download --artifact-uri URI --dst-path FOLDER)"
            )
            if page := _HUB_PAGE.match(str(source)):
                text = f"is a web page: to add that model, write hf://{page[1]}"
            raise InvalidInput([Problem(text, str(source))])
        problem = Problem("there is no such file or folder", display(path), allowed=_FORMATS)
        raise InvalidInput([problem])
    if path.suffix == ".py":
        names = _DEFINED.findall(path.read_text(errors="replace")) or ["predict"]
        text = "is a module: name the function or class in it that predicts"
        allowed = ", ".join(f"{source}:{name}" for name in names[:MAX_NAMES_SHOWN])
        raise InvalidInput([Problem(text, display(path), allowed=allowed)])
    if has_pickled_model(path):
        return from_pickle(path.parent, path.name, modules)
    text = "is not a model that can be served as it is: write a callable that loads it"
    if (path.parent / "config.json").is_file():
        text = "is only a part of a model: add its folder, with the configuration beside it"
    raise InvalidInput([Problem(text, display(path), allowed=_FORMATS)])


def _read_folder(path: Path, modules: Path | TaskCode, library: LibraryOptions) -> PreparedModel:
    """Returns the model in a folder: a library's model, a single model file, or plain files."""
    if (path / MLMODEL).is_file():
        return from_mlflow(path, modules)
    files = list_model_files(path)
    models = [each.path for each in files if is_onnx(Path(each.path)) or is_pickle(Path(each.path))]
    if is_huggingface([each.path for each in files]):
        # An export beside the library's files is added as in releases that knew only ONNX. They
        # refused the links in the library's cache.
        is_export = len(models) == 1 and is_onnx(Path(models[0]))
        if is_export and library == LibraryOptions() and not (path / models[0]).is_symlink():
            note = f"added {models[0]}. To serve the Hugging Face model instead, pass --task"
            return replace(from_onnx(path, models[0], files), notes=(note,))
        return from_huggingface(path, files, **library._asdict())
    if len(models) > 1:
        text = f"it has several models ({', '.join(models[:5])}). To serve one as it is, add that"
        return _as_files(files, f"{text} file instead")
    if not models:
        is_adapter = (path / ADAPTER_CONFIG).is_file()
        return _as_files(files, suggest_base(path)) if is_adapter else _as_files(files)
    if is_onnx(Path(models[0])):
        return from_onnx(path, models[0], files)
    return from_pickle(path, models[0], modules, files)


def _as_files(files: tuple[SourceFile, ...], *notes: str) -> PreparedModel:
    """Returns a model that only a program of the user can serve. Its main file is the only one, or
    the only model for llama.cpp, which is opened by its first shard."""
    paths = [each.path for each in files]
    for_llama = [each for each in paths if each.endswith(".gguf") and not _LATER_SHARD.search(each)]
    main = for_llama or paths
    entry = main[0] if len(main) == 1 else ""
    return PreparedModel(ModelFormat.FILES, files, entry, notes=(*notes, NEEDS_PROGRAM))


def _name_of(source: Callable[..., Any]) -> str:
    """Returns `module:name` of a function or class. Raises UsageError if there is none."""
    module, name = getattr(source, "__module__", None), getattr(source, "__qualname__", None)
    if not module or not name or "<" in name:
        raise UsageError(f"{source!r} cannot be imported by others: define it in a module")
    if module == "__main__":
        raise UsageError(
            f"`{name}` is defined in the script that runs, which no other process can import:"
            " define it in a module"
        )
    return f"{module}:{name}"


def _check_example(example: Signature, wanted: Signature | None) -> None:
    """Raises InvalidInput if the example lacks an input of the model."""
    if wanted is None:
        return
    given, names = [{t.name for t in s.inputs} for s in (example, wanted)]
    if given != names:
        text = "the inputs of the example are not those of the model"
        raise InvalidInput([Problem(text, None, None, "example", _listed(given), _listed(names))])


def _listed(names: set[str]) -> str:
    return ", ".join(sorted(names))
