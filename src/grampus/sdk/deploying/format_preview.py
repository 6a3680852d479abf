"""Reads an older project as if it had `format: 2`, and says what switching would change."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.errors import Problem
from grampus.sdk.deploying.reading import load_project
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.loading.missing_code import files_of
from grampus.sdk.loading.project.tree import Project
from grampus.system.project_root import PROJECT_FILE, as_format


def preview_format_2(old: Project) -> tuple[list[Loaded], list[Problem]]:
    """Returns the workflows as format 2 would load them, and notes. Raises InvalidInput."""
    before, notes = load_project(old), []
    file = replace(old.file, format=2)
    if "workflows" not in file.places:
        # Format 2 imports every file that is listed, so the default "." could run any script.
        file = replace(file, workflows=tuple(map(old.name_of, old.sources)))
        notes.append(f"{PROJECT_FILE} would need `workflows: [{', '.join(file.workflows)}]`")
    with as_format(old.root, 2):
        after = load_project(new := Project(old.root, file))
    was_sent = {old.name_of(path) for path in old.packed}
    is_sent = {name for bundle in {each.bundle for each in after} for name in files_of(bundle)}
    for each in before:
        for name in files_of(each.bundle):
            moved = old.name_of(each.source.parent / name)
            if moved != name and moved in was_sent & is_sent and not name.endswith(".py"):
                notes.append(f"tasks of {each.workflow.name} would find {name} at {moved}")
    notes += (f"{name} would no longer be sent" for name in sorted(was_sent - is_sent))
    notes += (
        f"{name} would be sent, so authors could read it" for name in sorted(is_sent - was_sent)
    )
    added = {each.workflow.name for each in after} - {each.workflow.name for each in before}
    notes += (f"{name} would be deployed too" for name in sorted(added))
    return after, [*new.notes, *new.skipped, *map(Problem, notes)]
