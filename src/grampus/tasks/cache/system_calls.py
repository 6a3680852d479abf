"""The system calls at which a watched task stops, and the seccomp filter that selects them."""

from __future__ import annotations

import struct

#: For each machine: its column in `CALLS`, and its AUDIT_ARCH value.
MACHINES = {"x86_64": (0, 0xC000003E), "aarch64": (1, 0xC00000B7)}
#: Calls from this number on are newer than this table, so nobody knows what they read.
FIRST_UNKNOWN = 470

#: By name: the numbers on x86-64 and ARM64, and the leading arguments. `p` is a path, and `d` the
#: descriptor of the folder that the next path is relative to.
CALLS: dict[str, tuple[tuple[int, int | None], str]] = {
    "open": ((2, None), "p"),
    "creat": ((85, None), "p"),
    "openat": ((257, 56), "dp"),
    "openat2": ((437, 437), "dp"),
    "execve": ((59, 221), "p"),
    "execveat": ((322, 281), "dp"),
    "stat": ((4, None), "p"),
    "lstat": ((6, None), "p"),
    "newfstatat": ((262, 79), "dp"),
    "statx": ((332, 291), "dp"),
    "statfs": ((137, 43), "p"),
    "access": ((21, None), "p"),
    "faccessat": ((269, 48), "dp"),
    "faccessat2": ((439, 439), "dp"),
    "readlink": ((89, None), "p"),
    "readlinkat": ((267, 78), "dp"),
    "chdir": ((80, 49), "p"),
    "truncate": ((76, 45), "p"),
    "mkdir": ((83, None), "p"),
    "mkdirat": ((258, 34), "dp"),
    "mknod": ((133, None), "p"),
    "mknodat": ((259, 33), "dp"),
    "rmdir": ((84, None), "p"),
    "unlink": ((87, None), "p"),
    "unlinkat": ((263, 35), "dp"),
    "rename": ((82, None), "pp"),
    "renameat": ((264, 38), "dpdp"),
    "renameat2": ((316, 276), "dpdp"),
    "link": ((86, None), "pp"),
    "linkat": ((265, 37), "dpdp"),
    "symlink": ((88, None), "-p"),
    "symlinkat": ((266, 36), "-dp"),
    "chmod": ((90, None), "p"),
    "fchmodat": ((268, 53), "dp"),
    "fchmodat2": ((452, 452), "dp"),
    "chown": ((92, None), "p"),
    "lchown": ((94, None), "p"),
    "fchownat": ((260, 54), "dp"),
    "utime": ((132, None), "p"),
    "utimes": ((235, None), "p"),
    "futimesat": ((261, None), "dp"),
    "utimensat": ((280, 88), "dp"),
    "setxattr": ((188, 5), "p"),
    "lsetxattr": ((189, 6), "p"),
    "setxattrat": ((463, 463), "dp"),
    "removexattr": ((197, 14), "p"),
    "lremovexattr": ((198, 15), "p"),
    "removexattrat": ((466, 466), "dp"),
    "getdents": ((78, None), ""),
    "getdents64": ((217, 61), ""),
    "socket": ((41, 198), ""),
    "connect": ((42, 203), ""),
    "bind": ((49, 200), ""),
    "listen": ((50, 201), ""),
    # After these, the watcher can't tell what the task reads.
    "io_uring_setup": ((425, 425), ""),
    "open_by_handle_at": ((304, 265), ""),
    "chroot": ((161, 51), ""),
    "pivot_root": ((155, 41), ""),
    "mount": ((165, 40), ""),
    "move_mount": ((429, 429), ""),
    "setns": ((308, 268), ""),
    "msgget": ((68, 186), ""),
    "mq_open": ((240, 180), ""),
}
_LOAD, _IF_EQUAL, _IF_AT_LEAST, _RETURN = 0x20, 0x15, 0x35, 0x06
_ALLOW, _TRACE = 0x7FFF0000, 0x7FF00000
_NUMBER_OFFSET, _ARCHITECTURE_OFFSET = 0, 4


def call_names(machine: str) -> dict[int, str]:
    """Returns the watched calls of a machine by number."""
    column = MACHINES[machine][0]
    return {number: name for name, (numbers, _) in CALLS.items() if (number := numbers[column])}


def filter_steps(machine: str) -> list[bytes]:
    """Returns a BPF program that stops at watched calls, at unknown ones, and at all calls of
    another architecture. It denies nothing."""
    numbers = list(call_names(machine))
    steps = [
        (_LOAD, 0, 0, _ARCHITECTURE_OFFSET),
        (_IF_EQUAL, 0, len(numbers) + 3, MACHINES[machine][1]),
        (_LOAD, 0, 0, _NUMBER_OFFSET),
        (_IF_AT_LEAST, len(numbers) + 1, 0, FIRST_UNKNOWN),
        *((_IF_EQUAL, len(numbers) - i, 0, number) for i, number in enumerate(numbers)),
        (_RETURN, 0, 0, _ALLOW),
        (_RETURN, 0, 0, _TRACE),
    ]
    return [struct.pack("HBBI", *step) for step in steps]
