"""References to values that do not exist before a run: outputs of tasks, and params.

A reference and its fields can be passed to tasks, and a comparison of one is a `Condition` for the
option `when`. Any operation that needs the value now adds a problem that says what to do instead,
and returns an `Unknown`. So the trace can continue and find other problems; operations with an
`Unknown` are no further problems.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, Literal

from grampus.domain.scalars.json_value import json_fault
from grampus.domain.templates.template import references
from grampus.errors import Problem, UsageError
from grampus.tasks.arguments import as_json

_FIELD = re.compile(r"[A-Za-z][A-Za-z0-9_]*\Z", re.ASCII)

#: Ends of messages about a misused reference: what it cannot do, and what to write instead.
_DECIDE = "cannot decide an `if`, `while`, `and` or `not`"
_WHEN = (
    "it has no value before a run, and all runs have the same graph. Give the condition to the task"
    " that depends on it, `train.options(when=…)(…)` or `shell(…, when=…)`, and join branches with"
    " `either(new, old)`. Conditions are joined with `&`, `|` and `~`, each in parentheses"
)
_JOIN = "`&`, `|` and `~` join conditions, each in parentheses, as in `(rows > 0) & (rows < 100)`"

#: The text of an unknown value. It marks the problems that it causes, because no user writes it.
UNKNOWN = "⟨unknown⟩"


class TraceError(UsageError):
    """A workflow function used an unknown value, and its trace cannot continue."""

    def __init__(self, problem: Problem) -> None:
        self.problem = problem
        super().__init__(str(problem))


class Reference:
    """A value of a future run, or a part of it. Every operation of Python on it is defined here."""

    __slots__ = ("_owner", "_path", "_root")

    def __init__(self, owner: object, root: str, path: tuple[str | int, ...] = ()) -> None:
        """`owner`: the trace. `root`: `params.NAME` or `tasks.NAME.output`. `path`: names and
        indexes that lead from there to the part."""
        self._owner = owner
        self._root = root
        self._path = path

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return type(self)(self._owner, self._root, (*self._path, name))

    def __getitem__(self, key: object) -> Any:
        if isinstance(key, bool) or not isinstance(key, str | int):
            return self._refuse("cannot be sliced, only indexed by a name or a whole number")
        return type(self)(self._owner, self._root, (*self._path, key))

    def __repr__(self) -> str:
        return f"<{expression_of(self)}>"

    def _refuse(self, what: str) -> Unknown:
        """Reports a misuse to the trace. `what` completes the sentence "the output of a task
        ..."."""
        raise NotImplementedError

    def __iter__(self) -> Iterator[Unknown]:
        return Elements(self)

    def _iterate(self) -> Unknown:
        return self._refuse("cannot be iterated, counted or searched")

    def __len__(self) -> int:
        self._iterate()
        return 1

    def __contains__(self, _: object) -> bool:
        return bool(self._iterate())

    def __bool__(self) -> bool:
        return bool(self._decide())

    def __int__(self) -> int:
        self._compute()
        return 1

    __index__ = __int__

    def __float__(self) -> float:
        return float(int(self))

    def __str__(self) -> str:
        self._refuse("cannot become text, as in an f-string")
        return UNKNOWN

    def __format__(self, _: str) -> str:
        return str(self)

    def _decide(self) -> Any:
        return _report_misuse(self, f"`{expression_of(self)}` {_DECIDE}: {_WHEN}")

    def _compute(self, *_: object, **__: object) -> Any:
        return self._refuse("cannot be computed with")

    def __call__(self, *args: object, **kwargs: object) -> Any:
        if args or kwargs or not self._path or self._path[-1] not in ("items", "keys", "values"):
            return self._compute()
        return Derived(self._owner, f"{expression_of(self)}()")

    def _compare(self, operator: str, other: object) -> Any:
        """Returns the comparison with another value, for `when`."""
        if isinstance(other, Unknown):
            return other
        if isinstance(other, Condition):
            return _report_misuse(self, f"a condition cannot be compared: {_JOIN}")
        operand = operand_of(other)
        if operand is None:
            text = f"`{expression_of(self)}` cannot be compared with {repr(other)[:60]}"
            return _report_misuse(self, f"{text}: only with another output or param, and a value")
        # A reference of another workflow is found where the condition is used.
        owner = other._owner if isinstance(other, Reference) else self._owner
        return Condition(owner, f"{expression_of(self)} {operator} {operand}")

    def __lt__(self, other: object) -> Any:
        return self._compare("<", other)

    def __le__(self, other: object) -> Any:
        return self._compare("<=", other)

    def __gt__(self, other: object) -> Any:
        return self._compare(">", other)

    def __ge__(self, other: object) -> Any:
        return self._compare(">=", other)

    def __eq__(self, other: object) -> Any:
        return self._compare("==", other)

    def __ne__(self, other: object) -> Any:
        return self._compare("!=", other)

    def _join(self, word: Literal["and", "or"], first: object, second: object) -> Any:
        for part in (first, second):
            if isinstance(part, Unknown):
                return part
            if not isinstance(part, Reference):
                return _report_misuse(self, _JOIN)
        parts = (_within(part, word) for part in (first, second))  # type: ignore[arg-type]
        return Condition(self._owner, f" {word} ".join(parts), word)

    def __and__(self, other: object) -> Any:
        return self._join("and", self, other)

    def __rand__(self, other: object) -> Any:
        return self._join("and", other, self)

    def __or__(self, other: object) -> Any:
        return self._join("or", self, other)

    def __ror__(self, other: object) -> Any:
        return self._join("or", other, self)

    def __invert__(self) -> Any:
        return Condition(self._owner, f"not {_within(self, 'not')}", "not")

    __hash__ = None  # type: ignore[assignment]
    __add__ = __radd__ = __sub__ = __rsub__ = __mul__ = __rmul__ = _compute
    __truediv__ = __rtruediv__ = __floordiv__ = __rfloordiv__ = _compute
    __mod__ = __rmod__ = __pow__ = __rpow__ = __neg__ = __abs__ = _compute

    def __rshift__(self, _: object) -> Any:
        return _report_misuse(
            self, "`>>` and `<<` don't order tasks: write second.options(after=first)(...)"
        )

    __lshift__ = __rrshift__ = __rlshift__ = __rshift__
    __matmul__ = __rmatmul__ = _compute


