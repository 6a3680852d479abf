"""Calls a task's function with the checks that it needs. Most calls need none."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from typing import Any, NoReturn

from grampus.domain.run import OUTPUT_NOT_KEPT
from grampus.domain.values.later_use import DIFFERS, ENTRIES, LaterUse, decode_uses, is_global
from grampus.tasks.cache.hints import hint
from grampus.tasks.changes.arguments import by_name, watch
from grampus.tasks.changes.objects import walk
from grampus.tasks.changes.paths import check_folders, checking_joins
from grampus.tasks.failure import TaskFailure, class_names, one_line, raised_by_user
from grampus.tasks.signatures.annotations import unwrapped
from grampus.tasks.values.carried_files import has_unpacked


class OncePerTopic:
    def __init__(self, warn: Callable[[str], object]) -> None:
        self._warn, self._topics = warn, set[object]()

    def __call__(self, text: str, topic: object = "paths") -> None:
        if topic not in self._topics:
            self._topics.add(topic)
            self._warn(text)


class Checks:
    """The checks of one attempt."""

    def __init__(
        self,
        later_uses: bytes,
        warn: Callable[[str], object],
        is_cached: bool = False,
        has_worker: bool = False,
    ) -> None:
        """`local()` has no worker, and its tasks share one generator."""
        self._reports_draws = has_worker and not is_cached
        self._is_cached = is_cached
        self._failure: TaskFailure | None = None
        self._later_uses, self._warn_once = later_uses, OncePerTopic(warn)

    def _refuse(self, text: str) -> NoReturn:
        self._failure = TaskFailure(DIFFERS + text, (OUTPUT_NOT_KEPT,))
        raise self._failure

    @contextmanager
    def command(self, scope: Mapping[str, Any]) -> Iterator[None]:
        """Checks a shell command that the block runs as a child process."""
        from grampus.tasks.changes.commands import describe_changes, watch_files

        watched = watch_files(self._later_uses, scope)
        yield
        for text in describe_changes(watched):
            self._refuse(text)

    def joins(self, function: object = None) -> AbstractContextManager[None]:
        """Checks how a block, which may call `function`, joins paths."""
        if not has_unpacked():
            return nullcontext()
        code = getattr(unwrapped(function), "__code__", None)
        return checking_joins(self._refuse, code is not None and "join" in code.co_names)

    def call(
        self,
        function: Callable[..., Any],
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        finish: Callable[[Any], Any],
    ) -> Any:
        """`finish` turns what the function returns into its result, such as by awaiting it."""
        is_cached = self._is_cached
        if not (self._later_uses or is_cached or has_unpacked()):
            return finish(function(*args, **kwargs))
        arguments, self._failure = by_name(function, args, kwargs), None
        for value in arguments.values() if has_unpacked() else ():
            check_folders((each for _, each in walk(value)), self._refuse)
        # It reads the source file, which a cached result must not come to depend on.
        if has_unpacked() and not is_cached:
            from grampus.tasks.changes.upload_names import check_upload_names

            check_upload_names(function, arguments, self._refuse)
        self._raise_failure()
        uses = decode_uses(self._later_uses)
        watched: list[Any] = watch([x for x in uses if not is_global(x)], arguments, function)
        listening = ExitStack()
        of_globals = list(filter(is_global, uses))
        watched += _watch_globals(of_globals, function, listening, self._reports_draws)
        # A cached result may serve a later version of the workflow, which has other uses.
        all_uses = [LaterUse((key,), (), "") for key in arguments if is_cached]
        everything = watch(all_uses, arguments, function)
        try:
            with listening, self.joins(function):
                result = finish(function(*args, **kwargs))
        except BaseException as error:  # The caller may handle it, and go on with the original.
            self._raise_failure()
            for each in watched:
                if each.use.is_certain and (text := each.describe_change(None)):
                    if raised := raised_by_user(error):
                        raise _after_change(text, raised) from error
                    self._warn_once(text, each.use.path[:1])
            raise
        self._raise_failure()
        for each in watched:
            if text := each.describe_change(result):
                self._refuse(text)
        if any(each.describe_change(None) for each in everything):
            hint("changed", "argument")
        return result

    def _raise_failure(self) -> None:
        """The code between a check and here may have caught it."""
        if self._failure is not None:
            raise self._failure from None


def _watch_globals(
    uses: list[LaterUse], function: object, listening: ExitStack, reports_draws: bool
) -> Iterator[Any]:
    for use in uses:
        if use.path[3:] != (ENTRIES,):
            from grampus.tasks.changes.globals import WatchedGlobal

            yield WatchedGlobal(use, function, reports_draws)
        elif not use.is_brief:
            from grampus.tasks.changes.entries import WatchedEntries

            entries = WatchedEntries(use, function)
            listening.enter_context(entries.listening())
            yield entries


def _after_change(text: str, error: Exception) -> TaskFailure:
    """It is retried as `error` would be, because the next attempt gets a new copy."""
    import traceback

    traceback.print_exception(error)
    return TaskFailure(f"{DIFFERS}{text}. Then it raised {one_line(error)}", class_names(error))
