"""Defines the functions that expressions in templates can use: filters, methods of values, and
arithmetic with limits.

These are closed lists. Names that are not in FILTERS, METHODS or Jinja's tests are refused, so an
expression cannot access Python's objects.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import wraps
from numbers import Integral, Number
from types import BuiltinFunctionType, GeneratorType, MethodType
from typing import Any

import jinja2
from jinja2.filters import do_float, do_int
from jinja2.sandbox import ImmutableSandboxedEnvironment

from grampus.domain.templates.expressions import date_filters, strict_values
from grampus.domain.templates.expressions.comparison import TESTS, without_enum
from grampus.domain.templates.expressions.dolphinscheduler.values import (
    DOLPHIN_FILTERS,
    as_list,
    as_number,
    expand,
)
from grampus.domain.templates.expressions.strict_conditions import strict_name
from grampus.domain.templates.moment import Moment, without_moment
from grampus.domain.templates.references import (
    OUTPUT_LIMIT,
    WARN,
    Raw,
    TemplateError,
    file_of,
    to_text,
)
from grampus.domain.templates.shell_commands import placeholder
from grampus.domain.templates.shell_quoting import Context, quote
from grampus.domain.templates.value_text import field_names, json_of
from grampus.domain.templates.zip_lists import ZIP, zip_lists

_REPEAT_LIMIT = 10_000
_NO_DEFAULT: Any = object()
FILTERS = frozenset(
    "abs capitalize count d default dictsort file first float floor int items join last length list"
    " lower map max min raw reject rejectattr replace reverse round select selectattr shift sort"
    " strftime string sum through title tojson trailing trim truncate unique upper urlencode"
    " wordcount".split()
).union(DOLPHIN_FILTERS)
#: Filters for text. For an enum member, they use its value.
#: Sets a value apart from the text around it. No valid text has this half of a character.
AROUND_PIECE = "\ud800"
_TEXT_FILTERS = "capitalize lower string title trim truncate upper urlencode wordcount".split()
NO_FORMAT = "`%` is for numbers here; join strings with `~`, as in ('0' ~ tick.month)[-2:]"
_PLAIN = frozenset({str, int, float, bool, type(None)})
#: Types that filters and methods return instead of a list.
_LAZY_TYPES: tuple[type, ...] = (
    GeneratorType,
    reversed,
    *map(type, (reversed([]), {}.items(), {}.keys(), {}.values())),
)
METHODS: dict[type, frozenset[str]] = {
    dict: frozenset({"get", "items", "keys", "values"}),
    list: frozenset({"count", "index"}),
    str: frozenset(
        "capitalize casefold count endswith find index isalnum isalpha isdigit islower isupper join"
        " lower lstrip partition removeprefix removesuffix rfind rpartition rsplit rstrip split"
        " splitlines startswith strip swapcase title upper".split()
    ),
}


def check_length(size: int) -> None:
    """Raises TemplateError if `size` exceeds the maximum length of a text."""
    if size > OUTPUT_LIMIT:
        raise TemplateError(f"the text becomes longer than {OUTPUT_LIMIT} characters")


def _replace(value: object, old: str, new: str) -> str:
    text = to_text(to_native(value))
    check_length(len(text) + text.count(old) * len(new))
    return text.replace(old, new)


def _join(values: Iterable[object], separator: str = "", attribute: str | None = None) -> str:
    parts = [to_text(to_native(v if attribute is None else _field(v, attribute))) for v in values]
    check_length(sum(map(len, parts)) + len(parts) * len(separator))
    return separator.join(parts)


@jinja2.pass_context
def _int(scope: Any, value: Any, default: Any = _NO_DEFAULT, base: int = 10) -> Any:
    return _or_zero(scope, do_int(value, default, base), int)


@jinja2.pass_context
def _float(scope: Any, value: Any, default: Any = _NO_DEFAULT) -> Any:
    return _or_zero(scope, do_float(value, default), float)


def _or_zero(scope: Any, number: Any, kind: type[int | float]) -> Any:
    if number is not _NO_DEFAULT:
        return number
    name = kind.__name__
    _report(
        scope,
        f"`| {name}` got a value that isn't a number. Correct the value, or write `| {name}(0)` to"
        " use 0 in its place",
    )
    return kind(0)


def _report(scope: Any, text: str) -> None:
    """`text` has to leave out the value, which may be a part of a secret."""
    if report := scope.get(WARN):
        report(text)


def _ordering(name: str, function: Callable[..., Any]) -> Callable[..., Any]:
    """Returns `min`, `max` or `sort`, with a check that "9" doesn't count as more than "10"."""

    @jinja2.pass_context
    def ordered(scope: Any, values: Iterable[Any], *args: Any, **options: Any) -> Any:
        values = list(values)
        found = function(scope.environment, values, *args, **options)
        if all(map(strict_values.is_number_text, values)):
            right = function(scope.environment, list(map(float, values)), *args, **options)
            if values and right != (list(map(float, found)) if name == "sort" else float(found)):
                text = f"`| {name}` got numbers as strings, and orders them letter by letter"
                _report(scope, f"{text}. Write `| map('int')` or `| map('float')` before it")
        return found

    return ordered


