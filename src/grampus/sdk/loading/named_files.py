"""Finds the files whose names are in the tasks of a workflow.

These are the modules of `python.call`, `sql.file`, `notebook.file`, the words of shell commands
that are paths, and the files that `include` matches. Paths in `env`, in arguments, in the cells of
notebooks and in defaults of params are only likely to be needed,
 see `SourceFiles.add_likely`.
"""

from __future__ import annotations

import ast
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from pathlib import Path
from typing import Any

from grampus.domain.definition.project_lines import (
    PROJECT_FILES,
    project_line,
)
from grampus.domain.definition.requirements import local_path
from grampus.domain.graph import references_of
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.templates.references import SECRET_ROOTS
from grampus.domain.templates.template import is_template, may_contain, texts_in
from grampus.domain.templates.values_in_code import ADVICE, find_receiver
from grampus.domain.workflow import Notebook, Param, Python, Shell, Sql, Task, Workflow
from grampus.errors import MAX_PROBLEMS, InvalidInput
from grampus.sdk.loading.bundle import fits_bundle, list_files
from grampus.sdk.loading.defined_names import names_defined_in
from grampus.sdk.loading.notebook_files import add_notebook_files
from grampus.sdk.loading.shell_checks import (
    literal_variable,
    script_fault,
    typographic_character,
    unclosed_heredoc,
)
from grampus.sdk.loading.shell_words import expanded_words, fill_params, plain_words
from grampus.sdk.loading.source_files import SourceFiles
from grampus.sdk.loading.unsent_paths import PATH
from grampus.sdk.tracing.trace import display_path
from grampus.sdk.tracing.uv_projects import (
    local_paths,
    reader_of,
)
from grampus.system.portable import normal_name
from grampus.system.text_files import decode_text
from grampus.tasks.sql.file_templates import find_template
from grampus.tasks.sql.statements import split_statements

#: Matches a text that a workflow function passes to a Python task, where it is not a template.
_LITERAL_SECRET = re.compile(r"\{% raw %\}(\{\{ *(?:secrets|connections)\.[\w.]+ *\}\})\{%")
#: Matches a command that begins by running a script with a relative path. Later parts of a command
#: may run files that it has made.
_FIRST_SCRIPT = re.compile(
    r"\s*(?:exec +)?(?:(?=\./)|(?:python[\d.]*(?: -u)?|bash|sh|node|Rscript) +(?=\S+\.\w+(?!\S)))"
    r"([\w.][\w./-]*)(?![^\s;&|])"
)


def add_named_files(sources: SourceFiles, workflow: Workflow, include: Iterable[str]) -> None:
    """Adds the files that the tasks of `workflow` name, and those that match `include`."""
    defaults = {param.name: param.default for param in workflow.params if _is_known(param)}
    for task in workflow.tasks:
        _add_task(sources, task, defaults, sources.defined_names)
        if len(sources.problems) >= MAX_PROBLEMS:
            return
    for pattern in dict.fromkeys(include):
        sources.add_pattern(pattern)
        if len(sources.problems) >= MAX_PROBLEMS:
            return
    for task in workflow.tasks:
        if isinstance(task.action, Shell | Python):
            _add_likely(sources, task, defaults)
    sources.add_optional()
    sources.refuse_unsent(workflow)
    _check_scripts(sources, workflow, defaults)
    for task in workflow.tasks:
        _note_missing(sources, task)


def _is_known(param: Param) -> bool:
    """Returns True if the default of a param is a constant."""
    return param.default is not None and not any(map(is_template, texts_in(param.default)))


