"""Declares which inputs of a callable are files, and makes an example from a file such as a photo.

The functions raise InvalidInput.
"""

from __future__ import annotations

import ast
import mimetypes
from collections.abc import Collection, Sequence
from pathlib import Path

import msgspec
from msgspec.structs import replace

from grampus.domain.model import FILE_INPUTS_PATH, ModelFormat
from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.model_files import SourceFile, source_file
from grampus.sdk.models.prepared import PreparedModel

_MEDIA = ("image/", "audio/", "video/", "application/pdf")
#: Python's table of types lacks these in some versions.
_MORE_SUFFIXES = (".webp", ".flac", ".ogg", ".m4a", ".dcm")


def is_media_file(example: object) -> bool:
    if not isinstance(example, Path):
        return False
    kind = mimetypes.guess_type(example.name)[0] or ""
    return kind.startswith(_MEDIA) or example.suffix.lower() in _MORE_SUFFIXES


def read_media_file(
    path: Path, model: PreparedModel, names: Sequence[str]
) -> dict[str, list[bytes]]:
    """Returns the file as the only input of the model. `names` is what the user has called it."""
    if not names and model.signature is not None:
        names = [each.name for each in model.signature.inputs]
    if not names and model.format == ModelFormat.CALLABLE:
        names = _required_parameters(model)
    if len(names) != 1:
        text = (
            "is a single file, so the model must have a single input: name it with --columns NAME."
            " For several inputs, use a Parquet file with a binary column"
        )
        raise InvalidInput([Problem(text, field="example", found=path.name)])
    source_file(path.resolve(), path.resolve().parent)  # It says why a file can't be read.
    return {names[0]: [path.read_bytes()]}


def _required_parameters(model: PreparedModel) -> list[str]:
    """Reads a callable's required parameters from the module it names, without importing it."""
    module, _, name = model.entry.partition(":")
    stem = module.replace(".", "/")
    file = next((f for f in model.files if f.path in (f"{stem}.py", f"{stem}/__init__.py")), None)
    if file is None:
        return []
    content = file.source if isinstance(file.source, bytes) else file.source.read_bytes()
    found = _find(ast.parse(content).body, name)
    is_method = isinstance(found, ast.ClassDef)
    if isinstance(found, ast.ClassDef):
        found = _find(found.body, "predict") or _find(found.body, "__call__")
    if not isinstance(found, ast.FunctionDef | ast.AsyncFunctionDef):
        return []
    given = found.args.args[is_method : len(found.args.args) - len(found.args.defaults)]
    return [each.arg for each in given]


def _find(body: Sequence[ast.stmt], name: str) -> ast.stmt | None:
    return next((each for each in reversed(body) if getattr(each, "name", "") == name), None)


def with_file_inputs(model: PreparedModel, names: Collection[str]) -> PreparedModel:
    """Returns the model with these inputs declared as files. Other formats know their own."""
    if not names or model.format != ModelFormat.CALLABLE:
        return model
    content = msgspec.json.encode(sorted(names))
    return replace(model, files=(*model.files, SourceFile(FILE_INPUTS_PATH, content, len(content))))


def files_in_example(model: PreparedModel) -> set[str]:
    """Returns the inputs that the model's example has in base64."""
    example = next((each.source for each in model.files if each.path == model.example), None)
    if not isinstance(example, bytes):
        return set()
    return {
        each["name"]
        for each in msgspec.json.decode(example)["inputs"]
        if (each.get("parameters") or {}).get("content_type") == "base64"
    }
