"""Finds the files that later tasks name. If the bundle has one, they get it as it was published."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import islice

from grampus.domain.datasets.options import bundle_path
from grampus.domain.templates.template import texts_in
from grampus.domain.workflow import Python, Shell, Task, Workflow

_FILE = re.compile(r"[\w.][\w./= -]{0,200}\.[A-Za-z]\w{0,9}")
_WORD_END = re.compile(r"""[\s"'<;|&()]+""")
#: What a command only replaces.
_REDIRECTED = re.compile(r"(?<!>)>\s*[^\s>;|&]+")
_MAX_FILES = 16


def find_later_files(workflow: Workflow) -> dict[str, dict[str, str]]:
    """Returns for each task the paths in the bundle that the next tasks name, each with a task.
    Tasks are declared in program order."""
    found: dict[str, dict[str, str]] = {}
    later: dict[str, str] = {}
    for task in reversed(workflow.tasks):
        if task.airflow:
            continue
        if later and not task.cleanup:
            found[task.name] = later
        if named := dict.fromkeys(islice(_files_of(task), _MAX_FILES), task.name):
            further = {path: name for path, name in later.items() if path not in named}
            later = dict(islice((named | further).items(), _MAX_FILES))
    return found


def _files_of(task: Task) -> Iterator[str]:
    texts: list[str] = []
    if isinstance(task.action, Python):
        texts += texts_in(task.action.args)
    elif isinstance(task.action, Shell):
        texts += _WORD_END.split(_REDIRECTED.sub("", task.action.command))
    return (bundle_path(task, text) for text in texts if _FILE.fullmatch(text))
