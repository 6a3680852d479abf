"""The process that evaluates expressions, asked as the leader asks it."""

from __future__ import annotations

import asyncio
import sys
from subprocess import PIPE, Popen

import msgspec
import pytest

from grampus.domain.flow.conditions import ItemList, Scope
from grampus.scheduler.expressions.evaluator import Evaluator, ExpressionFailed
from grampus.scheduler.expressions.process import ListQuestion


def test_an_answer_that_is_too_long_fails_only_its_expression() -> None:
    async def ask() -> None:
        evaluator = Evaluator()
        try:
            scope = Scope("r", "w", 1, {"text": "x" * (9 << 20)}, 0, "UTC", {}, {})
            text = "{{ [params.text, params.text, params.text, params.text] }}"
            with pytest.raises(ExpressionFailed, match="gives more than 32 MiB"):
                await evaluator.ask(ListQuestion(text, scope), ItemList)
            short = await evaluator.ask(ListQuestion("{{ [1, 2] }}", scope), ItemList)
            assert short.items == [1, 2]
        finally:
            await evaluator.stop()

    asyncio.run(ask())


def test_an_output_can_be_json_on_several_lines() -> None:
    """Such as that of `jq . data.json > $GRAMPUS_OUTPUT`: it stays as the task has written it."""

    async def ask() -> None:
        evaluator = Evaluator()
        output = msgspec.Raw(b'{\n  "days": [\r\n    1,\n    2\n  ]\n}')
        scope = Scope("r", "w", 1, {}, 0, "UTC", {"a": "SUCCEEDED"}, {"a": output})
        try:
            found = await evaluator.ask(ListQuestion("{{ tasks.a.output.days }}", scope), ItemList)
            assert found.items == [1, 2]
        finally:
            await evaluator.stop()

    asyncio.run(ask())


def test_it_ends_quietly_if_its_server_dies_before_the_answer() -> None:
    question = ListQuestion("{{ [1] }}", Scope("r", "w", 1, {}, 0, "UTC", {}, {}))
    command = [sys.executable, "-m", ListQuestion.__module__]
    with Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE) as process:
        process.stdout.close()
        assert process.communicate(msgspec.json.encode(question), 60)[1] == b""
