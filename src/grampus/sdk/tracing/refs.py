"""References to values that do not exist before a run: outputs of tasks, and params.

A reference and its fields can be passed to tasks, and a comparison of one is a `Condition` for the
option `when`. What a template can't express is recorded, and gives a `Computed`.
Any operation that needs the value now adds a problem that says what to do instead,
and returns an `Unknown`. So the trace can continue and find other problems; operations with an
`Unknown` are no further problems.
"""

from __future__ import annotations

import contextlib
import datetime
import json
import re
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Literal, cast

from grampus.domain.scalars.json_value import json_fault
from grampus.domain.templates.template import escape, references
from grampus.errors import Problem, UsageError
from grampus.tasks.signatures.annotations import DICTS, LISTS, UNIONS, parts
from grampus.tasks.signatures.arguments import as_json, converter

if TYPE_CHECKING:
    from grampus.sdk.tracing.recording import Place, Recording
    from grampus.tasks.expressions import Tree

_FIELD = re.compile(r"[A-Za-z][A-Za-z0-9_]*\Z", re.ASCII)

#: Ends of messages about a misused reference: what it cannot do, and what to write instead.
_DECIDE = "cannot decide an `if`, `while`, `and` or `not`"
_WHEN = (
    "it has no value before a run, and all runs have the same graph. Give the condition to the task"
    " that depends on it, `train.options(when=…)(…)` or `shell(…, when=…)`, and join branches with"
    " `either(new, old)`. Conditions are joined with `&`, `|` and `~`, each in parentheses"
)
_JOIN = "`&`, `|` and `~` join conditions, each in parentheses, as in `(rows > 0) & (rows < 100)`"

_COMPARISONS = {"<": "lt", "<=": "le", ">": "gt", ">=": "ge", "==": "eq", "!=": "ne"}

#: The text of an unknown value. It marks the problems that it causes, because no user writes it.
UNKNOWN = "⟨unknown⟩"


class TraceError(UsageError):
    """A workflow function used an unknown value, and its trace cannot continue."""

    def __init__(self, problem: Problem) -> None:
        self.problem = problem
        super().__init__(str(problem))


def _noted(left: object, result: Reference) -> Any:
    """Returns the result of an operator, which may be part of a statement such as `a += b`."""
    trace_of(result).last_operation = [left, result]
    return result


def _operator(name: str) -> Callable[..., Any]:
    return lambda self, *others: _noted(self, apply(self, name, self, *others))


def _reflected(name: str) -> Callable[..., Any]:
    return lambda self, other: _noted(other, apply(self, name, other, self))


