"""Finds the node of this user, with its API token.

A node writes `<state>/nodes/<host>_<port>.json` (mode 0600, in a folder with mode 0700) when it is
ready, and deletes the file when it stops. A token is sent
only to the address for which it was published, and only while the process that published it is
running: another process on that port does not get it. No token is sent over a network without TLS.
Tokens are never logged.

The process is identified by its id and start time. A task runs in a PID namespace of its own, where
the id of the node has no meaning. There the node counts as running while it holds the lock on its
file.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct

from grampus.config import DEFAULT_SERVER, Listen
from grampus.domain.scalars.loopback import is_local_host
from grampus.errors import FolderError, UsageError
from grampus.http_client.address import Address
from grampus.sdk.http.saved_logins import SavedLogin, fingerprint, read_logins
from grampus.system.portable import IS_LINUX, is_own_file, lock_file
from grampus.system.text_files import decode_text

MAX_TOKEN_BYTES = 4096
#: Hosts that a canonical URL replaces, each with its replacement.
_LOOPBACK = {"0.0.0.0": "127.0.0.1", "::": "::1", "localhost": "127.0.0.1"}
#: Descriptors of the files that this process has published. Each is locked until `withdraw`.
_locked_files: dict[Path, int] = {}


class NodeFile(Struct, frozen=True):
    """The content of a node's file, for other processes of the same user."""

    url: str
    token: str
    pid: int
    #: File with the certificate authority of the node; "" without TLS.
    ca: str = ""
    #: Start time of the process, in clock ticks after the boot. Another process may get the same
    #: id later.
    born: int = 0
    #: The PID namespace of `pid` and the network namespace of `url`, as inode numbers; 0 when
    #: unknown.
    pids: int = 0
    net: int = 0

    def __repr__(self) -> str:
        return f"NodeFile(url={self.url!r}, pid={self.pid})"


def publish(state: Path, url: str, token: str, pid: int, ca: Path | None = None) -> Path:
    """Writes the file of the node at `url`, and returns its path. Replaces the file of an earlier
    node at the same address. Raises FolderError."""
    try:
        node = NodeFile(
            canonical(url), token, pid, str(ca or ""), _start_time(pid), _namespace("pid"),
            _namespace("net"),
        )  # fmt: skip
        return _publish(state, node)
    except OSError as error:
        raise FolderError(
            f"the state folder {state} cannot be used: {error.strerror} ({error.filename}): "
            "choose another with GRAMPUS_STATE"
        ) from error


