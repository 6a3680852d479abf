"""Renders the `partitions` of a task's datasets, and checks the names that result.

A value after `key=` is data, so it is escaped. Anywhere else it is part of a path. A list gives one
name for each of its elements.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from grampus.domain.datasets.options import DatasetUse, uses_of
from grampus.domain.datasets.partition_names import (
    MAX_PARTITIONS,
    depth_of,
    escape,
    is_hidden,
    is_pattern,
    normal_selector,
    takes_all,
    why_invalid,
    with_parents,
)
from grampus.domain.templates.references import ITEM, Raw, TemplateError, to_text
from grampus.domain.templates.template import evaluate_parts, references_in
from grampus.domain.workflow import Task

#: How many names an entry can give, and the bytes of all names of a task, which fit one message.
MAX_SELECTORS, MAX_SELECTOR_BYTES = 2_000, 48 * 1024
#: Stands for an empty list, because no selectors would mean the whole dataset.
NO_PARTITION = escape("\0")

_OPEN_LEVELS = re.compile(r"(/([^/=*]+=)?\*)+$")

#: The normal selectors of each use that has any, by its `key`.
Selectors = dict[str, tuple[str, ...]]


class SelectorError(ValueError):
    """A task can't have the partitions that it names."""


def depends_on_item(use: DatasetUse) -> bool:
    """Raises TemplateError."""
    return ITEM in references_in(use.partitions).newer


def render_selectors(task: Task, scope: Mapping[str, Any]) -> Selectors:
    """`scope` has what templates see, with `item` for an element. Raises SelectorError."""
    selectors = render_uses(uses_of(task), scope)
    _check_size(selectors)
    return selectors


def render_uses(uses: Iterable[DatasetUse], scope: Mapping[str, Any]) -> Selectors:
    selectors = {}
    for use in uses:
        try:
            if use.partitions:
                selectors[use.key] = _render_use(use, scope)
        except (SelectorError, TemplateError) as error:
            raise SelectorError(f"{use.option}.{use.dataset}: {error}") from None
    return selectors


def render_elements(
    task: Task, scope: Mapping[str, Any], items: Iterable[Any]
) -> Iterator[Selectors]:
    """Yields the selectors of each element of a `map`. Raises SelectorError, also if two elements
    write one partition."""
    own = [use for use in uses_of(task) if depends_on_item(use)]
    shared = render_uses((use for use in uses_of(task) if use not in own), scope)
    writers = {use.dataset: dict[str, int]() for use in uses_of(task) if use.writes_partitions}
    readers = {use: dict[str, int]() for use in uses_of(task) if use.is_also_written}
    for number, item in enumerate(items):
        try:
            selectors = shared | render_uses(own, {**scope, ITEM: item})
            _check_size(selectors)
        except SelectorError as error:
            raise SelectorError(f"element {number}: {error}") from None
        for dataset, written in writers.items():
            try:
                _add_writer(written, number, selectors[dataset])
            except SelectorError as error:
                raise SelectorError(f"writes.{dataset}: {error}") from None
        for use, read in readers.items():
            names = set(selectors.get(use.key, ())).difference(selectors[use.dataset])
            read.update(dict.fromkeys(sorted(names), number))
        yield selectors
    for use, read in readers.items():
        _check_order(task, use.dataset, read, writers[use.dataset])


def _check_order(task: Task, dataset: str, read: dict[str, int], written: dict[str, int]) -> None:
    """An element gets what is there when it starts, which mustn't be left to chance. `read` and
    `written` have an element for each name."""
    for name, writer in written.items() if task.max_parallel != 1 else ():
        for folder in with_parents(name):
            if (reader := read.get(folder, writer)) != writer:
                raise SelectorError(
                    f"reads.{dataset}: element {reader} reads {name}, which element {writer}"
                    " writes. To run them in the order of the list, add `max_parallel: 1`"
                )


