"""Reads requests that send files as they are: as the whole body, or as the fields of a form."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from email.message import Message
from email.parser import HeaderParser
from email.utils import collapse_rfc2231_value
from typing import Any, NamedTuple

import msgspec

from grampus.serving.invocations import read_cells
from grampus.serving.refusal import Refusal
from grampus.tasks.models.file_inputs import as_bytes
from grampus.tasks.models.model import Model
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.tensors import Array, describe
from grampus.tasks.wrong_input import WrongInput

_FORM = b"multipart/form-data"
_MEDIA = (b"image/", b"audio/", b"video/", b"application/pdf")
#: Types that clients send by default, whether the body is JSON or a file.
_UNSPECIFIC = (b"", b"application/octet-stream", b"application/x-www-form-urlencoded")
MAX_FIELDS, MAX_FIELD_HEAD_BYTES = 1_000, 8_192


class _Field(NamedTuple):
    name: str
    content: bytes
    is_file: bool


class Upload(NamedTuple):
    inputs: dict[str, Array]
    params: dict[str, Any]


def read_upload(body: bytes, content_type: bytes, model: Model) -> Upload | None:
    """Returns None if the request is no upload. Raises Refusal."""
    kind = content_type.partition(b";")[0].strip().lower()
    if kind == _FORM:
        return _read_form(list(_split_form(body, content_type)), model)
    if not kind.startswith(_MEDIA):
        is_json = body[:64].removeprefix(b"\xef\xbb\xbf").lstrip()[:1] in (b"{", b"")
        if is_json or kind not in _UNSPECIFIC or not model.upload_inputs:
            return None
    if not body:
        raise Refusal(400, "the body is empty: with curl, send the file with --data-binary @FILE")
    return Upload({_only_input(model): object_array([body])}, {})


def _only_input(model: Model) -> str:
    names = model.upload_inputs
    if not names:
        raise Refusal(
            415,
            f"the model takes no files: {describe(model.signature)}. If a callable does, add it"
            " with --example FILE or --type NAME=file",
        )
    if len(names) > 1:
        raise Refusal(400, f"send a form with a field for each of the inputs {', '.join(names)}")
    return names[0]


def _read_form(fields: Sequence[_Field], model: Model) -> Upload:
    """Each field is a row of the input with its name, or else a param. A single value counts for
    all rows."""
    tensors = model.signature.inputs if model.signature is not None else ()
    datatypes = {each.name: each.datatype for each in tensors}
    file_names = {each.name for each in fields if each.is_file}
    files: dict[str, list[bytes]] = {}
    texts: dict[str, list[str]] = {}
    params: dict[str, Any] = {}
    for name, content, is_file in fields:
        if not is_file and name in model.param_names and name not in datatypes:
            if name in params:
                raise Refusal(400, f"the param {name!r} is given more than once: send a JSON list")
            params[name] = _as_param(_as_text(name, content))
            continue
        if not is_file and name not in model.file_inputs:
            texts.setdefault(name, []).append(_as_text(name, content))
            continue
        if name not in model.upload_inputs:
            if len(file_names) > 1 or name in datatypes:
                raise Refusal(400, f"{name[:80]!r} isn't a file input: {describe(model.signature)}")
            name = _only_input(model)  # Clients call their only field `file`, `data` or `upload`.
        files.setdefault(name, []).append(content if is_file else _as_file(name, content))
    rows = max([0, *map(len, files.values()), *map(len, texts.values())])
    if not rows:
        raise Refusal(400, "the form has no inputs")
    inputs = {name: object_array(values) for name, values in files.items()}
    for name, cells in texts.items():
        if tensors and name not in datatypes:
            text = f"there is no input {name[:80]!r}: {describe(model.signature)}"
            known = ", ".join(sorted(model.param_names))
            raise Refusal(400, f"{text}, and its params are {known}" if known else text)
        inputs[name] = read_cells(name, cells, datatypes.get(name, "BYTES"))
    inputs = {name: each.repeat(rows) if len(each) == 1 else each for name, each in inputs.items()}
    return Upload(inputs, params)


def _as_param(text: str) -> object:
    """A form has no types, so numbers, booleans and lists are written as in JSON."""
    try:
        return msgspec.json.decode(text)
    except (msgspec.DecodeError, RecursionError):
        return text


def _as_file(name: str, content: bytes) -> bytes:
    """Returns the file in a field without a file name. Text is base64 there, as it is in JSON."""
    try:
        return as_bytes(name, content.decode())
    except UnicodeDecodeError:
        return content
    except WrongInput as error:
        raise Refusal(400, f"{error} (with curl, write @ before its path)") from None


def _as_text(name: str, content: bytes) -> str:
    try:
        return content.decode()
    except UnicodeDecodeError:
        raise Refusal(400, f"the field {name[:80]!r} is neither a file nor UTF-8") from None


def _split_form(body: bytes, content_type: bytes) -> Iterator[_Field]:
    """Yields the fields. The parser of `email` would go through a file line by line."""
    declared = Message()
    declared["Content-Type"] = content_type.decode("latin-1")
    boundary = declared.get_boundary()
    if not boundary or not boundary.isascii():
        raise Refusal(400, "the form has no boundary: let your client set `Content-Type` itself")
    _, *parts = (b"\r\n" + body).split(b"\r\n--" + boundary.encode(), MAX_FIELDS + 1)
    if len(parts) > MAX_FIELDS and not parts[-1].startswith(b"--"):
        raise Refusal(413, f"a form may have {MAX_FIELDS} fields: split it over several requests")
    if not parts or not parts.pop().startswith(b"--"):
        raise Refusal(400, "the form is cut off")
    for part in parts:
        head, found, content = part.partition(b"\r\n\r\n")
        if not found or len(head) > MAX_FIELD_HEAD_BYTES:
            raise Refusal(400, "a field of the form has no valid headers")
        headers = HeaderParser().parsestr(head.lstrip().decode(errors="replace"))
        name = headers.get_param("name", "", "content-disposition")
        yield _Field(collapse_rfc2231_value(name), content, headers.get_filename() is not None)
