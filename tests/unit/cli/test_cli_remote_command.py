"""`run exec` behind a proxy that parses WebSocket frames."""

import socket
from unittest.mock import MagicMock

import pytest

from grampus.cli.run.visits import remote_command
from grampus.errors import UsageError


def test_a_proxy_that_closes_each_connection_is_named_at_once(monkeypatch):
    def take_socket():
        near, proxy = socket.socketpair()
        with proxy:
            proxy.send(b"\x88\x02\x03\xea")  # The close frame for a protocol error.
        return near

    transport = MagicMock()
    transport.stream().__enter__().take_socket = take_socket
    command = remote_command.RemoteCommand(transport, "r1", has_terminal=False)
    monkeypatch.setattr(command, "_start", lambda *_: "/stream")
    monkeypatch.setattr(command, "_guard", lambda work: None)
    monkeypatch.setattr(remote_command.signal, "signal", lambda *_: None)
    monkeypatch.setattr(remote_command, "_RETRY_S", 0)
    monkeypatch.setattr(remote_command, "PATIENCE_S", 15)
    with pytest.raises(UsageError, match="parses WebSocket frames"):
        command.run("t", ["true"])
