"""A dynamic workflow sees the exception of a task, and what caused it."""

import threading

import pytest

from grampus.tasks.dynamic.exceptions import describe_exception, restore_exception


def test_causes_arrive_without_secrets_even_in_a_cycle() -> None:
    error, cause = ValueError("load"), KeyError("token hunter2hunter2")
    error.__cause__, cause.__cause__ = cause, error
    restored = restore_exception(
        describe_exception(error, {"secrets.token": "hunter2hunter2"}), "load.0"
    )
    assert type(restored.__cause__) is KeyError
    assert "hunter2" not in str(restored.__cause__)
    assert type(restored.__cause__.__cause__) is ValueError


class HttpError(Exception):
    def __init__(self, status, url):
        super().__init__(f"{status} from {url}")
        self.status, self.url, self.lock = status, url, threading.Lock()


def sent(error):
    return restore_exception(describe_exception(error, {"secrets.k": "hunter2hunter2"}), "load.0")


def test_attributes_arrive_unless_they_cannot_be_pickled_or_are_secret():
    group = sent(ExceptionGroup("both", [HttpError(503, "/hunter2hunter2"), KeyError("a")]))
    first, second = group.exceptions
    assert (type(first), first.status, first.lock, second.args) == (HttpError, 503, None, ("a",))
    assert "hunter2" not in f"{first} {first.url} {group.__notes__}"


def test_a_local_class_arrives_as_its_base_with_the_built_in_attributes():
    class Missing(FileNotFoundError):
        pass

    error = sent(Missing(2, "gone", "a.csv"))
    assert (type(error), error.errno, error.filename) == (FileNotFoundError, 2, "a.csv")


@pytest.mark.parametrize(
    ("size", "lengths"), [(200_000, [200_000] * 2), (300_000, [300_000, 8_000])]
)
def test_an_exception_and_its_causes_share_one_limit(size, lengths):
    error = ValueError("x" * size)
    error.__cause__ = ValueError("y" * size)
    found = sent(error)
    assert [len(str(found)), len(str(found.__cause__))] == lengths
