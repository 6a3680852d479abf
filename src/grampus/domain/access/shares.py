"""Shares a limit among users, so that the leak of one leaves room for the others.

Rule: you can take more only as long as you then hold no more than is still free. So your share is
half of what the others leave. One leak takes half of the limit at most, and hurts nobody who needs
less than a third.

Whatever is counted belongs to an *account*: a user, the tasks of a team, or the tasks of a workflow
that has no team. A cluster without users has no shares.
"""

from __future__ import annotations

from grampus.domain.access.roles import EVERYTHING

#: These begin the accounts of tasks, and of somebody's locks. No user's name has a colon.
_TASKS, OF_LOCKS = "task:", "locks:"


def share_of(limit: int, others: int) -> int:
    """Returns how much an account may hold while all others together hold `others`."""
    return max(limit - others, 0) // 2


def account_of_tasks(scope: str, workflow: str) -> str:
    return _TASKS + (workflow if scope == EVERYTHING else scope)


def scope_of_account(account: str) -> str:
    """Returns the pattern or workflow whose tasks an account stands for, or ""."""
    return account.removeprefix(_TASKS) if account.startswith(_TASKS) else ""


def describe_account(account: str) -> str:
    if account.startswith(OF_LOCKS):
        return f"the locks and registrations of {describe_account(account.removeprefix(OF_LOCKS))}"
    if scope := scope_of_account(account):
        return f"the tasks of {scope}"
    return account or "the node's token"
