"""Provides system calls that some builds of Python lack.

Python has `os.pidfd_open`, `os.memfd_create` and others only if the C library that it was built
with has them. Conda builds Python with a C library of 2012, so that it runs on old machines. At run
time such a Python uses the C library of the machine, and these functions call that directly.
"""

from __future__ import annotations

import ctypes
import os
import signal
import struct
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache

_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434
_MFD_CLOEXEC = 1
_SYNC_FILE_RANGE_WRITE = 2
_PR_SET_PDEATHSIG, _PR_SET_NO_NEW_PRIVS = 1, 38
_OPENAT2, _RESOLVE_NO_MAGICLINKS, _RESOLVE_BENEATH = 437, 0x02, 0x08
_RESOLVE_NO_SYMLINKS, _AT_FDCWD = 0x04, -100
_CAPABILITY_VERSION = 0x20080522
_SPAWN_SETSIGDEF, _SPAWN_SETSIGMASK, _SPAWN_SETSID = 0x04, 0x08, 0x80
#: Buffer size in bytes, larger than any structure of <spawn.h> and <signal.h> (336 in glibc).
_STRUCT_SIZE = 512
_PR_CAPBSET_DROP, _PR_SET_CHILD_SUBREAPER, _CAP_DAC_OVERRIDE = 24, 36, 1
_CLONE_NEWNS, _CLONE_NEWUSER, _MS_REC, _MS_SLAVE = 0x0002_0000, 0x1000_0000, 0x4000, 0x80000


def pidfd_open(pid: int) -> int:
    """Returns a descriptor that becomes readable when the process ends. Raises OSError."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _call(_libc().syscall, _PIDFD_OPEN, pid, 0)


def pidfd_send_signal(fd: int, number: int) -> None:
    """Sends a signal to a process. Raises OSError, and ProcessLookupError if it has ended."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(fd, number)
    else:
        _call(_libc().syscall, _PIDFD_SEND_SIGNAL, fd, int(number), None, 0)


def parent_death_hook() -> Callable[[], None]:
    """Returns a `preexec_fn` that has the child killed when the calling thread ends. It takes no
    locks, so it is safe in a process with threads."""
    prctl, parent = _libc().prctl, os.getpid()

    def prepare() -> None:
        _call(prctl, _PR_SET_PDEATHSIG, int(signal.SIGKILL))
        if os.getppid() != parent:
            os._exit(1)

    return prepare


def memfd_create(name: str) -> int:
    """Returns the descriptor of a new file in memory. Raises OSError."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    return _call(_libc().memfd_create, name.encode(), _MFD_CLOEXEC)


def start_writeback(fd: int) -> None:
    """Asks Linux to begin writing a file to the disk. It doesn't wait, and promises nothing."""
    if hasattr(_libc(), "sync_file_range"):
        whole = ctypes.c_int64(0)
        _libc().sync_file_range(fd, whole, whole, _SYNC_FILE_RANGE_WRITE)


def system_call(number: int, *arguments: int | bytes | ctypes.c_size_t | None) -> int:
    """Raises OSError."""
    return _call(_libc().syscall, number, *arguments)


def open_beneath(folder: int, path: str, flags: int, mode: int) -> int:
    """Opens a relative path that doesn't leave the folder. Raises OSError: EXDEV if it does."""
    return _openat2(folder, path, flags, mode, _RESOLVE_BENEATH | _RESOLVE_NO_MAGICLINKS)


def open_without_links(path: str, flags: int, mode: int = 0) -> int:
    """Raises OSError: ELOOP if any part of the path is a link."""
    return _openat2(_AT_FDCWD, path, flags, mode, _RESOLVE_NO_SYMLINKS)


def _openat2(folder: int, path: str, flags: int, mode: int, resolve: int) -> int:
    creates = flags & os.O_CREAT or flags & os.O_TMPFILE == os.O_TMPFILE
    mode = mode & 0o7777 if creates else 0
    how = struct.pack("3Q", flags | os.O_CLOEXEC, mode, resolve)
    return system_call(_OPENAT2, folder, _encode_text(path), how, ctypes.c_size_t(len(how)))


def forbid_new_privileges() -> None:
    """From now on, setuid programs and capabilities of files have no effect."""
    _call(_libc().prctl, _PR_SET_NO_NEW_PRIVS, *map(ctypes.c_size_t, (1, 0, 0, 0)))


def drop_capabilities() -> None:
    _call(_libc().capset, struct.pack("2I", _CAPABILITY_VERSION, 0), bytes(24))


def make_root_obey_modes() -> None:
    """The programs that this process starts can't write to write-protected files and folders."""
    _call(_libc().prctl, _PR_CAPBSET_DROP, *map(ctypes.c_size_t, (_CAP_DAC_OVERRIDE, 0, 0, 0)))