class Elements:
    """The iterator of a reference. Only its use is a misuse, so that `map` can take
    `zip(first, second)`."""

    def __init__(self, reference: Reference) -> None:
        self.reference = reference
        self._is_used = False

    def __iter__(self) -> Elements:
        return self

    def __next__(self) -> Unknown:
        if self._is_used:
            raise StopIteration
        self._is_used = True
        return self.reference._iterate()


def operand_of(value: object) -> str | None:
    """Returns a value as a part of an expression; None if it has none."""
    if isinstance(value, Reference):
        return expression_of(value)
    if isinstance(value, list | tuple):
        items = [operand_of(item) for item in value]
        return None if None in items else f"[{', '.join(map(str, items))}]"
    if isinstance(value, dict):
        pairs = [(operand_of(key), operand_of(item)) for key, item in value.items()]
        if any(None in pair for pair in pairs):
            return None
        return f"{{{', '.join(f'{key}: {item}' for key, item in pairs)}}}"
    value = as_json(value)
    if json_fault(value):
        return None
    return "none" if value is None else json.dumps(value, ensure_ascii=False)


def _within(reference: Reference, word: str) -> str:
    """Returns a condition as an operand of `and`, `or` or `not`."""
    text = expression_of(reference)
    joined = reference.join if isinstance(reference, Condition) else ""
    return text if joined in ("", "not", word) else f"({text})"


class Condition(Reference):
    """Value of a comparison such as `score > 0.5`: an expression for the option `when` of a
    task."""

    __slots__ = ("join",)

    def __init__(self, owner: object, root: str, join: str = "") -> None:
        """`join`: the word that joins its parts; "" for a single comparison."""
        super().__init__(owner, root)
        self.join = join

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return self._refuse("has no fields")

    def __getitem__(self, _: object) -> Any:
        return self._refuse("has no fields")

    def _compare(self, operator: str, other: object) -> Any:
        return _report_misuse(self, f"a condition cannot be compared: {_JOIN}")

    def _refuse(self, what: str) -> Unknown:
        return _report_misuse(self, f"the condition `{expression_of(self)}` {what}: {_WHEN}")


class Output(Reference):
    """A reference to what a task will return."""

    __slots__ = ()

    def _iterate(self) -> Unknown:
        return self._refuse(
            "cannot be iterated, counted or searched (a task runs for each of its elements with"
            " `load.map(found)`)"
        )

    def _refuse(self, what: str) -> Unknown:
        return _report_misuse(
            self,
            f"the output of a task {what}: it does not exist before a run. Pass it as an argument "
            f"to a task; in texts, also that of `when`, write {{{{ {expression_of(self)} }}}}",
        )


