"""Says how to upgrade a project that lacks `format: 3`."""

from __future__ import annotations

from pathlib import Path

from grampus.errors import InvalidInput, Problem
from grampus.system.project_root import PROJECT_FILE, listed_in
from grampus.system.text_files import display_path

_NEW_RULES = (
    "Each date must then name its own partitions in `reads`, or read `NAME@latest`, and a run by"
    " hand needs --tick to reload a date. `grampus deploy --dry-run` lists what to change"
)
#: The steps for a project without `format`, which sent only the files that its workflows named.
UPGRADE = (
    f"add the lines `format: 3` and `workflows: [FOLDER, ...]` to {PROJECT_FILE}. Grampus imports"
    " every Python file in those folders. Workers get all files that git doesn't ignore, so list"
    " private and large ones under `exclude`, where `*` no longer matches `/`. Paths in tasks,"
    f" `include` and `requires` must start at the project's root. {_NEW_RULES}"
)


def describe_other_format(written: str) -> str:
    """Returns the problem with this value of `format`, which is empty if there is none."""
    match written:
        case "":
            return f"is missing: {UPGRADE}"
        case "1":
            return f"1 is no longer supported: remove it, and {UPGRADE}"
        case "2":
            return f"2 is no longer supported: write `format: 3`. {_NEW_RULES}"
    return f"{written} is not a known format: write `format: 3`"


def check_format(root: Path) -> None:
    """Raises InvalidInput for a project in another format. Its other fields aren't checked."""
    if (written := ", ".join(listed_in(root, "format"))) != "3":
        file = display_path(str(root / PROJECT_FILE))
        raise InvalidInput([Problem(describe_other_format(written), file, field="format")])
