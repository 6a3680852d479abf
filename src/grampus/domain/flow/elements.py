"""Numbers and names of the elements of a `map`.

An element is executed like a task, so it has an index like a task. The upper bits of this index are
the index of its task, and the lower bits are its position in the list. Its name consists of the
name of the task and the position: `load.17`.
"""

from __future__ import annotations

from grampus.ids import is_name

_BITS = 20
#: The lowest index of an element. Lower indexes are those of tasks.
FIRST_ELEMENT = 1 << _BITS
MAX_ELEMENTS = 100_000
#: Maximum size of one element, and of the outputs that the expression of a list reads, in bytes.
MAX_ITEM_BYTES, MAX_LIST_BYTES = 64 * 1024, 16 * 1024 * 1024
#: An element for a called workflow also has an outline, which repeats its content.
MAX_OUTLINED_ITEM_BYTES = 160 * 1024
#: Maximum number of elements of one `map` that can start or run at the same time.
MAX_PLACES = 1_000
#: The same limit for elements that start runs of another workflow, and the maximum length of their
#: list.
MAX_STARTED, MAX_STARTS = 100, 10_000
#: Name of the input that contains the element of the list. No task has this name.
ITEM_INPUT = "map.item"
#: Ends the name of an input that replaces a param (`workflow_calls`).
PARAM_INPUT = ".param"


def element_index(task: int, element: int) -> int:
    """Returns the index of an element of the task with the index `task`."""
    return (task + 1) << _BITS | element


def task_index(index: int) -> int:
    """Returns the index of the task to which `index` belongs. `index` is that of a task or an
    element."""
    return index if index < FIRST_ELEMENT else (index >> _BITS) - 1


def element_number(index: int) -> int | None:
    """Returns the position of an element in its list, from 0 on; None for a task."""
    return None if index < FIRST_ELEMENT else index & (FIRST_ELEMENT - 1)


def partial_index(index: int) -> int:
    """Returns the key of the partial output of a task or element in the table `output`. It is
    negative, so that no reader of results finds it."""
    return ~index


def is_task_or_element(name: str) -> bool:
    """Returns True for a name such as `load` or `load.17`."""
    task, dot, number = name.partition(".")
    is_number = number.isascii() and number.isdecimal() and len(number) <= len(str(MAX_ELEMENTS))
    return is_name(task) and (not dot or is_number)


def element_name(task: str, index: int) -> str:
    """Returns `load` for a task with this name, and `load.17` for an element of it."""
    number = element_number(index)
    return task if number is None else f"{task}.{number}"
