"""The search for the tasks that a dynamic workflow can call."""

from __future__ import annotations

from grampus import task
from grampus.sdk.dynamic.targets import find_reachable


class Lazy:
    __slots__ = ()

    def __getattr__(self, name: str) -> object:
        raise RuntimeError("it isn't configured yet")


class Steps:
    def __init__(self, first: object) -> None:
        self.first = first


@task
def load() -> None:
    pass


def test_the_search_does_not_wake_up_lazy_objects() -> None:
    assert find_reachable([Lazy(), Steps(load)]) == [load]
