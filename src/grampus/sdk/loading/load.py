"""Loads workflows and services from a file, a folder or a function: reads and checks them, and
packs the files that they need. All problems are reported together."""

from __future__ import annotations

import contextlib
import os
import re
import sys
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path

import msgspec
from msgspec import Struct

from grampus import ids
from grampus.domain.definition.python_calls import MODULE_PART
from grampus.domain.definition.workflow_module import first_module, with_workflow_module
from grampus.domain.scalars.suggestions import few_suggestions
from grampus.domain.validation.locations import Locations, with_location
from grampus.domain.validation.service import as_in_file, as_in_task
from grampus.domain.validation.tick_templates import tick_problems
from grampus.domain.workflow import Python, Serve, Workflow
from grampus.errors import MAX_PROBLEMS, InvalidInput, Problem, UsageError
from grampus.sdk.flow import WorkflowFunction
from grampus.sdk.loading.bundle import list_files
from grampus.sdk.loading.dag_files import advice_for
from grampus.sdk.loading.dataset_folders import check_dataset_folders
from grampus.sdk.loading.declaring import FILE_LIMIT, SUFFIXES, may_declare_workflow
from grampus.sdk.loading.left_out import left_out, paths_above
from grampus.sdk.loading.loaded import Loaded as Loaded  # Others import it from here.
from grampus.sdk.loading.loaded import ProjectName, is_within, link_started
from grampus.sdk.loading.module_flows import declaring_files, flows_of
from grampus.sdk.loading.modules import importing, run_file
from grampus.sdk.loading.named_files import add_named_files
from grampus.sdk.loading.packages import ModuleLocation, locate_module
from grampus.sdk.loading.program_size import PROGRAM_LIMITS, is_huge_program
from grampus.sdk.loading.project.tree import Project
from grampus.sdk.loading.project.whole import WholeFiles, with_import_path
from grampus.sdk.loading.required_files import Digests, with_digests
from grampus.sdk.loading.score_paths import with_folder
from grampus.sdk.loading.single_files import pack_guessed, unused_lock
from grampus.sdk.loading.source_files import SourceFiles
from grampus.sdk.loading.yaml.dump import dump
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.sdk.service_declarations.model_service import ModelService
from grampus.sdk.service_declarations.service import ServiceFunction
from grampus.sdk.tracing.constants import with_main_as
from grampus.sdk.tracing.declared import recording
from grampus.sdk.tracing.trace import Traced, display_path
from grampus.system.file_reads import recording_reads
from grampus.system.text_files import decode_text, working_in
from grampus.tasks.effects.kinds import Effect

#: Matches a field of a task whose name ends with a number, such as `tasks.count_2.timeout`.
_NUMBERED = re.compile(r"^(tasks\.\w+?)_\d+(?=\.|$)")
DECLARES_NOTHING = (
    "declares no workflow: put @workflow on a function that calls tasks, or @service on one that"
    " serves"
)
_NO_MODULE = re.compile(r"there is no module `(.*?)`")


