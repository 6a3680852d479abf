"""Checks drafts and writes them to a folder."""

from __future__ import annotations

import dataclasses
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path

from msgspec import Struct

from grampus.domain.scalars.suggestions import list_names
from grampus.errors import InvalidInput, Problem, UsageError
from grampus.importers.draft import Draft
from grampus.importers.yaml_text import format_draft
from grampus.sdk.loading.load import load
from grampus.system.text_files import decode_text

#: Maximum size of an input, in bytes. Manifests of large dbt projects have 100 MB.
MAX_INPUT = 512 * 1024**2


class Imported(Struct, frozen=True):
    """A file that was written."""

    name: str
    file: str
    tasks: int
    #: Why the file cannot be published; empty if it can.
    refused: list[str]
    notes: list[str]
    warnings: list[str]


def read_text(path: Path) -> str:
    """Returns the text of an input. Raises InvalidInput."""
    try:
        with path.open("rb") as file:
            size = path.stat().st_size  # It is 0 for a pipe.
            data = file.read(MAX_INPUT + 1) if size <= MAX_INPUT else b""
    except OSError as error:
        raise InvalidInput([Problem(f"cannot be read: {error.strerror}", str(path))]) from None
    if max(size, len(data)) > MAX_INPUT:
        raise InvalidInput([Problem(f"is larger than {MAX_INPUT // 1024**2} MiB", str(path))])
    return decode_text(data, str(path))


def read_resource(folder: Path, name: str) -> str | None:
    """Returns the text of a file that the user has supplied, or None. Raises InvalidInput."""
    return read_text(folder / name) if os.path.isfile(folder / name) else None


def write_drafts(drafts: Sequence[Draft], folder: Path, force: bool) -> list[Imported]:
    """Writes `NAME.yaml` for each draft, or `NAME.yaml.refused`. Raises UsageError."""
    scripts = {folder / name: text for draft in drafts for name, text in draft.scripts.items()}
    try:
        if not force:
            _check_conflicts(drafts, scripts, folder)
        folder.mkdir(parents=True, exist_ok=True)
        for path, text in scripts.items():
            path.write_text(text, encoding="utf-8")
        for draft in drafts:
            _validate(draft, folder)
        _refuse_dependents(drafts)
        return [_write(draft, folder) for draft in drafts]
    except OSError as error:
        raise UsageError(f"cannot write {error.filename or folder}: {error.strerror}") from None


def _paths(draft: Draft, folder: Path) -> tuple[Path, Path]:
    return folder / f"{draft.name}.yaml", folder / f"{draft.name}.yaml.refused"


def _check_conflicts(drafts: Sequence[Draft], scripts: dict[Path, str], folder: Path) -> None:
    found = [path for draft in drafts for path in _paths(draft, folder) if path.exists()]
    found += [p for p, text in scripts.items() if p.exists() and p.read_bytes() != text.encode()]
    if found:
        names = list_names([str(path) for path in found])
        raise UsageError(
            f"nothing was written, because it would replace {names}: add --force, or choose"
            " another folder with --to"
        )


def _validate(draft: Draft, folder: Path) -> None:
    """Adds the files that are missing, and what `workflow validate` would say, to the draft."""
    draft.refusals += [
        f"{path} is missing beside the workflow file: {advice}, then import again with --force"
        for path, advice in draft.needs.items()
        if not (folder / path).exists()
    ]
    if draft.refusals:
        return
    with tempfile.NamedTemporaryFile(dir=folder, prefix=".import-", suffix=".yaml") as file:
        file.write(format_draft(draft).encode())
        file.flush()
        try:
            for loaded in load(Path(file.name)):
                for problem in loaded.notes:
                    draft.note(f"{draft.name}: {_without_file(problem)}")
        except InvalidInput as error:
            draft.refusals += map(_without_file, error.problems)


def _without_file(problem: Problem) -> str:
    return str(dataclasses.replace(problem, file=None, line=None))


def _refuse_dependents(drafts: Sequence[Draft]) -> None:
    refused = [draft for draft in drafts if draft.refusals]
    for cause in refused:  # The list grows during the loop.
        for draft in drafts:
            if cause.name in draft.uses and draft is not cause:
                refused += [] if draft.refusals else [draft]
                draft.refusals.append(f"it needs the workflow {cause.name}, which was refused")


def _write(draft: Draft, folder: Path) -> Imported:
    valid, refused = _paths(draft, folder)
    path, outdated = (refused, valid) if draft.refusals else (valid, refused)
    path.write_text(format_draft(draft), encoding="utf-8")
    outdated.unlink(missing_ok=True)
    tasks = len(draft.fields.get("tasks", ()))
    return Imported(draft.name, str(path), tasks, draft.refusals, draft.notes, draft.warnings)