def _add_task(
    sources: SourceFiles,
    task: Task,
    defaults: Mapping[str, Any],
    defined_names: dict[Path, set[str] | None],
) -> None:
    """Adds the files that `task` names. `defined_names`: a cache for `_add_call`."""
    base = sources.folder
    if task.cwd and not is_template(task.cwd) and not task.cwd.startswith(("/", "~")):
        sources.add_path(f"{task.cwd.rstrip('/')}/", base)
        base = base / task.cwd
    for path in _required_paths(sources, task):
        # With a slash, it may also be a folder.
        if not sources.add_path(f"./{path}", sources.folder):
            text = f"there is no file or folder {path} {sources.beside}"
            if path == ".":
                text = "to install this folder itself, make it a project with `grampus init`"
            sources.add_problem(f"tasks.{task.name}.requires", text)
    match task.action:
        case Shell(command=command):
            _add_command(sources, task, command, base, defaults)
        case Python(call=call, args=args):
            _add_call(sources, task, call, defined_names)
            for text in texts_in(args):
                if found := _LITERAL_SECRET.match(text):
                    advice = f"the function gets the text {found[1]} itself: declare its secrets"
                    advice += ", and read them with grampus.context().secrets"
                    sources.add_note(f"tasks.{task.name}", advice)
        case Sql(file=str(file), url=url):
            _add_statements(sources, task, file, url)
        case Notebook(file=str(file), folder=folder, params=params):
            field = f"tasks.{task.name}.notebook.file"
            if _add_file(sources, field, file):
                notebook, own = sources.folder / file, (sources.folder / file).parent
                start = base if task.cwd or folder == "none" else own
                taken = [defaults.get(name) for name in references_of(task).params]
                texts = [fill_params(text, defaults) for text in texts_in([params, taken])]
                add_notebook_files(sources, notebook, start, texts, field)


def _required_paths(sources: SourceFiles, task: Task) -> Iterator[str]:
    """Yields the files and folders from which a task installs packages."""
    yield from filter(None, map(local_path, task.requires))
    for project in filter(None, map(project_line, task.requires)):
        read = reader_of(sources.folder / project.folder)
        for name in (*filter(read, PROJECT_FILES), *local_paths(read)):
            yield normal_name(project.folder + name)


def _add_command(
    sources: SourceFiles, task: Task, command: str, base: Path, defaults: Mapping[str, Any]
) -> None:
    field = f"tasks.{task.name}.shell"
    if found := typographic_character(command):
        sources.add_note(field, f"the command has {found}, or put quotes around the text")
    if references_of(task).params and (program := find_receiver(command)):
        text = f"a value is part of the code that {program} runs, so special characters in it"
        sources.add_note(field, f"{text} can fail the task: {ADVICE}")
    if word := unclosed_heredoc(command):
        text = f"the here-document has no end: write `{word}` after its last line, in a "
        sources.add_note(field, f"{text}line of its own, without spaces before it")
    secret = [
        name for name, text in task.env.items() if any(may_contain(text, r) for r in SECRET_ROOTS)
    ]
    if name := literal_variable(command, secret):
        text = f"within single quotes the shell does not replace ${name}: use double quotes"
        sources.add_note(field, text)
    for part, folder in sources.split_command(command):
        _add_words(sources, part, base / folder, defaults, field)


def _add_words(
    sources: SourceFiles, command: str, base: Path, defaults: Mapping[str, Any], field: str
) -> None:
    words = plain_words(command)
    for before, word in zip(["", *words], words, strict=False):
        if before == "-m" and re.match(r"[A-Za-z_][\w.]*\Z", word):
            sources.add_module(word)
        else:
            sources.add_path(word, base)
    for word in expanded_words(command, defaults):
        sources.add_likely(word, base, field)


def _check_scripts(sources: SourceFiles, workflow: Workflow, defaults: Mapping[str, Any]) -> None:
    """Adds a problem for each script in the bundle that shells would not run as it is meant, such
    as one with line ends of Windows."""
    read = lru_cache(maxsize=4)(Path.read_bytes)
    packed = sources.sent()
    for task in workflow.tasks if packed else ():
        if not isinstance(task.action, Shell):
            continue
        command = task.action.command
        for word in dict.fromkeys([*plain_words(command), *expanded_words(command, defaults)]):
            path = sources.folder / (task.cwd or "") / word
            if path not in packed or not fits_bundle(path):
                continue
            if fault := script_fault(word, read(path), command):
                sources.add_problem(f"tasks.{task.name}.shell", f"{word} {fault}")


