"""Reads the values of params from the file that `--params-file` names."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import typer

from grampus.errors import InvalidInput, Problem, UsageError

if TYPE_CHECKING:
    from grampus.domain.workflow import Param

#: Well above the limit for the params themselves, which leaves room for comments and indentation.
_SIZE_LIMIT = 1024 * 1024
_MAX_PROBLEMS = 10

ParamsFiles = Annotated[
    list[str] | None,
    typer.Option(
        "--params-file",
        metavar="FILE",
        help="Read params from a YAML, JSON or TOML file, or from stdin with -. Later files and -p"
        " take precedence.",
    ),
]


class FileValue(NamedTuple):
    """The value of one param in a file."""

    #: From YAML or JSON, it has a `Word` for each unquoted value.
    value: Any
    file: str
    line: int | None = None
    #: The text of a float in TOML: for a string param, `1.10` must not become "1.1".
    written: str | None = None

    def for_param(self, param: Param) -> Any:
        """Raises ValueError, and InvalidInput for words that may mean something else."""
        from grampus.cli.run.file_words import resolve_words
        from grampus.domain.schedules.schedule_params import convert_value

        is_text = param.type in ("str", "decimal") and not param.any_of
        if is_text and self.written is not None:
            return convert_value(param, self.written)
        doubts: list[Problem] = []

        def refuse(text: str, line: int) -> None:
            doubts.append(Problem(text, self.file, line, param.name))

        value = convert_value(param, resolve_words(param, self.value, refuse))
        if doubts:
            raise InvalidInput(doubts[:_MAX_PROBLEMS])
        return value


def read_params_files(files: list[str]) -> dict[str, FileValue]:
    """Raises UsageError and InvalidInput."""
    values: dict[str, FileValue] = {}
    for file in files:
        read = _read_toml if file.lower().endswith(".toml") else _read_yaml
        values |= read(_text_of(file), file)
    return values


def _text_of(file: str) -> str:
    from grampus.system.text_files import decode_text

    try:
        if file == "-":
            data = sys.stdin.buffer.read(_SIZE_LIMIT + 1)
        else:
            with open(file, "rb") as stream:
                data = stream.read(_SIZE_LIMIT + 1)
    except OSError as error:
        raise UsageError(f"--params-file {file} cannot be read: {error.strerror}") from None
    if len(data) > _SIZE_LIMIT:
        raise UsageError(f"{file} is too large for params: pass a path, and read it in a task")
    return decode_text(data, file)


def _read_yaml(text: str, file: str) -> dict[str, FileValue]:
    from grampus.cli.run.file_words import WordDocument
    from grampus.sdk.loading.yaml.nodes import read_documents

    documents, problems = read_documents(text, file, WordDocument)
    if problems := [*problems, *(each for document in documents for each in document.problems)]:
        raise InvalidInput(problems)
    if len(documents) != 1 or not isinstance(documents[0].value, dict):
        message = 'has to map params to their values, such as `year: 2026` or {"year": 2026}'
        raise InvalidInput([Problem(message, file)])
    (document,) = documents
    values = {}
    for name, value in document.value.items():
        _, line = document.places.get(name, (file, None))
        values[name] = FileValue(value, file, line)
    return values


def _read_toml(text: str, file: str) -> dict[str, FileValue]:
    import tomllib

    from grampus.tasks.signatures.arguments import as_json

    try:
        values, written = tomllib.loads(text), tomllib.loads(text, parse_float=str)
    except (ValueError, RecursionError) as error:
        raise InvalidInput([Problem(f"is not valid TOML: {error}", file)]) from None
    return {
        name: FileValue(as_json(value), file, None, written[name] if type(value) is float else None)
        for name, value in values.items()
    }
