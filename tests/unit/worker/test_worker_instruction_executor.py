"""Attempts are prepared when the core has settled, so that they find the folders of ended ones."""

from unittest.mock import MagicMock, call

from grampus.worker.core.instructions import Drop, Prepare
from grampus.worker.instruction_executor import InstructionExecutor


def test_attempts_are_prepared_once_and_after_the_drops_unless_they_are_dropped_too():
    staged, core = MagicMock(), MagicMock()
    executor = InstructionExecutor(MagicMock(), staged, *(MagicMock() for _ in range(7)))
    for instruction in (Prepare(2, "b"), Prepare(3, "c"), Prepare(4, "d"), Drop(1), Drop(3)):
        executor.execute(instruction, core)
    executor.prepare_attempts(core)
    executor.prepare_attempts(core)
    record = core.attempts.live[2].record
    assert staged.mock_calls == [
        call.drop(1),
        call.drop(3),
        call.prepare(record, "b"),
        call.prepare(record, "d"),
    ]
