"""The garbage collector rests during a start, and works as usual afterwards."""

from __future__ import annotations

import gc
from unittest.mock import Mock

from grampus.system import garbage_collector


def test_collections_are_rare_until_the_start_has_ended() -> None:
    before = gc.get_threshold()
    try:
        garbage_collector.begin_start()
        assert gc.get_threshold()[0] == garbage_collector.STARTING_THRESHOLD
        garbage_collector.end_start()
        assert gc.get_threshold() == garbage_collector._USUAL_THRESHOLDS
        assert gc.get_freeze_count() > 0
    finally:
        gc.set_threshold(*before)


def test_a_server_collects_only_before_it_serves(monkeypatch) -> None:
    monkeypatch.setattr(garbage_collector, "gc", collector := Mock(callbacks=[]))
    garbage_collector.collect_before_serving()
    garbage_collector.end_start(is_server=True)
    calls = [name for name, *_ in collector.method_calls]
    assert calls == ["collect", "freeze", "freeze", "set_threshold"]
