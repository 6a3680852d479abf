"""The audit events and the functions through which Python code has effects."""

from __future__ import annotations

from grampus.system.clocks import CLOCKS
from grampus.tasks.effects.kinds import Kind


def _each(owner: str, names: str, kind: Kind) -> dict[str, Kind]:
    return {f"{owner}.{name}": kind for name in names.split()}


EVENTS = {
    "open": Kind.READ,
    **_each("os", "listdir scandir", Kind.READ),
    **_each("os", "chmod chown link remove rename rmdir setxattr symlink", Kind.WRITE),
    **_each("os", "truncate utime", Kind.WRITE),
    "os.mkdir": Kind.FOLDER,
    **_each("os", "exec fork forkpty posix_spawn spawn system", Kind.PROGRAM),
    "subprocess.Popen": Kind.PROGRAM,
    **_each("socket", "bind connect getaddrinfo gethostbyname sendmsg sendto", Kind.NETWORK),
    "http.client.send": Kind.NETWORK,  # Its connection may be open already.
    "socket.gethostname": Kind.MACHINE,
    **_each("_thread", "start_new_thread start_joinable_thread", Kind.THREAD),
    "sqlite3.connect": Kind.DATABASE,
    "os.kill": Kind.SIGNAL,
    "ctypes.dlsym": Kind.COMPILED,
}
#: These have no audit event, so they get stand-ins. So do all functions of NumPy's generator.
FUNCTIONS = {
    **{path: Kind.CLOCK for path in CLOCKS if path.startswith(("time.", "datetime."))},
    **_each("time", "monotonic monotonic_ns perf_counter perf_counter_ns", Kind.TIMER),
    **_each("time", "process_time process_time_ns thread_time thread_time_ns", Kind.TIMER),
    "os.times": Kind.TIMER,
    "time.sleep": Kind.SLEEP,
    **_each("os", "urandom getrandom", Kind.RANDOM),
    **_each("os", "getpid getppid", Kind.PROCESS),
    **_each("os", "getlogin uname cpu_count sched_getaffinity", Kind.MACHINE),
    "platform.uname": Kind.MACHINE,
    **_each("os", "getloadavg statvfs", Kind.LOAD),
    **_each("os", "mkfifo mknod", Kind.WRITE),
    **_each("os", "stat lstat access readlink", Kind.LOOKUP),
    "tempfile.gettempdir": Kind.TMPDIR,
    "uuid.uuid1": Kind.RANDOM,
    "random._urandom": Kind.RANDOM,
    **_each("random", "random getrandbits Random.random Random.getrandbits", Kind.SEEDED_DRAW),
    **_each("random", "seed Random.seed", Kind.SEED),
    **_each("os._Environ", "__getitem__ __iter__", Kind.VARIABLE),
}
#: Packages and functions that always end in one of the above, for code that ran unwatched.
CALLERS = {
    "secrets": Kind.RANDOM,
    **_each("uuid", "uuid1 uuid4 uuid7", Kind.RANDOM),
    **_each("tempfile", "mkdtemp mkstemp mktemp", Kind.RANDOM),
    "faker": Kind.SEEDED_DRAW,
    **_each("sqlalchemy", "execute scalar scalars query get_table_names", Kind.DATABASE),
    **_each("pandas", "read_sql read_sql_query read_sql_table", Kind.DATABASE),
    "subprocess": Kind.PROGRAM,
    "os.popen": Kind.PROGRAM,
    "shutil.disk_usage": Kind.LOAD,
    "urllib.urlopen": Kind.NETWORK,
    "socket.create_connection": Kind.NETWORK,
    **_each("requests", "get post request", Kind.NETWORK),
    **_each("httpx", "get post request", Kind.NETWORK),
}
NUMPY_RANDOM = "numpy.random"


def kind_of(path: str) -> Kind:
    """Returns the kind of a function that has a stand-in, before its arguments are known."""
    return FUNCTIONS.get(path) or (Kind.SEED if path.endswith(".seed") else Kind.SEEDED_DRAW)
