"""Keeps functions that read every task of a definition off the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeVar

from grampus.domain.workflow import Workflow

T = TypeVar("T")

#: For so few tasks, waking a thread takes longer than the work.
MAX_INLINE_TASKS = 20


async def walk(function: Callable[[Workflow], T], workflow: Workflow) -> T:
    if len(workflow.tasks) <= MAX_INLINE_TASKS:
        return function(workflow)
    return await asyncio.to_thread(function, workflow)
