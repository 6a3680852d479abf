"""What a server would ask of other servers, workers, the gateway, a bucket or a login provider."""

import asyncio
import os
import socket
from dataclasses import replace
from types import SimpleNamespace

from grampus.api.backend import GatewayStatus, LedgerCheck
from grampus.api.service_calls import ServiceReply
from grampus.domain.health.files import FileCheck
from grampus.ledger.bucket.queries import StorageView
from grampus.protocol import CommandReady, LogChunk, OpenPort, PortOpened
from grampus.rpc.certificates import create_authority

LOG = b"a line of output, as long as lines usually are\n" * 170_000


def returning(value):
    async def respond(*args):
        return value

    return respond


async def visit(request):
    return PortOpened("") if isinstance(request, OpenPort) else CommandReady()


async def connect_command(session, id):
    return socket.socket()


async def read_log(asked):
    await asyncio.sleep(0)
    log = b"" if asked.stream != "stdout" else LOG if asked.task == "t0" else LOG[:47]
    end = asked.offset + asked.limit
    return LogChunk(asked.offset, log[asked.offset : end], end >= len(log), 0, len(log))


def with_stand_ins(backend):
    alone = backend.cluster
    backend.opened_ports.visit = visit
    backend.expiries.reissue_authority = lambda: create_authority("c1", backend.clock.now())[0]
    return replace(
        backend,
        entropy=os.urandom,
        visit=visit,
        connect_command=connect_command,
        read_log=read_log,
        gateway=lambda: GatewayStatus(port=8471),
        ask_service=returning(ServiceReply(200, b"x" * 2**20)),
        collect_diagnostics=returning(b""),
        storage=SimpleNamespace(
            show=returning(StorageView()),
            prepare=returning("file:///bucket"),
            save_snapshot=returning(("file:///bucket/snapshot", 1, 0)),
        ),
        cluster=SimpleNamespace(
            view=alone.view,
            snapshot=alone.snapshot,
            request=lambda action, name, accept_loss=False: alone.request("status", ""),
            make_token=returning(("token", 1)),
            list_tokens=returning([]),
            revoke=returning(None),
            check_files=returning(FileCheck()),
            begin_check=returning(1),
            check=lambda index: LedgerCheck(index, None, ()),
        ),
    )