def _add_writer(written: dict[str, int], element: int, names: Sequence[str]) -> None:
    for name in names:
        if (first := written.setdefault(name, element)) != element:
            raise SelectorError(
                f"elements {first} and {element} both write {name}. Give each element a partition"
                " of its own, or remove the duplicate from the list"
            )
    _check_depths([next(iter(written)), names[0]])
    if len(written) > MAX_PARTITIONS:
        raise SelectorError(f"a dataset can have {MAX_PARTITIONS:,} partitions: use larger ones")


def _check_size(selectors: Selectors) -> None:
    size = sum(len(name.encode()) + 1 for names in selectors.values() for name in names)
    if size > MAX_SELECTOR_BYTES:
        raise SelectorError(
            f"the names of its partitions have more than {MAX_SELECTOR_BYTES >> 10} KiB: use a"
            " pattern, or split the task"
        )


def _render_use(use: DatasetUse, scope: Mapping[str, Any]) -> tuple[str, ...]:
    paths: list[str] = []
    for template in use.partitions:
        paths += _expand(template, scope)
        _check_count(len(paths))
    if paths:
        return check_selectors(use, paths)
    if use.allows_missing:
        return (NO_PARTITION,)
    advice = "skip the task with `when`" if use.is_write else "add `allow_missing: true`"
    raise SelectorError(f"the list of partitions is empty. If you expect that, {advice}")


def _check_count(count: int) -> None:
    if count > MAX_SELECTORS:
        raise SelectorError(f"names more than {MAX_SELECTORS:,} partitions: use `*`, or a `map`")


def _expand(template: str, scope: Mapping[str, Any]) -> list[str]:
    paths = [""]
    for part in evaluate_parts(template, scope):
        values = part if isinstance(part, list | tuple) else [part]
        _check_count(len(paths) * len(values))
        paths = [path + _text_after(path, value, template) for path in paths for value in values]
    return paths


def _text_after(path: str, value: object, template: str) -> str:
    if isinstance(value, Mapping | list | tuple | set):
        text = f"{template} inserts a {type(value).__name__}"
        raise SelectorError(f"{text}: use a string, a number, a date, or a list of those")
    if not (text := to_text(value)).strip():
        if not (text and isinstance(value, Raw)):
            raise SelectorError(f"{template} inserts an empty value")
    is_data = "=" in path.rpartition("/")[2] and not isinstance(value, Raw)
    return escape(text) if is_data else text


def check_selectors(use: DatasetUse, paths: Sequence[str]) -> tuple[str, ...]:
    """Returns rendered selectors in their normal form. Raises SelectorError."""
    _check_count(len(paths))
    names = [normal_selector(path.removesuffix("/") or path) for path in paths]
    if use.is_write:
        names = [_without_open_levels(name) for name in names]
    for name in names:
        if why := why_invalid(name) or _why_unfit(use, name):
            raise SelectorError(f"{name[:100]!r} {why}")
    if use.is_write:
        if len(set(names)) < len(names):
            raise SelectorError(f"{Counter(names).most_common(1)[0][0]} is named twice")
        _check_depths(names)
    return tuple(dict.fromkeys(names))


def _without_open_levels(name: str) -> str:
    """For a writer, `day=5/region=*` means the same as `day=5`."""
    folder = _OPEN_LEVELS.sub("", name)
    return name if is_pattern(folder) else folder


def _why_unfit(use: DatasetUse, name: str) -> str:
    levels = name.split("/")
    if any(level.partition("=")[1:] == ("=", "") for level in levels):
        return "has an empty value"
    if not use.is_write:
        return ""
    if is_pattern(name) and not (takes_all(use.partitions) and len(use.partitions) == 1):
        return (
            "is a pattern. A writer names its partitions or a folder above them, or takes all with"
            f" {use.dataset}/*"
        )
    if any(map(is_hidden, levels)):
        return "would be hidden from readers: don't begin a folder's name with . or _"
    return ""


def _check_depths(names: Sequence[str]) -> None:
    for name in names:
        if depth_of(name) != depth_of(names[0]):
            text = f"{names[0]} and {name} differ in depth"
            raise SelectorError(f"{text}, but all that a task writes must have the same")
