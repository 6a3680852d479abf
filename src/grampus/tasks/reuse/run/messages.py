"""What the process of a run and its shim tell each other. Each message is one msgpack datagram.

The shim may be of an earlier release, so tags and the order of fields must not change.
"""

from __future__ import annotations

from msgspec import Struct

#: The variable with the descriptor of the connection.
CONNECTION = "_GRAMPUS_STEPS"
MAX_BYTES = 1 << 16


class Begin(Struct, frozen=True, array_like=True, tag="begin"):
    """Begins the step whose spec is in `$GRAMPUS_SPEC`."""

    #: Those that differ from the previous step's; None removes one.
    variables: dict[str, str | None]
    #: The path at which all steps see their folders.
    folder: str
    #: The folders of its datasets, relative to `folder`.
    datasets: tuple[str, ...]
    #: Its limit in bytes, or 0.
    memory: int


class Exit(Struct, frozen=True, array_like=True, tag="exit"):
    """Ends a process that waits."""

    #: An empty working directory, if its last step has been reported already.
    folder: str = ""


class Memory(Struct, frozen=True, array_like=True):
    """What a process holds that matters for later steps."""

    #: True if its globals may hold something that it has read from a dataset.
    holds_data: bool = False
    #: True if it only suits the steps of one module, whose import has changed its settings.
    is_bound: bool = False
    #: The libraries that have registered exit handlers.
    libraries: tuple[str, ...] = ()
    #: The folders in which its imports have looked for files, by their first part.
    searched: tuple[str, ...] = ()


class Done(Struct, frozen=True, array_like=True, tag="done"):
    """A step has succeeded. With `why_ended` the process exits, and otherwise it waits."""

    why_ended: str
    memory: Memory


class Problem(Struct, frozen=True, array_like=True, tag="problem"):
    """A warning about an exit handler."""

    text: str


class HandlersRan(Struct, frozen=True, array_like=True, tag="ran"):
    """The last exit handler has returned."""


def describe_late_write(path: str) -> str:
    return (
        f"an exit handler wrote to {path} after steps of its process had been committed, so their"
        " files and datasets lack that. Save that work before the step returns, or set"
        " `reuse: false`"
    )
