"""When the node of `grampus up` writes its keys."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from grampus.cluster.monitor import api_urls
from grampus.errors import Overloaded
from grampus.server.maintenance.standalone_listing import StandaloneListing


def test_it_writes_again_only_after_a_failure_or_for_a_new_gateway(monkeypatch):
    monkeypatch.setattr(f"{StandaloneListing.__module__}.KEEP_ALIVE_INTERVAL_S", 0)
    keys, node = AsyncMock(), SimpleNamespace(name="n", group="g", slots=1, url=None)
    keys.open_session.return_value = keys.get.return_value.item.session = 7
    keys.session_keys.return_value = []
    keys.txn.side_effect = [Overloaded("busy"), None, None, None]
    listing = StandaloneListing(keys, node, "http://n:1", 2, lambda _: node.url)

    def writes_after_three_turns():
        keys.keep_alive.side_effect = [None, None, asyncio.CancelledError]
        with pytest.raises(asyncio.CancelledError):
            asyncio.run(listing.run())
        return keys.txn.call_count

    assert writes_after_three_turns() == 2
    node.url = "http://n:3"
    assert writes_after_three_turns() == 3
    keys.keep_alive.assert_called_with(7)
    assert api_urls([put.value for put in keys.txn.call_args.args[1]], "http") == []
