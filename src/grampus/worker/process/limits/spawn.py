"""Starts a program or a fork in a cgroup, which `posix_spawn` cannot do."""

from __future__ import annotations

import errno
import os
import signal
from collections.abc import Callable, Iterable, Mapping, Sequence

from grampus.worker.process.limits.cgroups import AttemptCgroup

_NOT_ENTERED = 255


def fork_into(cgroup: AttemptCgroup, fork: Callable[[], int]) -> int:
    """Like `fork`, but the child is in the cgroup when this returns. Raises OSError."""
    reader, writer = os.pipe()
    with open(reader, "rb", 0) as answer:
        with open(writer, "wb", 0) as failure:
            if (pid := fork()) == 0:
                try:
                    cgroup.enter()
                except OSError:
                    failure.write(b"!")
                    os._exit(127)
                return 0
        if not answer.read(1):
            return pid
    os.waitpid(pid, 0)
    raise OSError(errno.EAGAIN, "it cannot enter its cgroup")


def spawn_in(
    cgroup: AttemptCgroup,
    streams: Sequence[int],
    defaults: Iterable[int],
    program: str,
    argv: list[str],
    env: Mapping[str, str],
) -> int:
    """Like `SessionSpawner.spawn`, whose constructor describes `streams` and `defaults`. The caller
    must have one thread."""
    if "\0" in "".join((*argv, *env, *env.values())):
        raise ValueError("embedded null byte")
    reader, writer = os.pipe()
    try:
        try:
            pid = os.fork()
            if pid == 0:
                code = errno.EINVAL
                try:
                    os.setsid()
                    for target, fd in enumerate(streams, 1):
                        os.dup2(fd, target)
                    for number in defaults:
                        signal.signal(number, signal.SIG_DFL)
                    code = _NOT_ENTERED
                    cgroup.enter()
                    code = errno.EINVAL
                    os.execve(program, argv, env)
                except OSError as error:
                    code = code if code == _NOT_ENTERED else error.errno or code
                finally:
                    try:
                        os.write(writer, bytes([code]))
                    finally:
                        os._exit(127)
        finally:
            os.close(writer)
        failure = os.read(reader, 1)  # A successful `execve` closes the pipe.
    finally:
        os.close(reader)
    if not failure:
        return pid
    os.waitpid(pid, 0)
    if failure[0] == _NOT_ENTERED:
        raise OSError(errno.EAGAIN, "it cannot enter its cgroup")
    raise OSError(failure[0], os.strerror(failure[0]))