def _field(value: Any, name: str) -> Any:
    try:
        return value[name]
    except (TypeError, LookupError) as error:
        raise TemplateError(f"there is no field `{name}` to join") from error


class MissingValue(jinja2.StrictUndefined):
    """A missing value. Its use is an error, also as a part of the text of a list or dict."""

    __slots__ = ()

    def __repr__(self) -> str:
        return str(self)  # raises the error of StrictUndefined


class MissingOutput(MissingValue):
    """A placeholder for the output of a task that has none. Its fields are also missing values, so
    that `default` can replace `tasks.enrich.output.rows`."""

    __slots__ = ()

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return self

    def __getitem__(self, _: object) -> Any:
        return self


class _Sandbox(ImmutableSandboxedEnvironment):
    """An environment of Jinja that prefers fields to methods, allows only listed methods, and
    limits the size of products."""

    intercepted_binops = frozenset({"*", "**", "%", "+"})

    def getattr(self, obj: Any, attribute: str) -> Any:
        if isinstance(obj, Mapping) and attribute in obj:
            return obj[attribute]
        if isinstance(obj, MissingOutput):
            return obj
        if attribute in field_names(obj):
            return getattr(obj, attribute)
        return super().getattr(obj, attribute)

    def getitem(self, obj: Any, argument: Any) -> Any:
        if isinstance(argument, str) and argument in field_names(obj):
            return getattr(obj, argument)
        return super().getitem(obj, argument)

    def wrap_str_format(self, value: Any) -> None:
        """Blocks `str.format`, which the base class would allow before it calls
        `is_safe_attribute`."""

    def is_safe_attribute(self, obj: Any, attr: str, value: Any) -> bool:
        if isinstance(obj, jinja2.runtime.LoopContext):
            return not attr.startswith("_")
        return any(isinstance(obj, kind) and attr in names for kind, names in METHODS.items())

    def call_binop(self, context: Any, operator: str, left: Any, right: Any) -> Any:
        numbers = isinstance(left, Number) and isinstance(right, Number)
        if operator == "**" and numbers and (abs(right) > 1000 or abs(left) > 1e9):
            raise TemplateError("the power is too large")
        if operator == "*" and not numbers:
            length, times = (left, right) if isinstance(right, Integral) else (right, left)
            if isinstance(length, str | list | tuple) and isinstance(times, Integral):
                check_length(len(length) * int(times))
                if length != "0" and strict_values.is_number_text(length):  # Zeros are padding.
                    text = "`*` got a number as a string, and repeats its digits"
                    _report(context, f"{text}. Convert it with `| int` or `| float`")
        if operator == "+" and isinstance(left, str | list) and isinstance(right, str | list):
            check_length(len(left) + len(right))
        if operator == "%" and not numbers:
            raise TemplateError(NO_FORMAT)
        return super().call_binop(context, operator, left, right)


def _range(*args: int) -> list[int]:
    values = range(*args)
    if len(values) > _REPEAT_LIMIT:
        raise TemplateError(f"range() gives at most {_REPEAT_LIMIT} numbers")
    return list(values)


def _zip(*lists: Any) -> list[list[Any]]:
    return zip_lists(map(to_native, lists))


def _shift(value: object, by: str) -> Any:
    return date_filters.shift(_as_date(value), by)


def _floor(value: object, unit: str) -> Any:
    return date_filters.floor(_as_date(value), unit)


def _as_date(value: object) -> object:
    return value if isinstance(value, Moment) else to_native(value)


def _strftime(value: object, format: str) -> str:
    text = date_filters.strftime(_as_date(value), format)
    check_length(len(text))
    return text


def _either(*outputs: Any) -> Any:
    """Returns the first output that exists. Tasks that did not succeed have no output."""
    return next((each for each in outputs if not isinstance(each, jinja2.Undefined)), outputs[-1])