class Reference:
    """A value of a future run, or a part of it. Every operation of Python on it is defined here."""

    __slots__ = ("_given_to", "_hint", "_owner", "_path", "_root", "_taken_from", "_tree")

    def __init__(self, owner: object, root: str, path: tuple[str | int, ...] = ()) -> None:
        """`owner`: the trace. `root`: `params.NAME` or `tasks.NAME.output`. `path`: names and
        indexes that lead from there to the part."""
        self._owner = owner
        self._root = root
        self._path = path
        #: The annotation of a param.
        self._hint: Any = Any
        #: The same value as an expression, if that isn't just the template; [] if it has none.
        self._tree: Tree | None = None
        #: For `ReadOrder`: the calls that got it, and those lists of its sources, each with the
        #: number of calls until it was taken. Holding the sources would mislead the check of `+=`.
        self._given_to: list[tuple[int, str]] = []
        self._taken_from: tuple[tuple[list[tuple[int, str]], int], ...] = ()

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        if any(converter(kind) for kind in _kinds(self._hint)):
            return apply(self, "attribute", self, name)
        return self._part("attribute", name)

    def __getitem__(self, key: object) -> Any:
        if isinstance(key, bool) or not isinstance(key, str | int):
            return apply(self, "getitem", self, key)
        return self._part("getitem", key)

    def _part(self, operation: str, step: str | int) -> Any:
        part = type(self)(self._owner, self._root, (*self._path, step))
        key = escape(step) if isinstance(step, str) else step
        part._tree = [] if self._tree == [] else [operation, tree_of(self), ["value", key]]
        kind, inner = parts(self._hint)
        if inner and (kind in LISTS or kind in DICTS):
            part._hint = inner[-1]
        elif kind is tuple and inner and isinstance(step, int):
            part._hint = inner[0] if inner[-1] is ... else inner[step]
        trace_of(self).on_taken(part, [self])
        return part

    def __setitem__(self, *_: object) -> None:
        self._refuse("cannot be changed")

    __delitem__ = __setitem__

    def __repr__(self) -> str:
        text = f"<{expression_of(self)}>"
        trace_of(self).reprs.add(text)
        return text

    def _report(self, message: str) -> Unknown:
        return _report_misuse(self, message)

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
        self._refuse("cannot become text here")
        return UNKNOWN

    def __format__(self, _: str) -> str:
        return str(self)

    def _decide(self) -> Any:
        return _report_misuse(self, f"`{expression_of(self)}` {_DECIDE}: {_WHEN}")

    def _compute(self, *_: object, **__: object) -> Any:
        return self._refuse("cannot be computed with")

    def __call__(self, *args: object, **kwargs: object) -> Any:
        from grampus.tasks.expressions import METHOD_NAMES

        match self._tree:
            case ["attribute", tree, ["value", name]] if name in METHOD_NAMES:
                owner = Computed(self._owner, self._root, tree, (None, None))
            case ["attribute", _, ["value", "result"]] if isinstance(self, Output):
                text = "remove .result(): a call or map() of a task gives its result, not a future"
                trace_of(self).add_problem(None, text)
                return Output(self._owner, self._root, self._path[:-1])
            case ["attribute", _, ["value", name]]:
                return self._report(
                    f"a workflow function can't call .{name}() on a value of the run. Pass the"
                    " value to a task, and call it there"
                )
            case _:
                return self._compute()
        if args or kwargs or not self._path or name not in ("items", "keys", "values"):
            return apply(self, "method", owner, name, list(args), kwargs)
        view = Derived(self._owner, f"{expression_of(self)}()")
        return _with_tree(view, "method", owner, name, [], {})

    def _compare(self, operator: str, other: object) -> Any:
        """Returns the comparison with another value, for `when`."""
        if isinstance(other, Unknown):
            return other
        if isinstance(other, Condition):
            if operator in ("==", "!="):
                return apply(self, _COMPARISONS[operator], self, other)
            return _report_misuse(self, f"a condition cannot be compared: {_JOIN}")
        operand = operand_of(other)
        has_template = operand is not None and operand_of(self) is not None
        if not has_template or not trace_of(self).compares_as_json(self, other):
            return apply(self, _COMPARISONS[operator], self, other)
        # A reference of another workflow is found where the condition is used.
        owner = other._owner if isinstance(other, Reference) else self._owner
        condition = Condition(owner, f"{expression_of(self)} {operator} {operand}")
        condition.needs_python = trace_of(self).needs_python(operator, self, other)
        return _with_tree(condition, _COMPARISONS[operator], self, other)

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
            if isinstance(part, dict | set | frozenset | bool):
                return apply(self, f"{word}_", first, second)
            if not isinstance(part, Reference):
                return _report_misuse(self, _JOIN)
        if isinstance(first, Computed) or isinstance(second, Computed):
            # Conditions short-circuit, as they do in a template.
            are_tests = all(_is_test(part) for part in (first, second))
            return apply(self, word if are_tests else f"{word}_", first, second)
        texts = (_within(part, word) for part in (first, second))  # type: ignore[arg-type]
        joined = Condition(self._owner, f" {word} ".join(texts), word)
        joined.needs_python = trace_of(self).needs_python(word, first, second)
        return _with_tree(joined, f"{word}_", first, second)

    def __and__(self, other: object) -> Any:
        return _noted(self, self._join("and", self, other))

    def __rand__(self, other: object) -> Any:
        return _noted(other, self._join("and", other, self))

    def __or__(self, other: object) -> Any:
        return _noted(self, self._join("or", self, other))

    def __ror__(self, other: object) -> Any:
        return _noted(other, self._join("or", other, self))

    def __invert__(self) -> Any:
        name = "not_" if _is_test(self) else "invert"
        if isinstance(self, Computed):
            return apply(self, name, self)
        opposite = Condition(self._owner, f"not {_within(self, 'not')}", "not")
        opposite.needs_python = trace_of(self).needs_python("not", self)
        return _with_tree(opposite, name, self)

    __hash__ = None  # type: ignore[assignment]
    __add__, __radd__ = _operator("add"), _reflected("add")
    __sub__, __rsub__ = _operator("sub"), _reflected("sub")
    __mul__, __rmul__ = _operator("mul"), _reflected("mul")
    __truediv__, __rtruediv__ = _operator("truediv"), _reflected("truediv")
    __floordiv__, __rfloordiv__ = _operator("floordiv"), _reflected("floordiv")
    __mod__, __rmod__ = _operator("mod"), _reflected("mod")
    __pow__, __rpow__ = _operator("pow"), _reflected("pow")
    __matmul__, __rmatmul__ = _operator("matmul"), _reflected("matmul")
    __xor__, __rxor__ = _operator("xor"), _reflected("xor")
    __neg__, __pos__, __abs__ = _operator("neg"), _operator("pos"), _operator("abs")

    def __iadd__(self, other: object) -> Any:  # type: ignore[misc]
        if isinstance(other, list | tuple) or list in _kinds(self._hint):
            return self._report("`+=` can't change a list of the run. Write `rows = rows + more`")
        return self + other

    def __rshift__(self, _: object) -> Any:
        return _report_misuse(
            self, "`>>` and `<<` don't order tasks: write second.options(after=first)(...)"
        )

    __lshift__ = __rrshift__ = __rlshift__ = __rshift__


