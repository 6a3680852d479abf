"""A dynamic workflow sees what caused a task's exception."""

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