class _Declaration(Struct, frozen=True):
    """A workflow or service that a file declares, before its files are packed."""

    workflow: Workflow
    #: Patterns of further files that the workflow needs.
    include: tuple[str, ...]
    #: File and line of each field.
    places: Locations
    notes: tuple[Problem, ...] = ()
    #: Folders that the file has added to `sys.path`, such as a `src` beside it.
    roots: tuple[Path, ...] = ()
    replicas: int | None = None
    #: See `Loaded`.
    installed: tuple[str, ...] = ()
    #: Hash of a bundle of the server, which takes the place of the files beside the declaration.
    stored: str | None = None
    #: See `Loaded`.
    written: dict[str, str] = {}
    #: The files of its project or folder that importing the declaration has read.
    reads: tuple[Path, ...] = ()
    #: The files that the import has created or written to, as it will on workers.
    made: tuple[Path, ...] = ()
    #: See `Loaded`.
    declared_in: dict[str, Path] = {}

    def location(self, found: ModuleLocation) -> ModuleLocation:
        """Returns the location of the declaring file, with the folders that it has added."""
        return msgspec.structs.replace(found, extra_roots=(*self.roots, *found.extra_roots))

    @property
    def task_places(self) -> Locations:
        """Returns `places`, with the names that the fields have in the workflow."""
        return self.places if self.workflow.service is None else as_in_task(self.places)

    def file_problems(self, needed: SourceFiles, *, in_folder: bool = False) -> list[Problem]:
        """Returns those problems of the files beside the declaration that are errors.

        A function may be in an installed module, even if a file has a similar name. In a folder,
        with its many files, the similarity says nothing."""

        def is_error(problem: Problem) -> bool:
            found = _NO_MODULE.match(problem.message)
            return found is None or not (in_folder or is_within(found[1], self.installed))

        if self.stored:
            return []
        of_ticks = (with_location(each, self.places) for each in tick_problems(self.workflow))
        return [*of_ticks, *self.named(filter(is_error, needed.problems))]

    def all_notes(self, needed: SourceFiles) -> list[Problem]:
        """Returns the warnings about the declaration, and about the files beside it."""
        missing = [] if self.stored else needed.missing
        return [*self.notes, *self.named([*needed.notes, *missing])]

    def named(self, problems: Iterable[Problem]) -> list[Problem]:
        """Returns problems of tasks with the names that the fields have in the file."""
        return list(problems if self.workflow.service is None else map(as_in_file, problems))


@few_suggestions()
def load(path: Path) -> list[Loaded]:
    """Returns the workflows of a file, or of all files directly in a folder.

    The bundle of a file contains what its workflow names and imports. That of a folder contains the
    whole folder. Raises InvalidInput with the problems of all workflows.
    """
    path = Path(os.path.abspath(path))
    if os.path.isdir(path):
        if project := Project.around(path):
            return _load_part(path, project)
        return _load_folder(path)
    return finish(*load_file(path, Project.around(path.parent)))


def load_file(path: Path, project: Project | None) -> tuple[list[Loaded], list[Problem]]:
    """Returns the workflows of a file with an absolute path, and their problems."""
    found, problems = _read_file(path, project)
    if not found:
        return [], problems
    loaded: list[Loaded] = []
    around = project.locate(path) if project else locate_module(path)
    for read in found:
        location = read.location(around)
        if project:
            each, wrong = _with_whole_project(read, path, location, project)
            loaded.append(each)
            problems += wrong
            continue
        needed = SourceFiles(path.parent, location, read.task_places)
        needed.made.update(read.made)
        if path.suffix == ".py" and not location.package:
            needed.add_source(path)
        add_named_files(needed, read.workflow, read.include)
        problems += read.file_problems(needed)
        bundle, wrong, notes = pack_guessed(
            path.parent, needed.files, path, needed.packages, read.include
        )
        notes += unused_lock(read.workflow, path.parent)
        problems += [] if read.stored else wrong
        loaded.append(_loaded(read, bundle, path, [*read.all_notes(needed), *notes]))
    return loaded, problems


def _with_whole_project(
    read: _Declaration, path: Path, location: ModuleLocation, project: Project
) -> tuple[Loaded, list[Problem]]:
    """Packs a workflow of a project. A service with `include` gets only those files, so
    that other changes don't restart it."""
    whole = project.whole
    if read.stored or _is_model(read.workflow):
        return _loaded(read, None, path, read.notes), []
    files = whole.files_for(path)
    is_service = read.workflow.service is not None
    if is_service and read.include:
        files = files.intersection(whole.files_to_install(read.workflow))
    needed = WholeFiles(whole, files, location, read.task_places)
    needed.files[path] = None
    needed.made.update(read.made)
    needed.expect_datasets(read.workflow)
    needed.defined_names = project.defined_names
    if is_service and not read.include:
        needed.add_note("", "any change in the project restarts it: list its files in `include`")
    for pattern in read.include:
        needed.add_pattern(pattern)
    add_named_files(needed, read.workflow, ())
    if path.suffix == ".py":
        needed.check_import(read.workflow, read.reads or [path])
    bundle, wrong = whole.pack(needed.sent())
    folders = [*read.roots, location.root, *project.module_roots, *location.extra_roots]
    workflow = with_import_path(read.workflow, project.root, folders)
    notes = [*read.all_notes(needed), *whole.notes(needed.sent())]
    read = msgspec.structs.replace(read, workflow=workflow)
    loaded = _loaded(read, bundle, path, notes, whole.digests)
    loaded = msgspec.structs.replace(loaded, project=ProjectName(project.file.name, project.root))
    return loaded, [*read.file_problems(needed), *wrong]


