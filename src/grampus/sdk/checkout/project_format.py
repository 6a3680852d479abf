"""Refuses a project whose `format` names the rules of an earlier release."""

from __future__ import annotations

from pathlib import Path

from grampus.errors import InvalidInput, Problem
from grampus.system.project_root import PROJECT_FILE, listed_in
from grampus.system.text_files import display_path

_NEW_RULES = (
    "Each date must then name its own partitions in `reads`, or read `NAME@latest`, and a run by"
    " hand needs --tick to reload a date. `grampus deploy --dry-run` lists what to change"
)
#: The steps for a project without `workflows`. In format 1, it sent only the files that they named.
UPGRADE = (
    f"add the line `workflows: [FOLDER, ...]` to {PROJECT_FILE}. Grampus imports every Python file"
    " in those folders. Workers get all files that git doesn't ignore, so list private and large"
    " ones under `exclude`, where `*` doesn't match `/`. Paths in tasks, `include` and `requires`"
    " must start at the project's root"
)


def describe_format(written: str) -> str:
    """Returns the problem with this value of `format`, or "" if it is missing or has no effect."""
    match written:
        case "" | "3":
            return ""
        case "1":
            return f"1 is no longer supported: remove it, and {UPGRADE}. {_NEW_RULES}"
        case "2":
            return f"2 is no longer supported: remove it. {_NEW_RULES}"
    return f"{written} is not a known format: remove it"


def check_format(root: Path) -> None:
    """Raises InvalidInput for a project in another format. Its other fields aren't checked."""
    if text := describe_format(", ".join(listed_in(root, "format"))):
        raise InvalidInput([Problem(text, display_path(str(root / PROJECT_FILE)), field="format")])
