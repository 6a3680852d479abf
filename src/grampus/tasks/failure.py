"""Exceptions of a task whose reason is known. People see their text, and no traceback."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from datetime import timedelta


class TaskFailure(Exception):
    """The attempt has failed for a known reason, which is the text of this exception."""

    def __init__(
        self, message: str, names: tuple[str, ...] = (), notebook: bytes | None = None
    ) -> None:
        """`names`: the class names that are compared with `Retry.on_exception`. `notebook`: the
        notebook as far as it was executed."""
        self.names = names or class_names(self)
        self.notebook = notebook
        super().__init__(message)


def fail(message: str) -> None:
    raise TaskFailure(message)


class ExpressionFailure(TaskFailure):
    """An expression of the workflow function has raised the exception in `__cause__`."""


class BatchFailure(ExpressionFailure):
    """More elements have failed than `max_failed` allows. `__cause__` is the first exception."""


class NotYet(Exception):
    """Raise this in a task with `poll` to check again after the polling interval.

        @task(poll="30s")
        def parts(day: str) -> list[str]:
            found = glob(f"/in/{day}/*.csv")
            if len(found) < 4:
                raise NotYet(f"{len(found)} of 4 parts")
            return found

    The message is shown while the task waits. With `delay`, the next try comes no sooner than
    that, up to the `max_delay` of `retry`. This also works in a task with `retry` instead of
    `poll`, where it uses up a try:

        if response.status_code == 429:
            raise NotYet("too many requests", delay="90s")
    """

    delay_ms: int | None = None

    def __init__(self, *args: object, delay: float | str | timedelta | None = None) -> None:
        """`delay` can be seconds, a duration, or the value of a `Retry-After` header."""
        super().__init__(*args)
        if delay is not None:
            from grampus.http_client.retry_after import parse_delay

            self.delay_ms = parse_delay(delay)


def class_names(error: BaseException) -> tuple[str, ...]:
    """Returns the names of the class of `error` and of its bases, up to `Exception`."""
    names = tuple(c.__name__ for c in type(error).__mro__ if c not in (object, BaseException))
    if isinstance(error, NotYet) and error.delay_ms:
        from grampus.domain.definition.retry_rule import delay_name

        return (*names, delay_name(error.delay_ms))
    return names


def one_line(error: BaseException) -> str:
    """Returns class and text of an exception, such as `ValueError: bad month`. For a group, the
    first exception in it follows, because the text of a group seldom names the cause."""
    first = error
    while isinstance(first, BaseExceptionGroup):
        first = first.exceptions[0]
    name, text = type(error).__name__, text_of(error).strip()
    if name == "BdbQuit" and not text:  # pdb raises it when its input ends.
        text = "it stopped at a breakpoint(). Remove that, or use `grampus run debug`"
    line = f"{name}: {text}" if text else name
    return line if first is error else f"{line}: {one_line(first)}"


def text_of(value: object) -> str:
    """Returns `str(value)`, or a remark if that raises an exception."""
    try:
        return str(value)
    except BaseException as broken:
        return f"(its text cannot be made: {type(broken).__name__})"


def as_utf8(text: str) -> str:
    r"""Returns `text` with lone surrogates as escapes, such as `\udce9`, which is how tracebacks
    show them. Python makes them of the bytes of a file name that is not UTF-8."""
    return text.encode("utf-8", "backslashreplace").decode()


def raised_by_user(error: BaseException) -> Exception | None:
    """Returns the exception that plain Python would raise, or None if Grampus has caused it."""
    while isinstance(error, ExpressionFailure) and error.__cause__ is not None:
        error = error.__cause__
    is_own = isinstance(error, TaskFailure | NotYet)
    return error if isinstance(error, Exception) and not is_own else None