def _note_missing(sources: SourceFiles, task: Task) -> None:
    """Adds a note if the bundle lacks the folder of a task, or the script that it begins with."""
    cwd = task.cwd or ""
    if is_template(cwd) or cwd.startswith(("/", "~")):
        return
    command = task.action.command if isinstance(task.action, Shell) else ""
    script = _FIRST_SCRIPT.match(command)
    for field, name in (("cwd", cwd), ("shell", script and os.path.join(cwd, script[1]))):
        if name and not sources.can_send(name):
            text = f"{name} is not {sources.inside}, so workers do not get it"
            sources.add_missing(
                f"tasks.{task.name}.{field}", f"{text}: add it, or use an absolute path"
            )
            return


def _add_likely(sources: SourceFiles, task: Task, defaults: Mapping[str, Any]) -> None:
    """Remembers the paths in the environment and arguments of a task, and in the params it uses."""
    base = sources.folder / (task.cwd or "")
    args = task.action.args if isinstance(task.action, Python) else {}
    taken = [defaults.get(name) for name in references_of(task).params]
    for field, value in (("env", task.env), ("python.args", args), ("", taken)):
        for text in texts_in(value):
            path = fill_params(text, defaults)
            if PATH.search(path):
                sources.add_likely(path, base, f"tasks.{task.name}.{field}".rstrip("."))


def _add_file(sources: SourceFiles, field: str, file: str) -> bool:
    """Adds a file that a task needs. Returns False, and adds a problem, if there is none."""
    if sources.add_path(file, sources.folder):
        return True
    known = (path.relative_to(sources.folder).as_posix() for path in _beside(sources.folder))
    text = f"there is no file {file} {sources.beside}{did_you_mean(file, known)}"
    sources.add_problem(field, text)
    return False


def _add_statements(sources: SourceFiles, task: Task, file: str, url: str) -> None:
    field = f"tasks.{task.name}.sql.file"
    if _add_file(sources, field, file) and fits_bundle(path := sources.folder / file):
        try:
            text = decode_text(path.read_bytes(), display_path(str(path)))
        except InvalidInput as error:
            sources.problems += error.problems
            return
        if ("{{" in text or "{%" in text) and "\0" not in text:
            _check_templates(sources, task, file, url, text)


def _check_templates(sources: SourceFiles, task: Task, file: str, url: str, text: str) -> None:
    """Adds a problem for a template in a SQL file. If a connection hides the dialect, it has to be
    a template in all likely ones; the task checks again."""
    named = re.match(r"\w+", url.replace("postgres:", "postgresql:"))
    found = [
        find_template(split_statements(text, dialect), file, task.map is not None)
        for dialect in ([named[0]] if named else ["postgresql", "mysql"])
    ]
    if found[0] and all(each and each.is_certain for each in found):
        sources.add_problem(f"tasks.{task.name}.sql.file", found[0].message)


def _beside(folder: Path) -> Iterator[Path]:
    """Yields the first 1,000 files below `folder`."""
    for count, path in enumerate(list_files(folder)):
        if count > 1000:
            return
        yield path


def _add_call(
    sources: SourceFiles, task: Task, call: str, defined_names: dict[Path, set[str] | None]
) -> None:
    module, _, function = call.partition(":")
    field = f"tasks.{task.name}.python.call"
    if not sources.add_module(module):
        known = (path.stem for path in sources.folder.glob("*.py") if path.is_file())
        hint = did_you_mean(module, known)
        if hint:
            text = f"there is no module `{module}` next to the workflow file{hint}"
            sources.add_problem(field, text, repr(call))
        return
    path = sources.folder / f"{module.replace('.', '/')}.py"
    if not fits_bundle(path):
        return
    if path not in defined_names:
        defined_names[path] = names_defined_in(path)
        if defined_names[path] is None and (error := _syntax_error(path)):
            # Not an error, because the task may have a newer Python than this one.
            sources.add_missing(field, f"{path.name} cannot be imported by this Python: {error}")
    defined = defined_names[path]
    name = function.partition("[")[0].partition(".")[0]
    if defined is not None and name not in defined:
        text = f"module `{module}` defines no `{name}`{did_you_mean(name, defined)}"
        sources.add_problem(field, text, repr(call))


def _syntax_error(path: Path) -> str | None:
    try:
        ast.parse(path.read_bytes())
    except SyntaxError as error:
        return f"{error.msg} in line {error.lineno}"
    except (OSError, ValueError, RecursionError, MemoryError):
        pass
    return None
