"""Describes what an attempt could use besides its key, and decides what its record must hold."""

from __future__ import annotations

import os
import shutil
import sys

from msgspec import Struct

from grampus.domain.cache.keys import digest
from grampus.domain.graph import templated_fields
from grampus.domain.named_variables import NAMED_VARIABLES
from grampus.domain.templates.template import texts_in
from grampus.domain.workflow import Python
from grampus.protocol import Invocation
from grampus.system.clocks import mentioned_clock
from grampus.system.kept_release import kept
from grampus.tasks.launch import PythonEnvironment, identity_variables, plan
from grampus.worker.cache.clock_use import find_clock
from grampus.worker.cache.file_contents import Content, FileContents, NotCacheable
from grampus.worker.cache.records import (
    ENVIRONMENT,
    PROJECT,
    Files,
    Observed,
    Record,
    without_roots,
)
from grampus.worker.cache.source_code import mentioned_variables, words_in

_READERS = "the use of its result by other tasks"
_LATER_USES = "the later use of an argument that it changes"
_ADVICE = 'To allow that, set an age limit such as cache="6h"'


class Surroundings(Struct, frozen=True):
    """It is written to disk, so it holds only digests of values."""

    #: See `Files`.
    roots: dict[str, str]
    environment: dict[str, str]
    facts: dict[str, str]
    #: The module of a Python task, or "".
    module: str
    #: What the task's command and arguments mention.
    definition: Content
    expires: bool


def surroundings_of(
    invocation: Invocation,
    variables: dict[str, str],
    python: PythonEnvironment | None,
    project: str,
    worker_folder: str,
) -> Surroundings:
    """`variables` are those that the worker gives the task, and `project` has its files."""
    assert invocation.cache is not None
    task, salt = plan(invocation.spec).task, invocation.cache.salt
    roots = {PROJECT: os.path.realpath(project)}
    interpreter = [sys.executable, kept(__file__)]
    if python is not None:
        roots[ENVIRONMENT] = os.path.dirname(os.path.dirname(python.python))
        interpreter += [python.python, python.packages]
    roots["{worker}"] = worker_folder
    if task.python is not None:
        search_path = (variables | task.env).get("PATH")
        interpreter.append(shutil.which(task.python, path=search_path) or "")
    environment = {"its Python interpreter": without_roots(" ".join(interpreter), roots)}
    for name, text in sorted(variables.items()):
        if not name.startswith("GRAMPUS_"):
            environment[f"the variable {name}"] = text
    # The files that it really reads say which variables it uses.
    parts = [part for part in templated_fields(task) if part.field != f"env.{NAMED_VARIABLES}"]
    text = "\n".join(texts_in([part.value for part in parts]))
    call = task.action.call if isinstance(task.action, Python) else ""
    return Surroundings(
        roots,
        {name: digest(value, salt) for name, value in environment.items()},
        {name: digest(value, salt) for name, value in _facts(invocation).items()},
        call.partition(":")[0],
        Content(
            "", mentioned_variables(text), mentioned_clock(text), words=words_in(f"{call} {text}")
        ),
        invocation.cache.expires,
    )


def _facts(invocation: Invocation) -> dict[str, object]:
    """Returns what a task can find out about its attempt. Only those that it uses count."""
    fields = ("run", "version", "task", "attempt", "fencing_token", "params", "gpus")
    return {
        **{f"context().{name}": getattr(invocation, name) for name in fields},
        "context().tick": (invocation.tick, invocation.tz),
        "context().tick_start": (invocation.tick_start or invocation.tick, invocation.tz),
        "context().tick_end": (max(invocation.tick_start or 0, invocation.tick), invocation.tz),
        "context().__dict__": invocation.fencing_token,
        **identity_variables(invocation),
        "GRAMPUS_SPEC": invocation.fencing_token,
        "GRAMPUS_GPUS": invocation.gpus,
        _LATER_USES: invocation.later_uses,
        _READERS: (invocation.result_is_read, invocation.files_are_read),
    }


def make_record(
    contents: FileContents, around: Surroundings, observed: Observed, has_warnings: bool
) -> Record:
    """Returns the record of an attempt that has succeeded. Raises NotCacheable and OSError."""
    if observed.doubt:
        raise NotCacheable(observed.doubt)
    if "failed" in observed.hints:
        raise NotCacheable("an element of the batch failed")
    if observed.uses_network and not around.expires:
        raise NotCacheable(f"it used the network. {_ADVICE}")
    record = Record(
        around.environment,
        functions=tuple(observed.hints.get("function", ())),
        imports=tuple(observed.hints.get("import", ())),
    )
    files = Files(contents, around.roots, record)
    files.add_project(observed, around.module)
    files.add_outside(observed)
    code = {"its definition": around.definition}
    code |= {files.shown(name): content for name, content in files.read.items()}
    clock = _find_clock(code, observed.hints.get("unpickled", []), around.module)
    if clock and not around.expires:
        raise NotCacheable(f"it may depend on the time, as {clock}. {_ADVICE}")
    record.unseen = "the network" if observed.uses_network else "the clock" if clock else ""
    used = {f"context().{name}" for name in observed.hints.get("context", ())}
    used.update(*(content.variables for content in code.values()))
    # A command sends no hints, but its warning may be about a change.
    if "changed" in observed.hints or (has_warnings and not around.module):
        used.add(_LATER_USES)
    if has_warnings:
        used.add(_READERS)  # Some warnings are failures once another task needs the result.
    # Code may complete a name such as GRAMPUS_TICK_ at run time.
    prefixes = tuple(name for name in used if name.endswith("_"))
    for name, value in around.facts.items():
        if name in used or name.startswith(prefixes):
            record.facts[name] = value
    return record


def _find_clock(code: dict[str, Content], unpickled: list[str], home: str) -> str:
    for name, content in code.items():
        if content.clock:
            return f"{name} mentions {content.clock}"
        if name.endswith(("/bin/date", "/bin/stat")):
            return f"it ran {name}"
    outlines = {name: each.outline for name, each in code.items() if each.outline}
    return find_clock(outlines, set(unpickled).union(*(each.words for each in code.values())), home)