def _load_part(folder: Path, project: Project) -> list[Loaded]:
    """Returns the workflows in one folder of a project."""
    loaded: list[Loaded] = []
    problems: list[Problem] = []
    for path in project.sources:
        if path.is_relative_to(folder):
            found, wrong = load_file(path, project)
            loaded += found
            problems += [each for each in wrong if each.message != DECLARES_NOTHING]
    if not loaded and not problems:
        text = "has none of the project's workflows: list it under `workflows` in grampus.yaml"
        problems.append(Problem(text, display_path(str(folder))))
    return finish(loaded, [*problems, *project.problems, *project.skipped])


def _load_folder(folder: Path) -> list[Loaded]:
    try:
        sources = [path for path in sorted(folder.iterdir()) if may_declare_workflow(path)]
    except OSError as error:
        problem = Problem(f"cannot be read: {error.strerror}", display_path(str(folder)))
        raise InvalidInput([problem]) from error
    problems: list[Problem] = []
    files = list(list_files(folder))
    packages: dict[tuple[Path, Path], None] = {}
    read: list[tuple[Path, _Declaration, list[Problem]]] = []
    if not sources:
        text = advice_for(folder) or (
            "no file of this folder declares a workflow or service (files in folders below it are"
            " not read)"
        )
        problems.append(Problem(text, display_path(str(folder))))
    for path in sources:
        found, wrong = _read_file(path)
        problems += wrong
        for each in found:
            already_packed = [*files, *(path for _, path in packages)]
            needed = SourceFiles(
                folder, each.location(locate_module(path)), each.task_places, already_packed
            )
            if path.suffix == ".py":
                needed.add_source(path)
            add_named_files(needed, each.workflow, ())
            packages |= needed.packages
            read.append((path, each, each.all_notes(needed)))
            problems += each.file_problems(needed, in_folder=True)
    bundle, wrong, warnings = pack_guessed(folder, files, folder, packages)
    if read and not wrong:
        read[0][2].extend([*warnings, *unused_lock(read[0][1].workflow, folder)])
        read[0][2].extend(left_out(folder, files, sources, may_declare_workflow))
    loaded = [_loaded(each, bundle, path, notes) for path, each, notes in read]
    return finish(loaded, [*wrong, *problems])


def _loaded(
    read: _Declaration,
    bundle: bytes | None,
    path: Path,
    notes: Iterable[Problem] = (),
    digests_of: Callable[[bytes], Digests] = Digests,
) -> Loaded:
    if _is_model(read.workflow):
        bundle = None  # The files of a model are in the registry.
    workflow = with_folder(read.workflow, Path(os.path.abspath(path)).parent)
    if read.stored and (bundle is None or ids.content_hash(bundle) != read.stored):
        if bundle is not None:
            text = "its tasks use the stored files; to send those beside it, remove this line"
            notes = [*notes, with_location(Problem(text, field="bundle"), read.places)]
        workflow, bundle = msgspec.structs.replace(workflow, bundle=read.stored), None
    if bundle is not None:
        digests = digests_of(bundle)
        tasks = tuple(map(digests.variables.note_in, with_digests(workflow.tasks, digests)))
        workflow = msgspec.structs.replace(workflow, bundle=digests.whole, tasks=tasks)
    return Loaded(
        workflow,
        bundle,
        path,
        tuple(notes),
        read.replicas,
        places=read.places,
        installed=read.installed,
        written=read.written,
        declared_in=read.declared_in,
    )