def _publish(state: Path, node: NodeFile) -> Path:
    folder = state / "nodes"
    state.mkdir(parents=True, exist_ok=True, mode=0o700)
    folder.mkdir(exist_ok=True, mode=0o700)
    folder.chmod(0o700)
    path = _path(state, node.url)
    partial_file = folder / f".{path.name}.{node.pid}"
    partial_file.unlink(missing_ok=True)
    fd = os.open(partial_file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(fd, "wb") as file:
        file.write(msgspec.json.encode(node))
        file.flush()
        partial_file.replace(path)
        if node.pid == os.getpid():
            _lock(path, os.dup(fd))
    return path


def _path(state: Path, url: str) -> Path:
    """Returns the path of the file of the node at `url`."""
    host = urlsplit(canonical(url)).hostname
    return state / "nodes" / f"{host}_{_port(url)}.json"


def _lock(path: Path, fd: int) -> None:
    """Locks the file `path`, which is open as `fd`, until `_unlock` or the end of this process."""
    _unlock(path)
    _locked_files[path] = fd
    with suppress(OSError):  # Some file systems have no locks. Tasks do not find the node there.
        lock_file(fd, is_shared=False)


def _unlock(path: Path) -> None:
    with suppress(KeyError):
        os.close(_locked_files.pop(path))


def withdraw(state: Path, url: str, pid: int) -> None:
    """Deletes the file of the node at `url` if process `pid` has written it."""
    path = _path(state, url)
    node = _read_node(path)
    if node is not None and node.pid == pid:
        path.unlink(missing_ok=True)
        _unlock(path)


def find_servers(
    state: Path,
    servers: Sequence[str] = (),
    token: str | None = None,
    token_file: Path | None = None,
    environ: Mapping[str, str] | None = None,
    ca: Path | None = None,
    cluster: Sequence[Listen] = (),
) -> tuple[Address, ...]:
    """Returns the addresses to try, in this order, each with its token, or None without one.

    `servers`: URLs. Without them, the addresses of `cluster`; without both, the servers of the only
    cluster that runs on this machine, or else those of the newest `grampus login`, or else the
    default address.
    `token`: default is the content of `token_file`, then GRAMPUS_TOKEN, then the saved login, then
    what the node has published. Tasks never use the logins of their system user.
    Raises UsageError for an invalid token or token file, when several nodes run here and none was
    chosen, and when a token would be sent over a network without TLS.
    """
    env = os.environ if environ is None else environ
    given: str | None = token or None
    if given is None:
        # A token that was pasted into the settings of a CI system often ends with a newline.
        pasted = env.get("GRAMPUS_TOKEN", "").strip()
        given = read_token(token_file) if token_file else pasted or None
    if given is not None and not (given.isascii() and given.isprintable()):
        raise UsageError("the token contains characters that are not printable ASCII")
    published = running_nodes(state)
    logins = [] if "GRAMPUS_RUN" in env else read_logins(state)
    if not servers and cluster:
        servers = [_url_of(at, published) for at in cluster]
    elif not servers:
        # The token of a local node that has stopped must not go to another cluster.
        saved = logins[0].urls if logins and (not given or given.startswith("grampus_")) else ()
        if saved and canonical(saved[0]) in (node.url for node in published):
            servers = saved
        else:
            servers = _default_servers(published) or saved or [_stopped_server(state)]
    known = {node.url: node for node in published}
    return tuple(_address(url, given, ca, known.get(canonical(url)), logins) for url in servers)


def _url_of(at: Listen, published: list[NodeFile]) -> str:
    """Returns the URL of a server of the configured cluster: the published one for a node of this
    machine, else https, because servers of a cluster use TLS."""
    for scheme in ("http", "https"):
        if any(node.url == canonical(f"{scheme}://{at}") for node in published):
            return f"{scheme}://{at}"
    return f"http://{at}" if is_local_host(at.host) else f"https://{at}"


def _address(
    url: str, token: str | None, ca: Path | None, node: NodeFile | None, logins: list[SavedLogin]
) -> Address:
    """Returns the address with the token and authority that were given, or else those of a login,
    or else those of `node`."""
    login = next((one for one in logins if canonical(url) in map(canonical, one.urls)), None)
    if login is not None and (node is None or login.node == fingerprint(node.token)):
        token, ca = token or login.token, ca or (Path(login.ca) if login.ca else None)
    if node is not None:
        return Address(url, token or node.token, ca or (Path(node.ca) if node.ca else None))
    host = urlsplit(canonical(url)).hostname or ""
    if token is not None and url.startswith("http:") and not is_local_host(host):
        raise UsageError(
            f"over {url} the token would be sent in the clear: write https://, or use ssh -L and"
            " 127.0.0.1"
        )
    return Address(url, token, ca)


def running_nodes(state: Path) -> list[NodeFile]:
    """Returns the nodes of this user whose process is running, sorted by port and address."""
    files = (state / "nodes").glob("*.json")
    nodes = [node for node in map(partial(_read_node, alive=True), files) if node is not None]
    return sorted(nodes, key=lambda node: (_port(node.url), node.url))


def read_token(path: Path) -> str:
    """Returns the first line of a file. Raises UsageError when it is not a token."""
    try:
        with path.open("rb") as file:
            token = decode_text(file.read(MAX_TOKEN_BYTES), str(path)).partition("\n")[0].strip()
    except OSError as error:
        raise UsageError(f"the token file {path} cannot be read: {error.strerror}") from error
    if not token or not token.isascii() or not token.isprintable():
        raise UsageError(
            f"the token file {path} contains no token: it has to be one line of printable ASCII"
        )
    return token


def canonical(url: str) -> str:
    """Returns `url` as scheme://host:port/path, so that URLs of one address are equal."""
    parts = urlsplit(url)
    host = (parts.hostname or "").lower()
    host, path = _LOOPBACK.get(host, host), parts.path.rstrip("/")
    return f"{parts.scheme}://{f'[{host}]' if ':' in host else host}:{_port(url)}{path}"


def _default_servers(published: list[NodeFile]) -> list[str]:
    """Returns the URLs to use when none are given, [] if no node runs. Raises UsageError if several
    nodes run and none of them is at the default address."""
    urls = [node.url for node in published]
    if len({node.token for node in published}) == 1:
        return urls  # One node, or servers of one cluster, which have the same token.
    if not urls:
        return []
    if DEFAULT_SERVER in urls:
        return [DEFAULT_SERVER]
    raise UsageError(f"several nodes run here, choose one with --server: {', '.join(urls)}")


def _stopped_server(state: Path) -> str:
    """Returns the URL of the only node that has ended without withdrawing its file, as after `kill
    -9`, because it will probably start there again. Otherwise returns the default address."""
    nodes = [_read_node(path) for path in (state / "nodes").glob("*.json")]
    urls = {node.url for node in nodes if node is not None}
    return urls.pop() if len(urls) == 1 else DEFAULT_SERVER


def _port(url: str) -> int:
    parts = urlsplit(url)
    return parts.port or (443 if parts.scheme == "https" else 80)


def _read_node(path: Path, alive: bool = False) -> NodeFile | None:
    """Returns the content of a node's file. None when it is missing or invalid, or when others than
    this user may have written or read it; with `alive` even when the node does not run."""
    try:
        with path.open("rb") as file:
            if not IS_LINUX or not is_own_file(file.fileno(), 0o077):
                return None
            node = msgspec.json.decode(file.read(MAX_TOKEN_BYTES * 2), type=NodeFile)
            return None if alive and not _is_running(node, file) else node
    except (OSError, msgspec.DecodeError):
        return None


def _is_running(node: NodeFile, file: BinaryIO) -> bool:
    """Returns True if the process that published the file is running."""
    if node.pids not in (0, _namespace("pid")):
        # In another network namespace, the same address belongs to another process.
        return node.net == _namespace("net") != 0 and _is_locked(file)
    try:
        os.kill(node.pid, 0)
    except (OSError, OverflowError):
        return False
    return node.pid > 0 and node.born in (0, _start_time(node.pid))


def _start_time(pid: int) -> int:
    """Returns the start time of a process in clock ticks after the boot; 0 when there is none, or
    when it is a zombie."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text("ascii", "replace").rpartition(")")[2].split()
        return 0 if fields[0] in ("Z", "X") else int(fields[19])
    except (OSError, ValueError, IndexError):
        return 0


def _is_locked(file: BinaryIO) -> bool:
    """Returns True if another process holds a lock on `file`."""
    try:
        lock_file(file.fileno(), is_shared=True)
    except BlockingIOError:
        return True
    except OSError:
        return False
    return False


def _namespace(kind: str) -> int:
    """Returns the inode number of a namespace of this process, "pid" or "net"; 0 when unknown."""
    try:
        return os.stat(f"/proc/self/ns/{kind}").st_ino
    except OSError:
        return 0
