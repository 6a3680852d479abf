"""Marks code that is meant to run only once, when a workflow is published."""

from __future__ import annotations

from contextlib import ContextDecorator
from types import SimpleNamespace

#: An entry for each block that is running. The threads that a block starts belong to it too.
OPEN_BLOCKS: list[None] = []
BLOCKS = SimpleNamespace(begun=0)


class PublishBlock(ContextDecorator):
    def __enter__(self) -> None:
        BLOCKS.begun += 1
        OPEN_BLOCKS.append(None)

    def __exit__(self, *_: object) -> None:
        OPEN_BLOCKS.pop()


def at_publish() -> PublishBlock:
    """Marks values that you mean to read once, when you publish a workflow.

        @workflow
        def export():
            with at_publish():
                tables = os.listdir("/data/tables")
            for table in tables:
                copy(table)

    Grampus refuses to publish if code outside tasks uses a clock, randomness, files outside the
    project, a database, the network or another program. Inside this block, that is allowed. You
    can also decorate a helper function with `@at_publish()`.

    It doesn't change when code runs: workers still run the top level of your module, and the
    function of a dynamic workflow.
    """
    return PublishBlock()