def become_subreaper() -> None:
    """Makes this process the parent of all descendants that lose theirs."""
    _call(_libc().prctl, _PR_SET_CHILD_SUBREAPER, *map(ctypes.c_size_t, (1, 0, 0, 0)))


def unshare_mounts() -> None:
    """Gives a process without threads mounts of its own, and the right to add some."""
    uid, gid = os.geteuid(), os.getegid()
    _call(_libc().unshare, _CLONE_NEWNS | (_CLONE_NEWUSER if uid else 0))
    maps = {"setgroups": "deny", "uid_map": f"{uid} {uid} 1", "gid_map": f"{gid} {gid} 1"}
    for name, text in maps.items() if uid else ():
        with open(f"/proc/self/{name}", "w") as file:
            file.write(text)
    mount("none", "/", "", _MS_REC | _MS_SLAVE)


def mount(source: str, path: str, kind: str, flags: int, options: str = "") -> None:
    names = map(os.fsencode, (source, path, kind))
    _call(_libc().mount, *names, ctypes.c_size_t(flags), options.encode() or None)


class SessionSpawner:
    """Starts programs in sessions of their own and with no signal blocked, like `os.posix_spawn`
    with `setsid`."""

    def __init__(self, streams: Sequence[int], defaults: Iterable[int]) -> None:
        """`streams` are the descriptors that become stdout and stderr. `defaults` are signals that
        get their default handler."""
        self.streams = streams
        self._actions = [(os.POSIX_SPAWN_DUP2, fd, target) for target, fd in enumerate(streams, 1)]
        self._defaults = frozenset(defaults)
        self._native: tuple[ctypes.Array[ctypes.c_char], ctypes.Array[ctypes.c_char]] | None = None

    def spawn(self, program: str, argv: list[str], env: Mapping[str, str]) -> int:
        """Starts the program and returns its PID. Raises OSError or ValueError."""
        if self._native is None:
            try:
                return os.posix_spawn(
                    program, argv, env, file_actions=self._actions,
                    setsid=True, setsigmask=(), setsigdef=self._defaults,
                )  # fmt: skip
            except NotImplementedError:
                self._native = self._make_native_arguments()
        return self._spawn_native(program, argv, env)

    def __del__(self) -> None:
        # The C library has allocated the file actions.
        if self._native is not None:
            _libc().posix_spawn_file_actions_destroy(self._native[1])

    def _make_native_arguments(
        self,
    ) -> tuple[ctypes.Array[ctypes.c_char], ctypes.Array[ctypes.c_char]]:
        """Returns the attributes and file actions for the C library."""
        libc = _libc()
        attributes, actions = (ctypes.create_string_buffer(_STRUCT_SIZE) for _ in range(2))
        signals = ctypes.create_string_buffer(_STRUCT_SIZE)
        flags = _SPAWN_SETSID | _SPAWN_SETSIGMASK | _SPAWN_SETSIGDEF
        libc.sigemptyset(signals)
        _check(libc.posix_spawnattr_init(attributes))
        _check(libc.posix_spawnattr_setflags(attributes, ctypes.c_short(flags)))
        _check(libc.posix_spawnattr_setsigmask(attributes, signals))
        for number in self._defaults:
            libc.sigaddset(signals, int(number))
        _check(libc.posix_spawnattr_setsigdefault(attributes, signals))
        _check(libc.posix_spawn_file_actions_init(actions))
        for _, fd, target in self._actions:
            _check(libc.posix_spawn_file_actions_adddup2(actions, fd, target))
        return attributes, actions

    def _spawn_native(self, program: str, argv: list[str], env: Mapping[str, str]) -> int:
        assert self._native is not None
        attributes, actions = self._native
        pid = ctypes.c_int()
        number = _libc().posix_spawn(
            ctypes.byref(pid), _encode_text(program), actions, attributes,
            _encode_texts(argv), _encode_texts(f"{name}={value}" for name, value in env.items()),
        )  # fmt: skip
        _check(number, program)
        return pid.value


@cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def _call(
    function: ctypes._NamedFuncPointer, *arguments: int | bytes | ctypes.c_size_t | None
) -> int:
    result = int(function(*arguments))
    if result < 0:
        _check(ctypes.get_errno())
    return result


def _check(number: int, path: str | None = None) -> None:
    if number:
        raise OSError(number, os.strerror(number), path)


def _encode_text(text: str) -> bytes:
    data = os.fsencode(text)
    if b"\0" in data:
        raise ValueError("embedded null byte")
    return data


def _encode_texts(texts: Iterable[str]) -> ctypes.Array[ctypes.c_char_p]:
    """Returns the texts as a C array that ends with a null pointer."""
    found = [*map(_encode_text, texts), None]
    return (ctypes.c_char_p * len(found))(*found)