def _is_model(workflow: Workflow) -> bool:
    return any(isinstance(task.action, Serve) for task in workflow.tasks)


def finish(loaded: list[Loaded], problems: list[Problem]) -> list[Loaded]:
    """Returns `loaded` if there are no problems, else raises InvalidInput."""
    seen: set[str] = set()
    for each in loaded:
        problems += check_dataset_folders(each)
        name = each.workflow.name
        if name in seen:
            kind = "workflow" if each.workflow.service is None else "service"
            text = f"the {kind} `{name}` is declared twice"
            problems.append(Problem(text, display_path(str(each.source)), None, kind))
        seen.add(name)
    linked, wrong = ([], []) if problems else link_started(loaded)
    if problems or wrong:
        raise InvalidInput(sort_problems(deduplicate([*problems, *wrong])))
    return linked


def sort_problems(problems: Iterable[Problem]) -> list[Problem]:
    """Returns the problems sorted by line within each file. The files keep their order."""
    listed = list(problems)
    files = {file: at for at, file in enumerate(dict.fromkeys(each.file for each in listed))}
    return sorted(listed, key=lambda problem: (files[problem.file], problem.line or 0))


def deduplicate(problems: Iterable[Problem]) -> list[Problem]:
    """Returns each problem once. Tasks `month`, `month_2`, ... that one line has declared in a loop
    have the same problem."""
    found: dict[tuple[object, ...], Problem] = {}
    for problem in problems:
        field = _NUMBERED.sub(r"\1", problem.field or "")
        key = (problem.file, problem.line, problem.message, field, problem.found)
        found.setdefault(key, problem)
    return list(found.values())


def _read_file(
    path: Path, project: Project | None = None
) -> tuple[list[_Declaration], list[Problem]]:
    """Returns the workflows and services that a file declares, and its problems."""
    file = display_path(str(path))
    try:
        path.stat()
    except PermissionError:
        return [], [Problem("cannot be read: Permission denied", file)]
    except OSError:
        return [], [Problem("there is no such file", file)]
    if _suffix(path) not in SUFFIXES:
        allowed = "a file that ends with .py, .yaml or .yml, or a folder"
        return [], [Problem("is not read as a workflow", file, allowed=allowed)]
    if not path.is_file():
        return [], [Problem("is not a regular file", file)]
    if path.stat().st_size > FILE_LIMIT:
        return [], [Problem("the file is too large", file, allowed=f"{FILE_LIMIT} bytes")]
    if _suffix(path) != ".py":
        found, problems = _read_yaml(path)
        return found if len(problems) < MAX_PROBLEMS else [], problems
    if path.suffix != ".py":
        text = f"Python imports files that end with .py: rename it to {path.stem}.py"
        return [], [Problem(text, file)]
    with contextlib.suppress(OSError):  # The import reports it.
        if is_huge_program(path.read_bytes()):
            text = "the file is too large: declare tasks in a loop, and move data into other files"
            return [], [Problem(text, file, allowed=PROGRAM_LIMITS)]
    if project and project.imports:
        found, problems = project.imports.read(path, partial(_read_python, path, project))
    else:
        found, problems = _read_python(path, project, set())
    is_module = project and [x.message for x in problems] == [DECLARES_NOTHING]
    if not found and not is_module and (advice := advice_for(path)):
        return [], [Problem(advice, file)]
    return found, problems


def _suffix(path: Path) -> str:
    """Returns the suffix of a file in lower case: some files end with .YAML, .Yml or .PY."""
    return path.suffix.lower()


