"""Sockets to a kernel, on the event loop."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from tests.support.looped import looped_within
from tests.support.processes.gateway_ground import until

pytestmark = pytest.mark.workbench


@looped_within(30)
async def test_a_socket_reads_all_at_once_and_nothing_after_it_was_closed() -> None:
    import zmq

    from grampus.workbench.kernels.kernel_socket import KernelSocket

    bursts: list[list[list[bytes]]] = []
    reads = 0

    class Counted(KernelSocket):
        def _read(self) -> None:
            nonlocal reads
            reads += 1
            super()._read()

    with zmq.Context() as context, context.socket(zmq.PAIR) as kernel:
        kernel.bind("inproc://kernel")
        ours = context.socket(zmq.PAIR)
        ours.connect("inproc://kernel")
        loop = SimpleNamespace(remove_handler=lambda socket: None)
        page = Counted(SimpleNamespace(socket=ours, io_loop=loop), bursts.append)
        messages = [[b"<IDS|MSG>", b"%d" % number] for number in range(300)]
        for message in (*messages, [b"no message"]):
            kernel.send_multipart(message)
        await until(lambda: sum(map(len, bursts)) == len(messages))
        assert [each for burst in bursts for each in burst] == messages
        assert len(bursts) <= 3
        page.send_multipart([b"request"])
        page.close()
        reads = 0
        for _ in range(20):
            await asyncio.sleep(0)
        assert reads <= 1
