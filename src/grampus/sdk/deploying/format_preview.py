"""Reads an older project as if it had a newer format, and says what switching would change."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.errors import Problem
from grampus.sdk.deploying.data_rules_preview import list_changes
from grampus.sdk.deploying.reading import load_project
from grampus.sdk.loading.load import load_file
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.loading.missing_code import files_of
from grampus.sdk.loading.project.tree import Project
from grampus.system.project_root import PROJECT_FILE, as_format


def preview_format_2(old: Project) -> tuple[list[Loaded], list[Problem]]:
    """Returns the workflows as format 2 would load them, and notes. Raises InvalidInput."""
    before, notes = load_project(old), []
    new = _switched(old, 2)
    if "workflows" not in old.file.places:
        notes.append(f"{PROJECT_FILE} would need `workflows: [{', '.join(new.file.workflows)}]`")
    with as_format(old.root, 2):
        after = load_project(new)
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


def preview_format_3(old: Project) -> tuple[list[Loaded], list[Problem], dict[str, list[str]]]:
    """Like `preview_format_2`. It also returns what the data rules would change, by workflow."""
    with as_format(old.root, 3):
        after = load_project(new := _switched(old, 3))
    if old.whole:
        # The files may have their cures already, such as `dated`, which format 2 refuses.
        before = [each for path in old.sources for each in load_file(path, old)[0]]
        notes = [*new.notes, *new.skipped]
    else:
        before, notes = preview_format_2(old)
    return after, notes, list_changes([x.workflow for x in before], [x.workflow for x in after])


def _switched(old: Project, number: int) -> Project:
    file = replace(old.file, format=number)
    if "workflows" not in file.places:
        # Format 2 imports every file that is listed, so the default "." could run any script.
        file = replace(file, workflows=tuple(map(old.name_of, old.sources)))
    return Project(old.root, file)