def _read_yaml(path: Path) -> tuple[list[_Declaration], list[Problem]]:
    file = display_path(str(path))
    try:
        text = decode_text(path.read_bytes(), file)
    except OSError as error:
        return [], [Problem(f"cannot be read: {error.strerror}", file)]
    except InvalidInput as error:
        return [], list(error.problems)
    declared, problems = read_yaml(text, file)
    found = [
        _Declaration(
            d.workflow,
            d.include,
            d.places,
            d.notes,
            replicas=d.replicas,
            installed=d.installed,
            stored=d.bundle,
            written=d.written,
        )
        for d in declared
    ]
    return found, problems


def _read_python(
    path: Path, project: Project | None, seen: set[Effect]
) -> tuple[list[_Declaration], list[Problem]]:
    """Imports a Python file, and traces the workflow functions and services that it defines. Adds
    the effects of both to `seen`."""
    from grampus.sdk.tracing.frozen_values.watching import ImportEffects  # YAML doesn't need it.

    location = project.locate(path) if project else locate_module(path)
    first = location.root if project else path.parent
    # What a project declares must not depend on where its command is run.
    at_root = working_in(project.root) if project else contextlib.nullcontext()
    made: list[Path] = []
    watching = recording_reads(project.root if project else path.parent, made)
    with importing(first, location, project.module_roots if project else ()), at_root:
        before = set(sys.path)
        effects = ImportEffects(location.name, path, project.module_roots if project else (), seen)
        with recording() as declared, watching as reads, effects.importing():
            module, problems = run_file(path, location)
        roots = tuple(Path(os.path.abspath(root)) for root in sys.path if root not in before)
        if module is None:
            return [], problems
        flows, notes = flows_of(module, declared, in_project=project is not None)
        with effects.tracing():
            traced = [(flow, flow.trace()) for flow in flows]
    if not flows:
        return [], [Problem(DECLARES_NOTHING, display_path(str(path)))]
    found = [
        msgspec.structs.replace(
            _of_traced(each),
            workflow=with_workflow_module(each.workflow, location.name),
            roots=roots,
            reads=tuple(reads),
            made=tuple(made),
            declared_in=declaring_files(each.functions.values(), declared),
        )
        for _, each in traced
    ]
    if not (project or location.package) and any(
        _calls(each.workflow, location.name) for each in found
    ):
        notes += paths_above(path)
    found[0] = msgspec.structs.replace(found[0], notes=(*found[0].notes, *notes))
    problems += [problem for _, each in traced for problem in each.problems]
    return found, _with_names(problems, location.name, path, [read.workflow for read in found])


def _with_names(
    problems: Iterable[Problem], name: str, path: Path, workflows: Iterable[Workflow]
) -> list[Problem]:
    """Returns `problems`, with one more if workers cannot import a module called `name`. It
    replaces the problems that follow from it."""
    wrong = next((part for part in name.split(".") if not MODULE_PART.fullmatch(part)), None)
    if wrong is None or not any(_calls(workflow, name) for workflow in workflows):
        return list(problems)
    what = "file" if wrong == path.stem else "folder"
    text = f"`{wrong}` cannot be imported: rename the {what} to letters, digits, _ and -"
    others = [p for p in problems if not (p.field or "").endswith("python.call")]
    return [*others, Problem(text, display_path(str(path)))]


def _calls(workflow: Workflow, module: str) -> bool:
    """Returns True if a task of `workflow` imports `module` first."""
    return any(
        isinstance(task.action, Python) and first_module(task.action.call, task.env) == module
        for task in workflow.tasks
    )


def _of_traced(traced: Traced) -> _Declaration:
    return _Declaration(
        traced.workflow, traced.include, traced.places, traced.notes, replicas=traced.replicas
    )


@few_suggestions()
def load_workflow(flow: object) -> Loaded:
    """Returns the workflow of a function with `@workflow`, or the service of one with `@service`,
    with the files that it needs, and the workflows that it starts. Raises InvalidInput."""
    loaded, todo = _load_function(flow)
    # Different options of the task that starts a workflow give different objects.
    found = {getattr(flow, "__wrapped__", flow): loaded}
    while todo:
        called = todo.pop()
        if called.__wrapped__ not in found:
            found[called.__wrapped__], functions = _load_function(called)
            todo += functions
    linked = finish(list(found.values()), [])
    return next(each for each in linked if each.workflow.name == loaded.workflow.name)


