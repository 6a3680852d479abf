"""Adapts an environment's copy of a project to a worker, which has its own uv and no `.git`."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from pathlib import Path

from grampus.domain.definition.project_lines import PYPROJECT

_TEXT = rb"""\s*=\s*(?:"[^"\n]*"|'[^'\n]*')"""
_REQUIRED_VERSION = re.compile(rb"\brequired-version" + _TEXT)
_FALLBACK_VERSION = re.compile(rb"\bfallback_version" + _TEXT)
_DESCRIBED = re.compile(
    rb"^describe-name: (?:[\w-]+-)?[vV]?(\d+\.[\w.]*?)(\d+)(?:-(\d+)-(g[0-9a-f]+))?$", re.M
)


def adapt_project(copy: Path) -> None:
    """Raises OSError."""
    # This setting keeps a team's lock files uniform, and workers never write those.
    for file in (*copy.rglob(PYPROJECT), *copy.rglob("uv.toml")):
        _edit(file, partial(_REQUIRED_VERSION.sub, b'required-version = ">=0"'))
    if (archival := copy / ".git_archival.txt").is_file():
        _edit(copy / PYPROJECT, partial(_with_pdm_version, archival.read_bytes()))


def _with_pdm_version(archival: bytes, project: bytes) -> bytes:
    """Gives pdm-backend the version that it would derive from git, as its fallback. Its variable
    for this would also apply to dependencies that are built from source."""
    found = _DESCRIBED.search(archival)
    has_own_rules = re.search(rb"tag_regex|tag_filter|version_format", project)
    if found is None or b"pdm.backend" not in project or has_own_rules:
        return project
    start, last, distance, node = found.groups()
    end = b"%d.dev%s+%s" % (int(last) + 1, distance, node) if distance else last
    line = b'fallback_version = "%s%s"' % (start, end)
    if _FALLBACK_VERSION.search(project):
        return _FALLBACK_VERSION.sub(line, project)
    return re.sub(rb"(?m)^\[tool\.pdm\.version\].*\n", rb"\g<0>" + line + b"\n", project)


def _edit(file: Path, change: Callable[[bytes], bytes]) -> None:
    if not file.is_file():
        return
    before = file.read_bytes()
    if (after := change(before)) != before:
        file.unlink()  # It may be read-only.
        file.write_bytes(after)
