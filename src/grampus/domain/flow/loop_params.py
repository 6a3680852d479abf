"""Finds the values of a sweep that is written as a loop: `for lr in rates: fit(data, lr)`.

Rule: `apply` stores the result, so changing it takes a new apply version.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any

import msgspec

from grampus.domain.workflow import Python, Task

#: A larger argument is data rather than a param.
MAX_BYTES = 16 * 1024
_encode = msgspec.json.Encoder(order="sorted").encode


def find_loop_params(tasks: Sequence[Task]) -> dict[int, bytes]:
    """Returns, by task index, a JSON object of the constant arguments that differ between the calls
    of a function."""
    functions: dict[str, dict[int, dict[str, Any]]] = defaultdict(dict)
    for index, task in enumerate(tasks):
        action = task.action
        if isinstance(action, Python) and not (task.airflow or task.dynamic):
            args = {name: each for name, each in action.args.items() if name not in action.computed}
            functions[action.call][index] = _constants(args)
    found = {}
    for calls in functions.values():
        pairs = [{(name, _encode(each)) for name, each in args.items()} for args in calls.values()]
        shared = {name for name, _ in set.intersection(*pairs)}
        for index, args in calls.items():
            own = {name: each for name, each in args.items() if name not in shared}
            match list(own.values()):
                case [dict() as fields]:  # As for the element of a `map`.
                    own = _constants(fields)
            if own:
                found[index] = _encode(own)
    return found


def _constants(values: dict[str, Any]) -> dict[str, Any]:
    return {
        name: each
        for name, each in values.items()
        if not (isinstance(each, str) and "{{" in each) and len(_encode(each)) <= MAX_BYTES
    }