def _load_function(flow: object) -> tuple[Loaded, list[WorkflowFunction]]:
    """Returns the workflow or service of a function, and the functions of workflows that it
    starts."""
    if not isinstance(flow, WorkflowFunction | ServiceFunction | ModelService):
        raise UsageError(
            f"{type(flow).__name__} is not a workflow: give a function with @workflow, or a path"
        )
    if isinstance(flow, ModelService):
        traced = flow.trace()
        model = _loaded(_of_traced(traced), None, flow.source)
        return finish([model], [*traced.problems])[0], []
    path = Path(os.path.abspath(flow.source))
    if not path.is_file():
        text = "a workflow has to be in a file, so that workers can get it"
        raise InvalidInput([Problem(text, display_path(str(flow.source)))])
    traced = flow.trace()
    module, project = flow.__wrapped__.__module__, Project.around(path.parent)
    location = locate_module(path, project.module_roots if project else None)
    depth = 0 if module == "__main__" else module.count(".")
    folder = path.parents[depth + (1 if path.name == "__init__.py" else 0)]
    home = location.name if module == "__main__" else module
    workflow = with_workflow_module(_rename_main(traced.workflow), home)
    read = msgspec.structs.replace(_of_traced(traced), workflow=workflow)
    if project:
        root = location.root if module == "__main__" else folder
        location = msgspec.structs.replace(location, root=root)
        loaded, wrong = _with_whole_project(read, path, location, project)
    else:
        needed = SourceFiles(folder, location, read.task_places)
        needed.add_source(path)
        if depth:
            needed.add_module(module)
        add_named_files(needed, workflow, read.include)
        bundle, wrong, notes = pack_guessed(
            folder, needed.files, path, needed.packages, read.include
        )
        wrong = [*read.named(needed.problems), *wrong]
        notes += unused_lock(workflow, folder)
        loaded = _loaded(read, bundle, path, [*read.all_notes(needed), *notes])
    problems = _with_names([*traced.problems, *wrong], location.name, path, [workflow])
    (loaded,) = finish([loaded], problems)
    return loaded, [
        each for each in traced.functions.values() if isinstance(each, WorkflowFunction)
    ]


def _rename_main(workflow: Workflow) -> Workflow:
    """Returns `workflow` with the name of the running script in place of `__main__`, because a
    worker imports the script as a module."""
    main = getattr(sys.modules.get("__main__"), "__file__", None)
    if main is None:
        return workflow
    name = locate_module(Path(os.path.abspath(main))).name
    tasks = []
    for task in workflow.tasks:
        action = task.action
        if isinstance(action, Python) and action.call.startswith("__main__:"):
            call = f"{name}:{action.call.partition(':')[2]}"
            action = msgspec.structs.replace(action, call=call)
            task = msgspec.structs.replace(task, action=action)
        if isinstance(action, Python) and action.computed:
            trees = {key: with_main_as(action.args[key], name) for key in action.computed}
            action = msgspec.structs.replace(action, args=action.args | trees)
            task = msgspec.structs.replace(task, action=action)
        tasks.append(task)
    return msgspec.structs.replace(workflow, tasks=tuple(tasks))


def to_yaml(workflow: Workflow, replicas: int | None = None, *, with_bundle: bool = False) -> str:
    """Returns the YAML file that declares `workflow`; `replicas` are those of a service.

    `with_bundle`: the file names the stored bundle, so that applying it brings back the code."""
    text = dump(workflow, replicas)
    if with_bundle and workflow.bundle is not None:
        text += (
            "# The code of this version. Remove the next line to send the files beside this one.\n"
        )
        text += f"bundle: {workflow.bundle}\n"
    return text