def _quoter(context: Context) -> Callable[[object], Raw]:
    def filter_value(value: object) -> Raw:
        return value if isinstance(value, Raw) else Raw(quote(to_text(to_native(value)), context))

    return filter_value


def _as_placeholder(value: object) -> str:
    return value if isinstance(value, Raw) else placeholder(to_text(to_native(value)))


def _with_text_argument(function: Callable[..., Any]) -> Callable[..., Any]:
    at = 1 if hasattr(function, "jinja_pass_arg") else 0

    @wraps(function)
    def filter_value(*args: Any, **options: Any) -> Any:
        value = without_enum(args[at])
        if isinstance(value, _LAZY_TYPES) or _is_uncalled_method(value):
            value = to_text(to_native(value))
        return function(*args[:at], value, *args[at + 1 :], **options)

    return filter_value


def _environment() -> _Sandbox:
    environment = _Sandbox(
        undefined=MissingValue,
        keep_trailing_newline=True,
        optimized=False,
        cache_size=0,
        finalize=lambda value: to_text(to_native(value)),
    )
    environment.globals = {"range": _range, "either": _either, ZIP: _zip}
    filters = {name: environment.filters[name] for name in FILTERS if name in environment.filters}
    contexts: tuple[Context, ...] = ("word", "double", "single", "number")
    environment.filters = {
        **filters,
        **{name: _with_text_argument(filters[name]) for name in _TEXT_FILTERS},
        "raw": lambda value: Raw(to_text(to_native(value))),
        "file": file_of,
        **{name: _ordering(name, filters[name]) for name in ("min", "max", "sort")},
        "int": _int,
        "float": _float,
        "shift": _shift,
        "floor": _floor,
        "trailing": lambda value, length, step=None: date_filters.trailing(
            _as_date(value), length, step
        ),
        "through": lambda value, last: date_filters.through(_as_date(value), _as_date(last)),
        "strftime": _strftime,
        "ds_expand": expand,
        "ds_number": lambda value: as_number(to_native(value)),
        "ds_list": lambda value: as_list(to_native(value)),
        "replace": _replace,
        "join": _join,
        "tojson": lambda value: json_of(to_native(value)),
        "as placeholder": _as_placeholder,
        "as piece": lambda value: f"{AROUND_PIECE}{to_text(to_native(value))}{AROUND_PIECE}",
        **{f"quote {context}": _quoter(context) for context in contexts},
    }
    environment.tests = {**environment.tests, **TESTS}
    for known, strict in (
        (environment.filters, strict_values.FILTERS),
        (environment.tests, strict_values.TESTS),
    ):
        known.update((strict_name(name), function) for name, function in strict.items())
        known.update((strict_name(name), check) for name, check in strict_values.CHECKS.items())
    return environment


ENVIRONMENT = _environment()


def to_native(value: Any) -> Any:
    """Converts a value to the form that tasks get. Objects of Jinja are replaced at any depth: lazy
    values become lists, and an `if` without `else` that is false becomes None. A Moment becomes its
    text. Raises an error for a missing value."""
    return _replace_jinja_objects(value) if _has_jinja_object(value) else value


def _has_jinja_object(value: Any) -> bool:
    todo, seen = [value], set[int]()
    while todo:
        item = todo.pop()
        kind = type(item)
        if kind is list or kind is tuple or kind is dict:
            if id(item) not in seen:
                seen.add(id(item))
                todo.extend(item.values() if kind is dict else item)
        elif kind not in _PLAIN and (
            isinstance(item, (jinja2.Undefined, Moment, *_LAZY_TYPES)) or _is_uncalled_method(item)
        ):
            return True
    return False


def _replace_jinja_objects(value: Any) -> Any:
    if isinstance(value, jinja2.Undefined):
        str(value)  # raises the error of StrictUndefined
        return None
    if isinstance(value, Moment):
        return without_moment(value)
    if _is_uncalled_method(value):
        raise TemplateError(f"`{value.__name__.lstrip('_')}` has to be called")
    kind = type(value)
    if kind is dict:
        return {key: _replace_jinja_objects(item) for key, item in value.items()}
    if kind is tuple:
        return tuple(_replace_jinja_objects(item) for item in value)
    if kind is list or isinstance(value, _LAZY_TYPES):
        return [_replace_jinja_objects(item) for item in value]
    return value


def _is_uncalled_method(value: Any) -> bool:
    """Returns True for a method that was named but not called. Other functions are valid values of
    tasks."""
    if isinstance(value, BuiltinFunctionType | MethodType):
        return isinstance(value.__self__, (*METHODS, jinja2.runtime.LoopContext))
    return value is _range
