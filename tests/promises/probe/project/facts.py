"""What a process can find out about itself and its files."""

import errno
import fcntl
import locale
import mmap
import os
import pwd
import re
import resource
import shutil
import signal
import stat
import sys
import tempfile
import time
from pathlib import Path

#: A file with an earlier time didn't get it from the clock.
RECENT = 1_750_000_000


def of_process():
    status = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    limits = [name for name in dir(resource) if name.startswith("RLIMIT_")]
    # They are a fact of their own, so that listing them doesn't excuse the rest of PATH.
    path, launchers = re.subn(r"[^:]*/ssh:", "", os.environ["PATH"])
    return {
        "variables": os.environ | {"PATH": path},
        "ssh launchers": launchers,
        "paths": {"cwd": os.getcwd(), "python": sys.executable, "tmp": tempfile.gettempdir()},
        "rights": {
            name: status[name].split()
            for name in ("Umask", "Uid", "Gid", "Groups", "CapEff", "NoNewPrivs", "Seccomp")
        },
        "limits": {name: resource.getrlimit(getattr(resource, name)) for name in limits},
        "priority": [os.nice(0), Path("/proc/self/oom_score_adj").read_text()],
        "cores": len(os.sched_getaffinity(0)),
        "signals": {
            "ignored": [x.name for x in signal.Signals if signal.getsignal(x) == signal.SIG_IGN],
            "handled": [x.name for x in signal.Signals if callable(signal.getsignal(x))],
            "blocked": sorted(signal.pthread_sigmask(signal.SIG_BLOCK, [])),
        },
        "streams": [stat.filemode(os.fstat(stream).st_mode)[0] for stream in range(3)],
        "encodings": [locale.getpreferredencoding(), sys.getfilesystemencoding()],
        "zone": time.tzname,
    }


def way_of_start():
    frame = sys._getframe()
    while frame := frame.f_back:
        if frame.f_globals.get("__name__", "").endswith("forkserver_main"):
            return "libraries" if "libraries: " in sys.orig_argv[-1] else "module"
    return "cold"


def of_tree(folder):
    """Describes a folder that `cases.write_tree` has filled."""
    found = {"listing": sorted(str(path.relative_to(folder)) for path in folder.rglob("*"))}
    for name in (".", *found["listing"]):
        seen = (folder / name).lstat()
        found[name] = {
            "mode": stat.filemode(seen.st_mode),
            "is own": seen.st_uid == os.getuid(),
            "time": "recent" if RECENT < seen.st_mtime < time.time() + 1 else int(seen.st_mtime),
        }
        if stat.S_ISREG(seen.st_mode):
            found[name] |= {"size": seen.st_size, "links": seen.st_nlink}
    return found


def _append(path):
    """Returns what a reader that has opened the file before sees of it."""
    with path.open() as reader:
        with path.open("a") as writer:
            writer.write("more")
        return reader.read()


def _lock_and_map(path):
    with path.open("r+b") as file:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        with mmap.mmap(file.fileno(), 0) as memory:
            memory[:1] = b"R"
    return path.read_text()


def _move_and_return(path, other):
    os.rename(path, other)
    os.rename(other, path)


def of_operations(folder):
    """Changes such a folder, and returns the result or the error of each operation."""
    rows, temporary = folder / "rows.txt", Path(tempfile.mkdtemp())
    operations = {
        "create": lambda: (folder / "new.txt").write_text("new"),
        "append": lambda: _append(rows),
        "lock and map": lambda: _lock_and_map(rows),
        "execute": lambda: os.spawnl(os.P_WAIT, folder / "run.sh", "run.sh"),
        "chmod": lambda: rows.chmod(0o600),
        "set time": lambda: os.utime(rows, (1, 1)),
        "link": lambda: os.link(rows, folder / "hard.txt"),
        "symlink": lambda: os.symlink("rows.txt", folder / "soft.txt"),
        "replace": lambda: os.replace(folder / "new.txt", rows),
        "rename a folder": lambda: _move_and_return(folder / "part", folder / "claimed"),
        "rename the top": lambda: _move_and_return(folder, "moved"),
        "move out": lambda: _move_and_return(rows, "moved"),
        "move to tmp": lambda: _move_and_return(rows, temporary / "moved"),
        "remove a folder": lambda: shutil.rmtree(folder / "part"),
    }
    results = {}
    for name, operation in operations.items():
        try:
            results[name] = operation() or "works"
        except OSError as error:
            results[name] = errno.errorcode[error.errno]
    return results


def of_machine(folder):
    """Returns the conditions that `needs` can name in `differences.toml`."""
    has_includes = os.geteuid() != 0 and any(Path("/etc/ssh/ssh_config.d").glob("*.conf"))
    needs_help = bool(shutil.which("ssh")) and (has_includes or not _can_list_home())
    return {"overlay": _is_overlay(folder), "ssh that fails": needs_help}


def _can_list_home():
    try:
        os.listdir(pwd.getpwuid(os.geteuid()).pw_dir)
    except OSError:
        return False
    return True


def _is_overlay(folder):
    mounts = map(str.split, Path("/proc/self/mounts").read_text().splitlines())
    places = os.getcwd(), str(folder.resolve())
    return any(kind == "overlay" and place in places for _, place, kind, *_ in mounts)
