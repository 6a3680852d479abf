"""Checks the fields in references such as `{{ params.day }}`, and converts their values to text.

Both parsers of templates use it: `template` for plain references, `jinja` for everything else.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NoReturn

from msgspec import Struct

from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.templates.covered import COVERED
from grampus.domain.templates.marks import Path
from grampus.domain.templates.moment import MOMENT_FIELDS
from grampus.domain.templates.value_text import UnwritableError, text_of
from grampus.ids import is_name

#: Root names whose values are secret. Only some fields may use them (`validation.secrets`).
SECRET_ROOTS = ("secrets", "connections")
#: Name of the current element of the list, in a task with `map`.
ITEM = "item"
ROOTS = ("params", "tasks", "tick", "run", *SECRET_ROOTS, ITEM)
#: `tasks.NAME.files` in `References.newer`, and the end of the name of the input with that folder.
TASK_FILES, FILES_INPUT = "tasks.files", ".files"
#: `tick.end` is the tick itself, and `tick.start` is the previous tick of its schedule.
NEW_TICK_FIELDS = ("start", "end")
_TICK_MOMENTS = (*NEW_TICK_FIELDS, COVERED)
TICK_FIELDS = (*MOMENT_FIELDS, *_TICK_MOMENTS)
RUN_FIELDS = ("id", "workflow", "version")
#: Root name that only templates of a schedule for events can use.
EVENT = "event"
EVENT_ADVICE = (
    "only the schedule knows `event`: give its values to params there (`schedule.params`), and use"
    " `params` here"
)
#: A scope has this key if all of its template is a condition, as `when` is, and not only parts.
IS_CONDITION = "is a condition"
#: The key of a scope's function for reporting bad values. In a run, that is `refuse`.
WARN = "add warning"
#: Maximum length of a rendered text, in characters.
OUTPUT_LIMIT = 1024 * 1024

NO_FILE = "`| file` stands right after a secret, as in {{ secrets.NAME | file }}"
NO_EITHER = (
    "`either` chooses among outputs of tasks, as in either(tasks.train.output, tasks.reuse.output);"
    " for another value write `| default(...)` after it"
)
_NAMES = "names have letters, digits and _"

#: Advice for texts that are not meant as templates. It is correct in every field with templates.
LITERAL = "if the braces are text, write {% raw %} before and {% endraw %} after them"


class TemplateError(ValueError):
    """A template that has bad syntax, or whose reference has no value in the scope."""

    def __init__(self, message: str, line: int | None = None) -> None:
        #: One sentence, without the line number.
        self.message = message
        #: Line within the text, from 1 on.
        self.line = line
        super().__init__(message if line is None else f"{message} (line {line} of the template)")


class References(Struct, frozen=True):
    """The references in templates, sorted by name."""

    params: tuple[str, ...] = ()
    tasks: tuple[str, ...] = ()
    #: Secrets and fields of connections: `secrets.crm_token`, `connections.warehouse.url`.
    secrets: tuple[str, ...] = ()
    #: Those of `secrets` that are used with `| file`.
    files: tuple[str, ...] = ()
    #: Tasks whose state is used.
    states: tuple[str, ...] = ()
    #: Features that templates have since apply version 5: filters, and fields such as `tick.start`.
    newer: tuple[str, ...] = ()
    #: Groups of tasks of which one output is used: `either(tasks.a.output, tasks.b.output)`.
    either: tuple[tuple[str, ...], ...] = ()
    #: Those of `tasks` whose output must exist, because the template handles a missing output
    #: neither by `| default(...)` nor by `is defined`.
    needed: tuple[str, ...] = ()
    #: Those of `tasks` whose whole output has a `| default(...)`.
    replaced: tuple[str, ...] = ()
    #: Fields of connections in `secrets` that always have a `| default(...)`, or that the template
    #: checks with `is defined`.
    defaulted: tuple[str, ...] = ()
    #: Those of `tasks` whose files are used.
    folders: tuple[str, ...] = ()
    #: True if `params` is used as a whole, as in `params | tojson` or `params[name]`.
    all_params: bool = False

    @property
    def has_names(self) -> bool:
        """True if the templates refer to anything except `tick` and `run`."""
        return any((self.params, self.tasks, self.secrets, self.states, self.either))

    @property
    def outputs(self) -> tuple[str, ...]:
        """The tasks whose output may be used, including those in groups."""
        return tuple(sorted({*self.tasks, *(name for group in self.either for name in group)}))


class ReferenceSets:
    """Collects the references of several templates."""

    def __init__(self) -> None:
        self._params = set[str]()
        self._all_params = False
        self._tasks = set[str]()
        self._secrets = set[str]()
        self._files = set[str]()
        self._states = set[str]()
        self._newer = set[str]()
        self._either = set[tuple[str, ...]]()
        self._needed = set[str]()
        self._tested = set[str]()
        self._replaced = set[str]()
        self._needed_secrets = set[str]()
        self._folders = set[str]()

    def add_path(self, path: Path, as_file: bool = False, may_miss: bool = False) -> None:
        """Adds a plain reference. Raises TemplateError if it cannot refer to an existing value.
        `may_miss` is true if the template has a replacement for a missing value."""
        check_path(path)
        if path[0] in SECRET_ROOTS:
            name = ".".join(map(str, path))
            self._secrets.add(name)
            if not may_miss:
                self._needed_secrets.add(name)
            if as_file:
                self._files.add(name)
        elif as_file:
            raise TemplateError(NO_FILE)
        elif path[0] == ITEM:
            self.add_newer(ITEM)
        elif len(path) > 1 and path[0] == "params":
            self._params.add(str(path[1]))
        elif path[0] == "params":
            self._all_params = True
        elif path[0] == "tasks" and path[2:] == ("files",):
            # The folder always exists, also after a failure.
            self._tasks.add(str(path[1]))
            self._folders.add(str(path[1]))
            self._newer.add(TASK_FILES)
        elif len(path) > 1 and path[0] == "tasks":
            name, is_state = str(path[1]), path[2:] == ("state",)
            (self._states if is_state else self._tasks).add(name)
            if not may_miss and not is_state:
                self._needed.add(name)
            elif may_miss and path[2:] == ("output",):
                self._replaced.add(name)
        elif path[0] == "tick" and path[1] in _TICK_MOMENTS:
            self._newer.add(f"tick.{path[1]}")

    def add_newer(self, name: str) -> None:
        """Adds a filter or root that is newer than the first release."""
        self._newer.add(name)

    def add_test(self, path: Path) -> None:
        """Records that the template checks whether this value exists."""
        if len(path) > 2 and path[0] == "tasks":
            self._tested.add(str(path[1]))
        elif path[0] == "connections":
            self._tested.add(".".join(map(str, path)))

    def add_either(self, paths: Iterable[Path | None]) -> None:
        """Adds `either(...)` with these arguments. Raises TemplateError unless all are outputs."""
        names = []
        for path in paths:
            if path is None or len(path) < 3 or path[0] != "tasks" or path[2] != "output":
                raise TemplateError(NO_EITHER)
            names.append(str(path[1]))
        if not names:
            raise TemplateError(NO_EITHER)
        self._either.add(tuple(dict.fromkeys(names)))

    def add(self, found: References) -> None:
        self._params.update(found.params)
        self._all_params |= found.all_params
        self._tasks.update(found.tasks)
        self._secrets.update(found.secrets)
        self._files.update(found.files)
        self._states.update(found.states)
        self._newer.update(found.newer)
        self._either.update(found.either)
        self._needed.update(found.needed)
        self._replaced.update(found.replaced)
        self._folders.update(found.folders)
        self._needed_secrets.update(set(found.secrets) - set(found.defaulted))

    def result(self) -> References:
        fields = {name for name in self._secrets if name.startswith("connections.")}
        return References(
            tuple(sorted(self._params)),
            tuple(sorted(self._tasks)),
            tuple(sorted(self._secrets)),
            tuple(sorted(self._files)),
            tuple(sorted(self._states)),
            tuple(sorted(self._newer)),
            tuple(sorted(self._either)),
            tuple(sorted(self._needed - self._tested)),
            tuple(sorted(self._replaced)),
            tuple(sorted(fields - (self._needed_secrets - self._tested))),
            tuple(sorted(self._folders)),
            self._all_params,
        )


class SecretText(str):
    """The value of a secret in the scope of a template."""

    __slots__ = ("path",)
    #: Path of a file that contains the value; "" if there is none.
    path: str


def file_of(value: object) -> str:
    """Returns the path for `| file`. Raises TemplateError if there is no file."""
    if isinstance(value, SecretText) and value.path:
        return value.path
    raise TemplateError(NO_FILE)


class Raw(str):
    """Text that the author marked with `| raw`: it is inserted without quoting."""

    __slots__ = ()


def check_path(path: Path) -> None:
    """Raises TemplateError unless a path names a param, a task's output, or a known field."""
    root, rest = path[0], path[1:]
    if root == "tasks" and rest[1:2] != ("output",) and rest[1:] not in (("state",), ("files",)):
        name = rest[0] if rest else "NAME"
        raise TemplateError(f"of a task only its output can be used: write tasks.{name}.output")
    if root in SECRET_ROOTS:
        _check_secret(path)
        return
    if root == ITEM:
        return
    fields = {"tick": TICK_FIELDS, "run": RUN_FIELDS}.get(str(root))
    if fields is None:
        if rest and not isinstance(rest[0], str):
            raise TemplateError(f"`{root}` is followed by a name, not by [{rest[0]}]")
    elif root == "tick" and not rest:
        raise TemplateError("write a field of `tick`, such as tick.date, or tick.end for the time")
    elif not rest or rest[0] not in fields:
        name = str(rest[0]) if rest else ""
        hint = did_you_mean(name, fields)
        raise TemplateError(f"`{root}` has no `{name}`{hint}; it has {', '.join(fields)}")
    elif rest[0] in _TICK_MOMENTS and rest[1:] and rest[1] not in MOMENT_FIELDS:
        text = f"`tick.{rest[0]}` has no `{rest[1]}`{did_you_mean(str(rest[1]), MOMENT_FIELDS)}"
        raise TemplateError(f"{text}; it has {', '.join(MOMENT_FIELDS)}")


def _check_secret(path: Path) -> None:
    """Raises TemplateError unless a path is `secrets.NAME` or `connections.NAME.FIELD`."""
    root, names = path[0], path[1:]
    if wrong := next((name for name in names if not is_name(str(name))), None):
        raise TemplateError(f"nothing in `{root}` is called {str(wrong)!r}: {_NAMES}")
    if root == "secrets" and len(names) != 1:
        more = f": of `{names[0]}` there is only the whole text" if names else ""
        raise TemplateError(f"write secrets.NAME{more}")
    if root == "connections" and len(names) != 2:
        name = names[0] if names else "NAME"
        raise TemplateError(f"write one field of the connection, such as connections.{name}.url")


def to_text(value: object) -> str:
    """Returns the text of a value (see `value_text`). Raises TemplateError if it has none."""
    if type(value) is str:
        return value
    try:
        return text_of(value)
    except UnwritableError as error:
        raise TemplateError(str(error)) from None


def refuse(text: str) -> NoReturn:
    raise TemplateError(text)