class Computed(Reference):
    """A reference to the result of a recorded expression. It has no template."""

    __slots__ = ("_place",)

    def __init__(self, owner: object, source: str, tree: Tree, place: Place) -> None:
        """`source`: a param or an output that it uses, for messages."""
        super().__init__(owner, source)
        self._tree = tree
        self._place = place

    def _part(self, operation: str, step: str | int) -> Any:
        return apply(self, operation, self, step)

    def _decide(self) -> Any:
        return self._report(f"a value that depends on `{self._root}` {_DECIDE}: {_WHEN}")

    def _refuse(self, what: str) -> Unknown:
        return self._report(
            f"a value that depends on `{self._root}` {what}: only a run knows it. Pass it as an"
            " argument to a task, or run a task for each element with `load.map(...)`"
        )


class Choice(Computed):
    """`a if test else b`, where `test` looks at the result of a task."""

    __slots__ = ("_branches",)

    def __init__(self, value: Computed, branches: tuple[object, ...]) -> None:
        super().__init__(value._owner, value._root, tree_of(value), value._place)
        self._branches = branches


class TypeTest(Computed):
    """`is` or `isinstance` on the output of a task, with the answer for the placeholder itself."""

    __slots__ = ("_answer",)

    def __init__(self, test: Computed, answer: bool) -> None:
        super().__init__(test._owner, test._root, tree_of(test), test._place)
        self._answer = answer

    def __bool__(self) -> bool:
        trace_of(self).refuse(
            f"this tests the placeholder for `{self._root}`, so it is {self._answer} in every run."
            " To test the result, write load.options(when=result is not None)(...). To chain tasks,"
            " pass after=previous without a test: it accepts None"
        )
        return self._answer


def apply(reference: Reference, operation: str, *operands: object) -> Any:
    """Records an operation of `tasks.expressions` in the trace of `reference`."""
    return trace_of(reference).record(operation, *operands)


def tree_of(reference: Reference) -> Tree:
    """Returns a reference as an expression. Raises ValueError if it has none."""
    if reference._tree == []:
        raise ValueError(f"the type of `{reference._root}` must be at the top level of a module")
    return reference._tree or ["value", f"{{{{ {expression_of(reference)} }}}}"]


def _with_tree(reference: Reference, name: str, *operands: object) -> Reference:
    with contextlib.suppress(ValueError):  # The template alone serves then.
        reference._tree = trace_of(reference).tree_for(name, *operands)
    return reference


def _is_test(value: Any) -> bool:
    tests = (*_COMPARISONS.values(), "is_", "not_", "contains", "isinstance", "and", "or")
    return isinstance(value, Condition) or value._hint is bool or tree_of(value)[0] in tests


def _kinds(hint: Any) -> list[Any]:
    kind, inner = parts(hint)
    return [parts(each)[0] for each in inner] if kind in UNIONS else [kind]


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
        # Templates would compare durations as strings.
        is_computed = isinstance(value, Computed) or datetime.timedelta in _kinds(value._hint)
        return None if is_computed else expression_of(value)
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

    __slots__ = ("join", "needs_python")

    def __init__(self, owner: object, root: str, join: str = "") -> None:
        """`join`: the word that joins its parts; "" for a single comparison."""
        super().__init__(owner, root)
        self.join = join
        #: A task evaluates it, because the template could give another answer.
        self.needs_python = False

    def short_circuit(self, word: str, other: Condition) -> Reference:
        """Returns the condition for the keyword `and` or `or`."""
        return _with_tree(self & other if word == "and" else self | other, word, self, other)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return self._refuse("has no fields")

    def __getitem__(self, _: object) -> Any:
        return self._refuse("has no fields")

    def _compare(self, operator: str, other: object) -> Any:
        if operator in ("==", "!=") and isinstance(other, Reference):
            return apply(self, _COMPARISONS[operator], self, other)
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

    def __truediv__(self, other: object) -> Any:
        return apply(self, "Path", self, other)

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

    def _iterate(self) -> Unknown:
        return _report_misuse(
            self,
            "a param cannot be iterated, counted or searched: it has no value before a run. To run"
            " a task for each of its elements, use `map`, as in `load.map(days)`. If you need"
            " another list or value, pass the param as an argument to a task that builds it. In"
            f" texts, write {{{{ {expression_of(self)} }}}}",
        )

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

    def _report(self, message: str) -> Unknown:
        return self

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


def trace_of(reference: Reference) -> Recording:
    return cast("Recording", reference._owner)


def task_of(reference: Reference) -> str:
    """Returns the name of the task whose output `reference` is."""
    return reference._root.split(".")[1]


def tasks_of(reference: Branch) -> tuple[str, ...]:
    """Returns the names of the tasks of which `reference` is one output."""
    (found,) = references(f"{{{{ {reference._root} }}}}").either
    return found
