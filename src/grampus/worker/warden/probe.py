"""Tests whether shims work on this machine, by running an attempt that does nothing."""

from __future__ import annotations

import os
import select
import time
from contextlib import suppress

import msgspec

from grampus.system.team_files import TEAMS, open_for_task, team_key
from grampus.worker.process.containment import Containment, PidNamespace
from grampus.worker.process.isolation.walls import LANDLOCK, MOUNTS, Walls
from grampus.worker.process.shim import is_resource_error
from grampus.worker.process.slot import Slot
from grampus.worker.process.warden_messages import Ended, Launch

#: How long the test of a kind of containment may take, in seconds.
PROBE_TIMEOUT_S = 5.0
#: The same while attempts run, whose leases aren't checked meanwhile.
_CHECK_TIMEOUT_S = 1.0


def check_containment(containment: Containment, slot: Slot, lock: int) -> str:
    """Returns why an attempt does not succeed in this containment, or ""."""
    program = next((p for p in ("/bin/true", "/usr/bin/true") if os.path.exists(p)), "/bin/sh")
    argv = [program] if program != "/bin/sh" else [program, "-c", ":"]
    launch = Launch(0, argv, {}, "/", None, 0, "probe")
    try:
        end = _run(launch, containment, slot, lock, PROBE_TIMEOUT_S)
    except TimeoutError:
        return "its attempt did not end"
    except OSError as error:
        return error.strerror or str(error)
    if end is None:
        return "see the previous line"
    return "" if end.exit == 0 else end.error or f"its attempt ended with {end.exit}"


def check_shims(containment: Containment, slot: Slot, lock: int) -> str:
    """Returns why a new shim can't start and end an attempt, or "". A shim that is only slow, or
    that lacks processes or disk space, which a task may have used up, counts as working."""
    launch = Launch(0, ["/bin/sh", "-c", "kill -STOP $$"], {}, "/", 1, 100, "probe")
    try:
        end = _run(launch, containment, slot, lock, _CHECK_TIMEOUT_S)
    except TimeoutError:
        return ""
    except OSError as error:
        if is_resource_error(error):
            return ""
        return f"it can't start a process to supervise tasks: {error.strerror or error}"
    return "" if end else "the processes that supervise its tasks die (see worker/warden.log)"


def find_isolation(containment: Containment, slot: Slot, lock: int, folder: str) -> tuple[str, str]:
    """Returns how teams can be isolated, or "" and why they can't. A real attempt has to write its
    own file, and fail to open one in the worker's `folder`."""
    method = MOUNTS if isinstance(containment, PidNamespace) else LANDLOCK
    top = f"{folder}/{TEAMS}/{team_key('')}"
    own, marker = f"{top}/own", f"{top}/marker"
    argv = ["/bin/sh", "-c", 'true > written && ! true < "$0"', marker]
    launch = Launch(0, argv, {}, own, None, 0, "probe", walls=Walls(own, (folder,), (), (own,)))
    try:
        for each in (os.path.dirname(top), top, own):
            os.makedirs(each, 0o700, exist_ok=True)
        os.close(os.open(marker, os.O_CREAT, 0o600))
        os.close(open_for_task(own, os.O_PATH))
        end = _run(launch, containment, slot, lock, PROBE_TIMEOUT_S)
    except OSError as error:
        return "", f"its test of {method} has failed: {error.strerror or 'timed out'}"
    finally:
        with suppress(OSError):
            for name in os.listdir(own):
                os.unlink(f"{own}/{name}")
    if end is None or end.exit != 0:
        return "", f"its test of {method} has failed (see worker/warden.log)"
    return method, ""


def _run(
    launch: Launch, containment: Containment, slot: Slot, lock: int, timeout_s: float
) -> Ended | None:
    """Returns None if the shim dies. Blocks, and raises OSError and TimeoutError."""
    try:
        channel = slot.fork(containment, lock, walls=launch.walls)
        slot.start(launch, msgspec.msgpack.encode(launch), None)
        channel.flush()
        if not select.select([channel], [], [], timeout_s)[0]:
            raise TimeoutError
        answers = channel.receive()
        return msgspec.msgpack.decode(answers[0], type=Ended) if answers else None
    finally:
        slot.kill()
        while not slot.reap():
            time.sleep(0.001)
