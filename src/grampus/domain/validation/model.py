"""Checks the manifest of a model, and the names of models and aliases."""

from __future__ import annotations

import re
from collections.abc import Iterator

from grampus.domain.model import (
    MAX_FILES,
    MAX_MODEL_BYTES,
    PART_BYTES,
    Manifest,
    ModelFile,
    ModelFormat,
    Signature,
    is_model_name,
)
from grampus.errors import Problem

#: Types of the Open Inference Protocol.
DATATYPES = (
    "BOOL", "UINT8", "UINT16", "UINT32", "UINT64", "INT8", "INT16", "INT32", "INT64", "FP16",
    "FP32", "FP64", "BF16", "BYTES",
)  # fmt: skip
#: Maximum size of a path and of a name in it, in bytes, and of other texts in characters.
MAX_PATH_BYTES, MAX_NAME_BYTES, MAX_TEXT = 1_024, 255, 1_000
#: Maximum number of inputs, of outputs and of lines in a list, and maximum number of dimensions of
#: a tensor.
MAX_ITEMS, MAX_DIMENSIONS = 1_000, 32
_HASH = re.compile(r"[0-9a-f]{64}\Z")
_CALLABLE = re.compile(r"[^\W\d][\w.]*:[^\W\d][\w.]*\Z")
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff\u2028\u2029]")


def check_model_name(name: str, field: str) -> list[Problem]:
    """Returns the problems of the name of a model."""
    if is_model_name(name):
        return []
    text = "has 1 to 63 letters, digits, `-` and `_`, and begins with a letter or a digit"
    return [Problem(f"the name of a model {text}", field=field, found=repr(name[:100]))]


def check_alias(name: str, field: str) -> list[Problem]:
    """Returns the problems of the name of an alias."""
    if is_model_name(name) and not name.isdecimal():
        return []
    text = "has 1 to 63 letters, digits, `-` and `_`, and is not a number: numbers name versions"
    return [Problem(f"an alias {text}", field=field, found=repr(name[:100]))]


def check_manifest(manifest: Manifest) -> list[Problem]:
    """Returns all problems of a manifest."""
    if len(manifest.own_files) > MAX_FILES:
        text = f"a model has at most {MAX_FILES} files: put them into an archive"
        return [Problem(text, field="manifest.files", found=str(len(manifest.own_files)))]
    return [
        *_check_files(manifest.files),
        *_check_named_files(manifest),
        *_check_signature(manifest.signature),
        *_check_lines("requires", manifest.requires),
        *_check_lines("replaceable", manifest.replaceable),
        *_check_lines("learned", manifest.learned),
    ]


def _check_files(files: tuple[ModelFile, ...]) -> Iterator[Problem]:
    known = {file.path for file in files}
    if len(known) < len(files):
        yield Problem("a path is there twice", field="manifest.files")
    for index, file in enumerate(files):
        field, shown = f"manifest.files[{index}]", repr(file.path[:100])
        if not _is_normal(file.path):
            text = "must be a path inside the model: relative, without `.`, `..` and empty names"
            yield Problem(text, field=f"{field}.path", found=shown)
        names = file.path.split("/")
        above = ("/".join(names[:count]) for count in range(1, len(names)))
        if any(folder in known for folder in above):
            yield Problem("is inside another file", field=f"{field}.path", found=shown)
        if file.size < 0:
            yield Problem("is negative", field=f"{field}.size", found=str(file.size))
        elif len(file.parts) != -(-file.size // PART_BYTES):
            text = f"a file has one part for each {PART_BYTES} bytes, and none if it is empty"
            yield Problem(text, field=f"{field}.parts", found=str(len(file.parts)))
        if not all(map(_HASH.match, file.parts)):
            text = "a part is the SHA-256 of its bytes, in 64 lower hexadecimal digits"
            yield Problem(text, field=f"{field}.parts")
    size = sum(file.size for file in files)
    if size > MAX_MODEL_BYTES:
        text = f"a model has at most {MAX_MODEL_BYTES} bytes"
        yield Problem(text, field="manifest.files", found=str(size))


def _is_normal(path: str) -> bool:
    """Returns True if a path can only refer to a file below the folder of its model."""
    if _CONTROL.search(path) or len(path.encode()) > MAX_PATH_BYTES:
        return False
    return not any(
        name in ("", ".", "..") or len(name.encode()) > MAX_NAME_BYTES for name in path.split("/")
    )


def _check_named_files(manifest: Manifest) -> Iterator[Problem]:
    """Checks the fields that name a file."""
    paths = {file.path for file in manifest.files}
    entry = manifest.entry
    if manifest.format == ModelFormat.CALLABLE:
        if not _CALLABLE.match(entry):
            text = "must be `module:name` for a callable"
            yield Problem(text, field="manifest.entry", found=repr(entry[:100]))
    elif entry not in paths and (entry or manifest.format != ModelFormat.FILES):
        yield Problem("is none of the files", field="manifest.entry", found=repr(entry[:100]))
    for name in ("example", "holdout"):
        path = getattr(manifest, name)
        if path and path not in paths:
            text = "is none of the files"
            yield Problem(text, field=f"manifest.{name}", found=repr(path[:100]))


def _check_signature(signature: Signature | None) -> Iterator[Problem]:
    if signature is None:
        return
    for side in ("inputs", "outputs"):
        tensors, field = getattr(signature, side), f"manifest.signature.{side}"
        if len({tensor.name for tensor in tensors}) < len(tensors):
            yield Problem("a name is there twice", field=field)
        if len(tensors) > MAX_ITEMS:
            yield Problem(f"are more than {MAX_ITEMS}", field=field, found=str(len(tensors)))
            continue
        for index, tensor in enumerate(tensors):
            place = f"{field}[{index}]"
            if not 0 < len(tensor.name) <= MAX_TEXT:
                yield Problem(f"has 1 to {MAX_TEXT} characters", field=f"{place}.name")
            if tensor.datatype not in DATATYPES:
                found, allowed = repr(tensor.datatype[:100]), ", ".join(DATATYPES)
                yield Problem(
                    "is not a datatype", field=f"{place}.datatype", found=found, allowed=allowed
                )
            if len(tensor.shape) > MAX_DIMENSIONS or any(size < -1 for size in tensor.shape):
                text = f"has at most {MAX_DIMENSIONS} sizes; -1 stands for any size"
                yield Problem(text, field=f"{place}.shape", found=repr(tensor.shape)[:100])


def _check_lines(name: str, lines: tuple[str, ...]) -> Iterator[Problem]:
    if len(lines) > MAX_ITEMS:
        text = f"are more than {MAX_ITEMS} lines"
        yield Problem(text, field=f"manifest.{name}", found=str(len(lines)))
    for index, line in enumerate(lines[:MAX_ITEMS]):
        if len(line) > MAX_TEXT or _CONTROL.search(line):
            text = f"must be one line of at most {MAX_TEXT} characters"
            yield Problem(text, field=f"manifest.{name}[{index}]", found=repr(line[:100]))
