"""Converts the values of the inputs that are files to `bytes`.

A string is the file's content in base64, possibly as a `data:` URL. It is never a path or an
address: a caller must not make the model read anything else.
"""

from __future__ import annotations

import base64
import re
from pathlib import Path

import msgspec

from grampus.domain.model import FILE_INPUTS_PATH
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.tensors import Array
from grampus.tasks.wrong_input import WrongInput

_DATA_URL = re.compile(r"data:[^,]{0,200};base64,")


def read_file_inputs(files: Path) -> frozenset[str]:
    """Returns the inputs that were declared as files when the version was added."""
    path = files / FILE_INPUTS_PATH
    return (
        msgspec.json.decode(path.read_bytes(), type=frozenset[str])
        if path.exists()
        else frozenset()
    )


def as_files(name: str, values: Array) -> Array:
    """Returns the contents of the files. Raises WrongInput."""
    return object_array(as_bytes(name, each) for each in values.flat).reshape(values.shape)


def from_base64(text: str) -> bytes:
    """Decodes base64, which may be in a `data:` URL. Raises ValueError."""
    prefix = _DATA_URL.match(text)
    return base64.b64decode("".join(text[prefix.end() if prefix else 0 :].split()), validate=True)


def as_bytes(name: str, value: object) -> bytes:
    if isinstance(value, bytes):
        return value
    if not isinstance(value, str):
        raise WrongInput(f"the input {name!r} takes a file in each row, not {type(value).__name__}")
    try:
        return from_base64(value)
    except ValueError:
        raise WrongInput(
            f"the input {name!r} takes the content of a file, and this string isn't base64. Paths"
            " and URLs aren't opened: upload the file instead"
        ) from None
