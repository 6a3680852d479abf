"""Explains why a secret needs a pattern that somebody has chosen, and how to give it one.

`noun` is the command that stores the item: `secret`, `connection` or `variable`.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from grampus.errors import InvalidInput, Problem

#: What an item reaches that was stored without a choice, once there are users.
EARLIER_NAMES = (
    "the workflows, services, alerts and notebooks that existed at the upgrade or the first user"
)


def missing_choice(noun: str, arguments: Sequence[str]) -> InvalidInput:
    """Returns the error for a new item without a pattern. `arguments` are those of `put`."""
    command = shlex.join(["grampus", noun, "put", *arguments])
    text = (
        f"this cluster has users, so say which workflows get it: {command} --for PATTERN, with a"
        " name, a prefix such as 'etl_*', or '*' for all. In"
        " Python and HTTP, set `workflows`"
    )
    return InvalidInput([Problem(text)])


def explain_limit(noun: str, arguments: Sequence[str], user: str) -> str:
    """Returns why `user` doesn't get a limited item, and the cure. `arguments` name the item."""
    command = shlex.join(["grampus", noun, "allow", *arguments])
    return (
        f"the {noun} {arguments[0]} was stored without --for, so it only reaches {EARLIER_NAMES},"
        f" and not {user}. An admin can choose all who get it: {command} --for PATTERN"
    )
