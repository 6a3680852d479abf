"""Takes from Python what macOS doesn't have. The disk and the tools stay as on Linux."""

import builtins
import ctypes  # noqa: F401
import importlib
import io
import os
import sys
import sysconfig
import urllib.request  # noqa: F401

ONLY_LINUX = {
    "os": "sched_getaffinity O_TMPFILE O_PATH O_DIRECT fdatasync memfd_create pidfd_open pipe2"
    " posix_fadvise posix_fallocate copy_file_range splice eventfd getxattr listxattr",
    "time": "CLOCK_BOOTTIME",
    "socket": "TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_QUICKACK SO_PEERCRED AF_NETLINK SOCK_CLOEXEC",
    "select": "epoll EPOLLIN EPOLLPRI POLLRDHUP",
    "fcntl": "F_NOTIFY F_SETLEASE F_SETSIG F_SETPIPE_SZ",
    "signal": "SIGRTMIN pidfd_send_signal sigtimedwait",
    "resource": "prlimit",
}


def open_without_proc(file, *arguments, real=io.open, **options):
    if not isinstance(file, int) and os.fsdecode(file).startswith(("/proc/", "/sys/")):
        raise FileNotFoundError(2, "No such file or directory", file)
    return real(file, *arguments, **options)


# The standard library's own compiled parts are those of Linux.
sysconfig.get_config_vars()
for module, names in ONLY_LINUX.items():
    for name in names.split():
        vars(importlib.import_module(module)).pop(name, None)
sys.modules["shutil"]._copyxattr = lambda *arguments, **options: None
sys.modules.pop("selectors", None)
sys.modules.pop("tempfile", None)
builtins.open = io.open = open_without_proc
sys.platform = "darwin"
