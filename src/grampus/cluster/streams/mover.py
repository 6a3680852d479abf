"""The process that moves a node's streams, one at a time. Its stdin is a socket to the node, and it
ends when that is closed."""

from __future__ import annotations

import os
import socket
from contextlib import suppress

import msgspec

from grampus.cluster.streams.jobs import MESSAGE_BYTES, Credentials, Job, Report
from grampus.cluster.streams.stream_end import StreamEnd


def serve(node: socket.socket) -> None:
    def send(report: Report) -> None:
        node.send(msgspec.msgpack.encode(report))

    while True:
        message, descriptors, _, _ = socket.recv_fds(node, MESSAGE_BYTES, 3)
        if not message:
            return
        job, credentials = msgspec.msgpack.decode(message, type=tuple[Job, Credentials])
        plain, file, *pipe = descriptors
        with socket.socket(fileno=plain) as connection:
            final = StreamEnd(job, file, send, *pipe).run(connection, credentials)
        for descriptor in (file, *pipe):
            os.close(descriptor)
        send(final)


def main() -> None:
    with suppress(OSError):
        # It then doesn't interrupt the node each time that data arrives.
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
    with suppress(ConnectionError):
        serve(socket.socket(fileno=0))


if __name__ == "__main__":
    main()
