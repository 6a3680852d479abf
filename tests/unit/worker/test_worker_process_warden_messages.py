"""The encoded form of the messages of a warden, its shims and its fork servers does not change.

A warden outlives an upgrade of the package: a newer worker connects to it, and it starts fork
servers of the newer release.
"""

from __future__ import annotations

import msgspec
import pytest

from grampus.worker.process.shim import Halt, PrepareNext, StillAlive
from grampus.worker.process.warden_messages import (
    End,
    Ended,
    EndsRecorded,
    KeepAliveConfirmed,
    KeptSecrets,
    KnownAttempt,
    Launch,
    LaunchSecrets,
    Limits,
    Ready,
    Recall,
    Shutdown,
    Started,
    Stuck,
    Trouble,
    WarmModule,
    WatchStall,
)
from grampus.worker.warm_pool.pool_messages import Declined, ForkShim, ModuleReady

LAUNCH = Launch(
    1, ["a"], {"B": "c"}, "/d", 2, 3, "run/t.1", WarmModule("m", "/b"), 4, b"spec", 5,
    secrets=LaunchSecrets({"secrets.s": "v"}),
)  # fmt: skip


@pytest.mark.parametrize(
    ("message", "encoded"),
    [
        (
            LAUNCH,
            # Earlier releases do not read the last items.
            [
                "launch",
                1,
                ["a"],
                {"B": "c"},
                "/d",
                2,
                3,
                "run/t.1",
                ["m", "/b"],
                4,
                b"spec",
                5,
                None,
                [{"secrets.s": "v"}, {}, "", None, False],
                None,
                None,
                False,
                None,
                "",
                None,
                [],
                False,
                None,
                None,
                None,
                [],
                None,
            ],
        ),
        (End(1, 2), ["end", 1, 2]),  # Earlier releases do not read the last item.
        (Limits(1, 2, 3, "advice"), [1, 2, 3, "advice", False]),
        (Recall(1), ["recall", 1]),
        (KeepAliveConfirmed(7), ["confirmed", 7]),
        (Shutdown(7), ["shutdown", 7]),
        (EndsRecorded([1, 2]), ["taken", [1, 2]]),
        (
            Ready("i", "cgroup", 2, [KnownAttempt(1, 0, 5, False, 6, 7)], 200, True, 5, True),
            # Earlier releases do not read the last items.
            [
                "ready",
                "i",
                "cgroup",
                2,
                [[1, 0, 5, False, 6, 7]],
                200,
                True,
                5,
                True,
                "",
                "",
                False,
                "",
                False,
                "",
                "",
                True,
            ],
        ),
        (KeptSecrets(1, {"secrets.s": "v"}), ["secrets", 1, {"secrets.s": "v"}]),
        (Started(1, 0, 5, 6, 7), ["started", 1, 0, 5, 6, 7]),
        (
            Ended(1, 5, "exit", 0, "", 8, 9, True, b"x", 6, 7, True),
            # Earlier releases do not read the last items.
            [
                *("ended", 1, 5, "exit", 0, "", 8, 9, True, b"x", 6, 7, True),
                *(None, 0, 0, "", "", False, [], "", None, None),
            ],
        ),
        (Stuck(1, [10]), ["stuck", 1, [10]]),
        (Trouble("why"), ["trouble", "why"]),
        (Halt(3, 4), ["halt", 3, 4, False]),
        (WatchStall(1), ["watch-stall", 1]),
        (PrepareNext(), ["stand-by"]),
        (StillAlive(1), ["struggling", 1]),
        (ModuleReady(), ["prepared", [], 0]),
        (Declined("why"), ["declined", "why"]),
        (ForkShim("/a", 3, 4096, "i/3"), ["rise", "/a", 3, 4096, "i/3", "pid-namespace", "", []]),
    ],
    ids=lambda value: type(value).__name__ if isinstance(value, msgspec.Struct) else "",
)
def test_encodes_messages_as_earlier_releases(message: msgspec.Struct, encoded: object) -> None:
    data = msgspec.msgpack.encode(message)
    assert msgspec.msgpack.decode(data) == encoded
    assert msgspec.msgpack.decode(data, type=type(message)) == message


def test_an_earlier_warden_gets_shims_with_pid_namespaces():
    request = msgspec.convert(["rise", "/a", 3, 4096, "i/3"], type=ForkShim)
    assert request.containment == "pid-namespace"


def test_a_warden_without_endpoints_is_understood() -> None:
    encoded = ["ready", "i", "cgroup", 2, [[1, 0, 5, False, 6]]]
    ready = msgspec.convert(encoded, type=Ready)
    assert ready == Ready("i", "cgroup", 2, [KnownAttempt(1, 0, 5, False, 6, 0)], 0)


def test_an_earlier_worker_understands_a_warden_that_says_more() -> None:
    """Earlier releases know `Ready` without its last fields."""
    fields = [(f.name, f.type, f.default) for f in msgspec.structs.fields(Ready)[4:6]]
    first = [(f.name, f.type) for f in msgspec.structs.fields(Ready)[:4]]
    earlier = msgspec.defstruct("Earlier", [*first, *fields], array_like=True, tag="ready")
    new = Ready("i", "cgroup", 2, [], 200, True, 5)
    found = msgspec.msgpack.decode(msgspec.msgpack.encode(new), type=earlier)
    assert found == earlier("i", "cgroup", 2, [], 200, True)