class Branch(Output):
    """A reference to the output of the first of several tasks that has succeeded."""

    __slots__ = ()


class Replaced(Reference):
    """A reference to an output, or to a value in its place if it has none."""

    __slots__ = ()

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return self._refuse("has no fields")

    def __getitem__(self, _: object) -> Any:
        return self._refuse("has no fields")

    def _refuse(self, what: str) -> Unknown:
        return _report_misuse(
            self,
            f"default() {what}: its value does not exist before a run. Pass it as an argument to a "
            "task, and name fields within it, as in default(found.rows, 0)",
        )


class Derived(Reference):
    """A reference to a list that is computed from others: `zip(...)`, or `items()` of a dict."""

    __slots__ = ()

    def _refuse(self, what: str) -> Unknown:
        return _report_misuse(
            self,
            f"`{expression_of(self)}` {what}: it does not exist before a run. A task runs for each"
            " of its elements with `load.map(...)`",
        )


class State(Reference):
    """A reference to how a task has ended, such as `FAILED`."""

    __slots__ = ()

    def _refuse(self, what: str) -> Unknown:
        return _report_misuse(
            self,
            f"the state of a task {what}: it is known only when the task has ended. Compare it in "
            f'`when`, as in `when=state(load) == "FAILED"`, or pass it as an argument to a task',
        )


class Folder(Reference):
    """A reference to the folder with the files that a task has kept."""

    __slots__ = ()

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return self._refuse("has no fields")

    def __getitem__(self, _: object) -> Any:
        return self._refuse("has no fields")

    def _refuse(self, what: str) -> Unknown:
        return _report_misuse(
            self,
            f"files() {what}: the folder does not exist before a run. Pass it as an argument to a"
            f" task; in texts, write {{{{ {expression_of(self)} }}}}",
        )


class ParamRef(Reference):
    """A reference to a param of the run."""

    __slots__ = ()

    def _refuse(self, what: str) -> Unknown:
        return _report_misuse(
            self,
            f"a param {what}: it has no value before a run. Pass it as an argument to a "
            f"task; in texts, also that of `when`, write {{{{ {expression_of(self)} }}}}",
        )


class Item(Reference):
    """A reference to the element for which a task with `map` runs."""

    __slots__ = ()

    def _refuse(self, what: str) -> Unknown:
        return _report_misuse(self, f"an element of a list {what}: it has no value before a run")


class Unknown(Reference):
    """The result of a misuse. All operations on it succeed, and return it again."""

    __slots__ = ()

    def __repr__(self) -> str:
        return UNKNOWN

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return self

    def __getitem__(self, _: object) -> Any:
        return self

    def _decide(self) -> Any:
        return self

    def _compare(self, operator: str, other: object) -> Any:
        return self

    def _join(self, word: str, first: object, second: object) -> Any:
        return self

    def __invert__(self) -> Any:
        return self

    def __bool__(self) -> bool:
        """Alternates, so that both branches run and loops end."""
        return owner_of(self).guess_branch()  # type: ignore[attr-defined, no-any-return]

    def _refuse(self, _: str) -> Unknown:
        return self


def _report_misuse(reference: Reference, message: str) -> Unknown:
    owner: Any = reference._owner
    owner.on_misuse(message)
    return Unknown(owner, UNKNOWN)


def expression_of(reference: Reference) -> str:
    """Returns the reference as an expression of a template, without the braces."""
    steps = [reference._root]
    for step in reference._path:
        if isinstance(step, str) and _FIELD.match(step):
            steps.append(f".{step}")
        elif isinstance(step, int):
            steps.append(f"[{step}]")
        else:
            steps.append(f"[{json.dumps(step, ensure_ascii=False)}]")
    return "".join(steps)


def owner_of(reference: Reference) -> object:
    """Returns the trace to which `reference` belongs."""
    return reference._owner


def task_of(reference: Reference) -> str:
    """Returns the name of the task whose output `reference` is."""
    return reference._root.split(".")[1]


def tasks_of(reference: Branch) -> tuple[str, ...]:
    """Returns the names of the tasks of which `reference` is one output."""
    (found,) = references(f"{{{{ {reference._root} }}}}").either
    return found
