"""Reads all settings of Grampus into one immutable value. No other module reads them; other code
receives a `Config`.

Later sources override earlier ones: default, `$XDG_CONFIG_HOME/grampus/grampus.toml`,
`DATA/grampus.toml`, environment (`GRAMPUS_SLOTS`, ...), command line. Each value remembers its
source. All problems are reported at once, with file, line and the most similar name. Secrets are
not settings: see `sdk.http.discovery`.
"""

from __future__ import annotations

import difflib
import ipaddress
import os
import re
import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from grampus.errors import InvalidInput, Problem, UsageError
from grampus.system import user_folders, worker_settings
from grampus.system.portable import cpu_count, host_name
from grampus.system.text_files import decode_text
from grampus.system.toml_limits import TOML_LIMIT, load_toml

DEFAULT_SERVER = "http://127.0.0.1:8470"
FILE = "grampus.toml"
BUCKET_FILE = "bucket.toml"
MOVE_SETTING = (
    "move that line above the file's first [table]. If you meant a team or a label, put its name"
    " in quotes"
)
DEFAULT_NOTES_LIMIT = 10 << 30
CONTAINMENTS = ("auto", "pid-namespace", "cgroup", "subreaper")
LOG_LEVELS, LOG_FORMATS = ("debug", "info", "warning", "error"), ("text", "json")
_UNITS = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000}
_DURATION = re.compile(r"(?:\d{1,9}(?:ms|s|m|h|d|w))+\Z")
_BYTES = {"": 1, "M": 10**6, "Mi": 2**20, "G": 10**9, "Gi": 2**30, "T": 10**12, "Ti": 2**40}
_SIZE = re.compile(r"(\d{1,6}(?:\.\d{1,3})?(?= ?[MGT])|\d{1,15}\Z) ?((?:[MGT]i?B?)?)\Z", re.ASCII)
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}\Z")
_VARIABLE = re.compile(r"[A-Za-z_*?][A-Za-z0-9_*?]{0,199}\Z")
_DOMAIN = re.compile(r"(?:[a-z0-9][a-z0-9-]{0,62}\.)*[a-z][a-z0-9-]{0,62}\Z")
_LISTEN = re.compile(r"(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9.-]+):(\d{1,5})\Z")
_ORIGIN = r"https?://(?:\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+)(?::(\d{1,5}))?"
#: Behind a proxy, a server can have a path. `/api` is always a mistake, because clients add it.
_SERVER = re.compile(rf"{_ORIGIN}(?!.*/api/v1)(?!/api\Z)(?:/[A-Za-z0-9._~%-]+)*\Z")
#: How far the default port of kernels' pages is from the `listen` port.
PAGES_DISTANCE = 8


class Listen(Struct, frozen=True):
    """The address where a node listens: `port` for HTTP, the next port for other nodes. 0 is any
    free port."""

    host: str
    port: int

    @property
    def node_port(self) -> int:
        return self.port + 1 if self.port else 0

    @classmethod
    def of_nodes(cls, host: str, node_port: int) -> Listen:
        """Returns the address of a server whose port for other nodes is `node_port`."""
        return cls(host, node_port - 1)

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class Config(Struct, frozen=True, kw_only=True):
    """All settings. Durations are in milliseconds."""

    #: The data folder of the node.
    data: Path
    #: Folder that the commands of this user share: addresses and tokens of nodes, crash reports.
    state: Path
    listen: Listen
    #: The host at which others reach this server; None means that of `listen`.
    advertise: str | None
    #: Further host names and addresses in the server's certificate.
    tls_names: tuple[str, ...]
    #: Port of services and notebooks, at the host of `listen`; 0 is any free port. None means the
    #: second port after that of `listen`.
    gateway: int | None
    #: Port at which a worker passes on requests to its services and notebooks; 0 is any free port.
    #: None means 8473 or the next free one.
    relay: int | None
    #: Port of the Workbench once there are users; 0 is any free port. None means the ninth port
    #: after that of `listen`.
    workbench: int | None
    #: Port of the web pages that kernels serve. None means the `listen` port plus 8.
    pages: int | None
    #: Browsers reach each service at a host of its own in this domain; None means at the server's.
    service_domain: str | None
    #: File in which the gateway writes a line for each request; None for no such file.
    access_log: Path | None
    #: Addresses and networks of the proxies whose `X-Forwarded-…` headers the gateway believes.
    trusted_proxies: tuple[str, ...]
    #: Folder in which a server keeps copies of logs; None means `logs` in the data folder.
    log_dir: Path | None
    #: Level of the node's own log; None means `warning` for `grampus up`, and otherwise `info`.
    log_level: str | None
    log_format: str
    #: Address of the web console in messages to people; None means that of the API.
    url: str | None
    #: The public addresses of the gateways behind a proxy, without a path.
    gateway_url: str | None
    workbench_url: str | None
    pages_url: str | None
    #: True if a server may take part in the migration of a stopped cluster that skips a release.
    migrate: bool
    #: Name of the node.
    name: str
    #: Group of the node's worker.
    group: str
    #: Number of slots of the node's worker: how many attempts can run at once.
    slots: int
    #: True if Python tasks can start from a process that has already imported their module.
    warm: bool
    #: How the worker contains the processes of an attempt; `auto` selects the best available
    #: mechanism.
    containment: str
    #: Whether `grampus up` hides its token and ledger from tasks once it has users. None means yes,
    #: unless it got its first user under a release without this setting.
    hide_data: bool | None
    #: Names and patterns of further environment variables that the worker passes to its tasks.
    pass_env: tuple[str, ...]
    #: With isolation, the paths that only some teams see, as `PATTERN=PATH`.
    team_paths: tuple[str, ...]
    #: The GPUs that the worker offers: `all`, `none`, or numbers and UUIDs with commas.
    gpus: str
    #: What shows that a GPU is used outside of Grampus: `processes`, `memory` or `never`.
    gpu_in_use: str
    #: Labels of the worker, each as NAME=VALUE.
    labels: tuple[str, ...]
    #: The size of memory and the number of processors that tasks can book, or `all`.
    memory: str
    cpu: str
    #: The cgroup below which the worker limits attempts: `auto`, `systemd`, `none`, or a path.
    cgroup: str
    #: Absolute path of the directory for the checkpoints of tasks; None means one in the data
    #: folder.
    checkpoint_dir: str | None
    #: The host at which other members of a gang reach this machine; None means the address from
    #: which the worker reaches its server.
    address: str | None
    #: Time for which finished runs and their logs are kept.
    retention: int
    #: Time for which the runs of experiments are kept, with their curves and artifacts.
    experiment_retention: int
    #: Time after which the kernels and terminals of an unreachable worker are ended.
    lost_kernel_timeout: int
    #: How long a health condition lasts before it raises an alert.
    alert_delay: int
    #: Maximum size of all notes with their versions, in bytes.
    notes_limit: int
    #: File with the server's credentials for the bucket; None means one in the data folder.
    bucket_credentials: Path | None
    #: Size up to which a server keeps copies of blobs that are in the bucket, in bytes.
    bucket_cache: int
    #: Whether the server takes automatic backups, how often, and how many it keeps.
    backups: bool
    backup_interval: int
    backup_keep: int
    #: Their folder; None means the bucket, or else `backups` in the data folder.
    backup_dir: Path | None
    #: Maximum time between TERM and KILL when a node stops. A shorter `grace` of a task counts.
    kill_grace: int
    #: `[cluster] servers`: where the servers listen. Used by nodes that join, and by clients
    #: without `server`.
    cluster_servers: tuple[Listen, ...]
    #: Servers that a client tries one after the other; () means the local node of this user.
    server: tuple[str, ...]
    #: File with the token of the client.
    token_file: Path | None
    #: File with the certificate authority that the client trusts. None means that of the local
    #: node, or else those of the system.
    ca: Path | None
    #: Certificate of the API that browsers know, and its key. None means that the API has only the
    #: certificate of the cluster's authority, or that the key is in the same file.
    tls_certificate: Path | None
    tls_key: Path | None
    #: Source of each setting, as text for people.
    sources: dict[str, str]
    #: Describes each setting that a file has inside a table, where it has no effect.
    misplaced: tuple[str, ...] = ()

    def log_folder(self, node: str) -> Path:
        """Returns the folder for copies of logs of the server with this id. Servers may share a
        `log_dir`."""
        return self.data / "logs" if self.log_dir is None else self.log_dir / node

    @property
    def advertised(self) -> Listen:
        return Listen(self.advertise or self.listen.host, self.listen.port)

    @property
    def certificate_names(self) -> tuple[str, ...]:
        """The names that the server's certificate has beside those of `listen`."""
        return (self.advertise, *self.tls_names) if self.advertise else self.tls_names

    @property
    def bucket_file(self) -> Path:
        return self.bucket_credentials or self.data / BUCKET_FILE

    @property
    def gateway_port(self) -> int:
        return self._after_listen(2) if self.gateway is None else self.gateway

    @property
    def workbench_port(self) -> int:
        return self._after_listen(9) if self.workbench is None else self.workbench

    @property
    def pages_port(self) -> int:
        return self._after_listen(PAGES_DISTANCE) if self.pages is None else self.pages

    def _after_listen(self, distance: int) -> int:
        port = self.listen.port + distance if self.listen.port else 0
        return port if port <= 65535 else 0


class Row(Struct, frozen=True):
    """One line of `grampus config show`."""

    name: str
    #: The value as it would be written in the file.
    value: str | int | bool | list[str] | None
    source: str


def read_duration(value: object) -> int:
    """Returns the duration in ms. Raises ValueError with the allowed values."""
    if isinstance(value, int) and not isinstance(value, bool) and 0 <= value <= 10**9:
        return value * 1000
    if isinstance(value, str) and _DURATION.match(value.strip()):
        parts = re.findall(r"(\d+)(ms|s|m|h|d|w)", value)
        return sum(int(count) * _UNITS[unit] for count, unit in parts)
    raise ValueError("text such as 500ms, 10s, 1h30m, 30d")


def _path(value: object) -> Path:
    if isinstance(value, str | Path) and str(value).strip() and "\0" not in str(value):
        return user_folders.parse_path(str(value))
    raise ValueError("the path of a folder or file")


def _url(value: object) -> str:
    if isinstance(value, str) and re.fullmatch(r"https?://[^\s/?#]+(/[^\s?#]*)?", value.strip()):
        return value.strip().rstrip("/")
    raise ValueError("an address such as https://grampus.example.org")


def _origin(value: object) -> str:
    if isinstance(value, str) and re.fullmatch(f"{_ORIGIN}/?", value.strip()):
        return value.strip().rstrip("/")
    raise ValueError("an address without a path, such as https://apps.example.org")


def _domain(value: object) -> str:
    name = (
        value.strip().lower().removeprefix("*.").removesuffix(".") if isinstance(value, str) else ""
    )
    if len(name) <= 189 and _DOMAIN.match(name):
        return name
    raise ValueError("a domain without scheme and port, such as apps.example.org")


def _host(value: object) -> str:
    text = value.strip().strip("[]") if isinstance(value, str) else ""
    with suppress(ValueError):
        if not (address := ipaddress.ip_address(text)).is_unspecified:
            return str(address)
    if len(text) <= 189 and _DOMAIN.match(text.lower()):
        return text
    raise ValueError("an IP address or a name of this machine without a port, such as 10.0.0.7")


def _hosts(value: object) -> tuple[str, ...]:
    parts = [value] if isinstance(value, str) else value
    if isinstance(parts, list | tuple) and all(isinstance(part, str) for part in parts):
        with suppress(ValueError):
            hosts = tuple(map(_host, " ".join(parts).replace(",", " ").split()))
            if len(hosts) <= 16:
                return hosts
    raise ValueError("up to 16 host names or IP addresses without a port")


def _slots(value: object) -> int:
    text = str(value)
    if not isinstance(value, bool) and text.isascii() and text.isdigit() and len(text) < 6:
        if 1 <= int(text) <= 10_000:
            return int(text)
    raise ValueError("a whole number from 1 to 10000")


def _backup_interval(value: object) -> int:
    with suppress(ValueError):
        if (interval := read_duration(value)) >= _UNITS["s"]:
            return interval
    raise ValueError("a time such as 6h or 1d; to turn backups off, set backups = false")


def _backup_keep(value: object) -> int:
    with suppress(ValueError):
        if (count := _slots(value)) <= 100:
            return count
    raise ValueError("a whole number from 1 to 100; to turn backups off, set backups = false")


def _local_folder(value: object) -> Path:
    if "://" in str(value):
        raise ValueError("the path of a folder; for a bucket, run grampus cluster storage set URL")
    return _path(value)


def _size(value: object) -> int:
    match = _SIZE.match(str(value).strip())
    if match and (size := round(float(match[1]) * _BYTES[match[2].removesuffix("B")])):
        return size
    raise ValueError("a size such as 500M, 20G or 1.5TiB")


def _memory(value: object) -> str:
    with suppress(ValueError):
        if value == worker_settings.ALL or _size(value) >= 10**6:
            return str(value).strip()
    raise ValueError("a size such as 64G or 1.5TiB, or all")


def _port(value: object) -> int:
    text = str(value)
    if not isinstance(value, bool) and text.isascii() and text.isdigit() and len(text) < 6:
        if int(text) <= 65535:
            return int(text)
    raise ValueError("a port from 1 to 65535, or 0 for any free one")


def _flag(value: object) -> bool:
    if isinstance(value, bool):
        return value
    if isinstance(value, str) and value.lower() in ("true", "false"):
        return value.lower() == "true"
    raise ValueError("true or false")


def _containment(value: object) -> str:
    if isinstance(value, str) and value in CONTAINMENTS:
        return value
    raise ValueError(", ".join(CONTAINMENTS))


def _choice(value: object, allowed: tuple[str, ...]) -> str:
    if isinstance(value, str) and value.lower() in allowed:
        return value.lower()
    raise ValueError(", ".join(allowed))


def _pass_env(value: object) -> tuple[str, ...]:
    parts = [value] if isinstance(value, str) else value
    if isinstance(parts, list | tuple) and all(isinstance(part, str) for part in parts):
        names = tuple(dict.fromkeys(" ".join(parts).replace(",", " ").split()))
        if any(name.startswith("GRAMPUS_") for name in names):
            raise ValueError(
                "names that do not begin with GRAMPUS_; set GRAMPUS_SERVER and the token in the"
                " `env` of a task"
            )
        if len(names) <= 1000 and all(map(_VARIABLE.match, names)):
            return names
    raise ValueError("names of environment variables without values, or patterns such as AWS_*")


def _name(value: object) -> str:
    if isinstance(value, str) and _NAME.match(value):
        return value
    raise ValueError("letters, digits, `_`, `.` and `-`, at most 63, the first a letter or digit")


def read_listen(value: object) -> Listen:
    """Parses HOST:PORT. Raises ValueError with the allowed values."""
    match = _LISTEN.match(value) if isinstance(value, str) else None
    # The next port must be valid, too.
    if match and int(match[2]) <= 65534:
        return Listen(match[1].strip("[]"), int(match[2]))
    raise ValueError("HOST:PORT such as 127.0.0.1:8470; the next port is used for nodes")


def _servers(value: object) -> tuple[str, ...]:
    parts = value.split(",") if isinstance(value, str) else value
    if isinstance(parts, list | tuple) and all(isinstance(p, str) for p in parts):
        urls = tuple(p.strip().rstrip("/") for p in parts if p.strip())
        matches = [_SERVER.match(url) for url in urls]
        if 1 <= len(urls) <= 16 and all(m and int(m[1] or 1) <= 65535 for m in matches):
            return urls
    raise ValueError("addresses such as http://127.0.0.1:8470, separated by commas")


def _networks(value: object) -> tuple[str, ...]:
    parts = value.split(",") if isinstance(value, str) else value
    if isinstance(parts, list | tuple) and all(isinstance(p, str) for p in parts):
        with suppress(ValueError):
            networks = tuple(str(ipaddress.ip_network(p.strip())) for p in parts if p.strip())
            if len(networks) <= 256:
                return networks
    raise ValueError('up to 256 IP addresses or networks, such as ["127.0.0.1", "10.0.0.0/24"]')


def _cluster_servers(value: object) -> tuple[Listen, ...]:
    parts = value.split(",") if isinstance(value, str) else value
    if isinstance(parts, list) and 1 <= len(parts) <= 16:
        return tuple(read_listen(p.strip() if isinstance(p, str) else p) for p in parts)
    raise ValueError('a list of addresses such as ["10.0.0.1:8470", "10.0.0.2:8470"]')


_READ: dict[str, Callable[[object], Any]] = {
    "data": _path,
    "state": _path,
    "listen": read_listen,
    "advertise": _host,
    "tls_names": _hosts,
    "gateway": _port,
    "relay": _port,
    "workbench": _port,
    "pages": _port,
    "service_domain": _domain,
    "access_log": _path,
    "trusted_proxies": _networks,
    "log_dir": _path,
    "log_level": lambda value: _choice(value, LOG_LEVELS),
    "log_format": lambda value: _choice(value, LOG_FORMATS),
    "url": _url,
    "gateway_url": _origin,
    "workbench_url": _origin,
    "pages_url": _origin,
    "migrate": _flag,
    "name": _name,
    "group": _name,
    "slots": _slots,
    "warm": _flag,
    "containment": _containment,
    "hide_data": _flag,
    "pass_env": _pass_env,
    "team_paths": worker_settings.read_team_paths,
    "gpus": worker_settings.read_gpus,
    "gpu_in_use": worker_settings.read_gpu_in_use,
    "labels": worker_settings.read_labels,
    "memory": _memory,
    "cpu": worker_settings.read_processors,
    "cgroup": worker_settings.read_cgroup,
    "checkpoint_dir": lambda value: str(_path(value)),
    "address": _host,
    "retention": read_duration,
    "experiment_retention": read_duration,
    "lost_kernel_timeout": read_duration,
    "alert_delay": read_duration,
    "notes_limit": _size,
    "bucket_credentials": _path,
    "bucket_cache": _size,
    "backups": _flag,
    "backup_interval": _backup_interval,
    "backup_keep": _backup_keep,
    "backup_dir": _local_folder,
    "kill_grace": read_duration,
    "cluster_servers": _cluster_servers,
    "server": _servers,
    "token_file": _path,
    "ca": _path,
    "tls_certificate": _path,
    "tls_key": _path,
}


def read_setting(name: str, value: object) -> Any:
    """Returns the value of a setting. Raises ValueError with the allowed values."""
    return _READ[name](value)


def option_of(name: str) -> str:
    """Returns the option of the command line that sets a setting."""
    singular = name.removesuffix("s") if name in ("labels", "tls_names") else name
    return f"--{singular.replace('_', '-')}"


def load_config(
    flags: Mapping[str, object | None] | None = None,
    environ: Mapping[str, str] | None = None,
) -> Config:
    """Reads all settings. `flags` are the options of the command line; None means that an option is
    not set.

    Raises InvalidInput with all problems."""
    env = dict(os.environ if environ is None else environ)
    problems: list[Problem] = []
    misplaced: list[str] = []
    home = user_folders.home_folder(env)
    values: dict[str, Any] = _defaults(user_folders.data_folder(env, home))
    sources = dict.fromkeys(values, "default")

    def set_value(name: str, raw: object, source: str, file: str | None, line: int | None) -> None:
        try:
            values[name], sources[name] = _READ[name](raw), source
        except ValueError as error:
            field = _spelled(name) if file else source.rpartition(" ")[2]
            text = f"`{_spelled(name)}` has an invalid value"
            problems.append(Problem(text, file, line, field, repr(raw), str(error)))

    def read_settings(path: Path, *, in_data: bool) -> None:
        for name, raw, line in _read_file(path, problems, misplaced, in_data=in_data):
            set_value(name, raw, f"{path}:{line}", str(path), line)

    def override(names: tuple[str, ...]) -> None:
        for name in names:
            if text := env.get(f"GRAMPUS_{name.upper()}"):
                set_value(name, text, f"environment GRAMPUS_{name.upper()}", None, None)
            raw = flags.get(name) if flags else None
            if raw is not None:
                set_value(name, raw, f"option {option_of(name)}", None, None)

    if folder := user_folders.config_folder(env, home):
        read_settings(folder / FILE, in_data=False)
    # The data folder is read first, because its file can contain the other settings.
    override(("data",))
    read_settings(values["data"] / FILE, in_data=True)
    values["state"] = user_folders.state_folder(env, home, values["data"])
    override(tuple(name for name in _READ if name != "data"))
    if problems:
        raise InvalidInput([*problems, *(Problem(f"{x}: {MOVE_SETTING}") for x in misplaced)])
    return Config(**values, sources=sources, misplaced=tuple(dict.fromkeys(misplaced)))


def with_server(config: Config, server: str | Sequence[str]) -> Config:
    """Returns the settings with other servers for a client. Raises InvalidInput."""
    try:
        urls = _servers(server)
    except ValueError as error:
        problem = Problem(
            "`server` has an invalid value", None, None, "server", repr(server), str(error)
        )
        raise InvalidInput([problem]) from None
    return replace(config, server=urls, sources=config.sources | {"server": "option --server"})


def explain(config: Config) -> list[Row]:
    """Returns every setting with its value and its source."""
    rows = []
    for name in _READ:
        value = getattr(config, name)
        if name in (
            "retention",
            "experiment_retention",
            "kill_grace",
            "lost_kernel_timeout",
            "alert_delay",
            "backup_interval",
        ):
            value = _spell(value)
        elif name in ("notes_limit", "bucket_cache"):
            unit = next(unit for unit in reversed(_BYTES) if value % _BYTES[unit] == 0)
            value = f"{value // _BYTES[unit]}{unit}{'B' if unit else ''}"
        elif isinstance(value, Path | Listen):
            value = str(value)
        elif isinstance(value, tuple):
            value = [str(each) for each in value]
        rows.append(Row(_spelled(name), value, config.sources[name]))
    return rows


def _spelled(name: str) -> str:
    """Returns the name of the setting as in the file, where `cluster` is a table."""
    return name.replace("cluster_", "cluster.")


def require_data_folder(config: Config) -> None:
    """Checks that the data folder was chosen on purpose. Commands that write to the folder call
    this function. Raises UsageError if the account has no home folder, no data folder is set, and
    the folder of the service belongs to another account."""
    unsaid = config.sources["data"] == "default" and config.data == user_folders.SERVICE
    if unsaid and not user_folders.is_usable(config.data, to_write=True):
        raise UsageError(
            f"this account has no home folder, and {config.data} does not belong to it: set --data"
            " DIR (or GRAMPUS_DATA). Commands find the node by DIR/state: set the same"
            " GRAMPUS_DATA for them, or the same GRAMPUS_STATE for the node and the commands"
        )


def default_name() -> str:
    """Returns the default name of a node, which is that of its machine."""
    name = re.sub(r"[^A-Za-z0-9_.-]", "-", host_name()).lstrip("-._")[:63]
    return name or "node"


def _defaults(data: Path) -> dict[str, Any]:
    return {
        "data": data,
        # Set once the data folder is known.
        "state": Path(),
        "listen": Listen("127.0.0.1", 8470),
        "advertise": None,
        "tls_names": (),
        "gateway": None,
        "relay": None,
        "workbench": None,
        "pages": None,
        "service_domain": None,
        "access_log": None,
        "trusted_proxies": (),
        "log_dir": None,
        "log_level": None,
        "log_format": "text",
        "url": None,
        "gateway_url": None,
        "workbench_url": None,
        "pages_url": None,
        "migrate": False,
        "name": default_name(),
        "group": "default",
        "slots": cpu_count(),
        "warm": True,
        "containment": "auto",
        "hide_data": None,
        "pass_env": (),
        "team_paths": (),
        "gpus": worker_settings.NONE,
        "gpu_in_use": worker_settings.PROCESSES,
        "labels": (),
        "memory": worker_settings.ALL,
        "cpu": worker_settings.ALL,
        "cgroup": worker_settings.AUTO,
        "checkpoint_dir": None,
        "address": None,
        "retention": 30 * _UNITS["d"],
        "experiment_retention": 730 * _UNITS["d"],
        "lost_kernel_timeout": _UNITS["h"],
        "alert_delay": 3 * _UNITS["m"],
        "notes_limit": DEFAULT_NOTES_LIMIT,
        "bucket_credentials": None,
        "bucket_cache": 10 << 30,
        "backups": True,
        "backup_interval": 12 * _UNITS["h"],
        "backup_keep": 5,
        "backup_dir": None,
        "kill_grace": 10 * _UNITS["s"],
        "cluster_servers": (),
        "server": (),
        "token_file": None,
        "ca": None,
        "tls_certificate": None,
        "tls_key": None,
    }


#: Number of keys above which a file is refused as a whole.
_MAX_SETTINGS = 100


def _read_file(
    path: Path, problems: list[Problem], misplaced: list[str], *, in_data: bool
) -> list[tuple[str, object, int]]:
    """Returns (name, value, line) of the known settings in the file. Adds to the two lists."""
    try:
        with path.open("rb") as file:
            text = decode_text(file.read(4 * TOML_LIMIT + 4), str(path))
        table = load_toml(text)
    except (FileNotFoundError, NotADirectoryError):
        return []
    except tomllib.TOMLDecodeError as error:
        place = re.search(r" \(at line (\d+), column \d+\)", str(error))
        message = re.sub(r" \(at .*\)$", "", str(error))
        problems.append(
            Problem(f"invalid TOML: {message}", str(path), int(place[1]) if place else None)
        )
        return []
    except OSError as error:
        problems.append(Problem(f"cannot be read: {error}", str(path)))
        return []
    except InvalidInput as error:
        problems += error.problems
        return []
    misplaced += _find_misplaced(path, text, table)
    found = []
    if isinstance(cluster := table.get("cluster"), dict):
        del table["cluster"]
        # The settings `cluster_...` are in a table of the file, without this prefix.
        table |= {f"cluster_{key}": value for key, value in cluster.items()}
    if len(table) > _MAX_SETTINGS:
        text = f"has {len(table)} settings: is this a configuration file of Grampus?"
        problems.append(Problem(text, str(path)))
        return []
    for key, value in table.items():
        line = _line_of(_spelled(key), text) or _line_of(key.removeprefix("cluster_"), text) or 1
        if key not in _READ:
            near = difflib.get_close_matches(key, _READ, 1)
            hint = f"; did you mean `{_spelled(near[0])}`?" if near else ""
            allowed = None if near else ", ".join(map(_spelled, _READ))
            message = f"there is no setting `{_spelled(key)}`{hint}"
            problems.append(Problem(message, str(path), line, allowed=allowed))
        elif in_data and key == "data":
            message = "`data` cannot be set in the data folder itself"
            problems.append(Problem(message, str(path), line, key))
        else:
            found.append((key, value, line))
    return found


def _find_misplaced(path: Path, text: str, settings: Mapping[str, Any]) -> Iterator[str]:
    """In TOML, every line below a header belongs to that table, and these tables take any key."""
    table = ""
    for number, line in enumerate(text.split("\n"), 1):
        key = line.partition("=")[0].strip()
        if key.startswith("["):
            table = key.partition("]")[0].strip("[ \t\"'")
        elif table in ("team_paths", "labels") and key in _READ:
            try:
                _READ[key](settings[table][key])
            except (ValueError, LookupError, TypeError):
                continue  # The setting takes no such value.
            yield f"the setting `{key}` at {path}:{number} is ignored, because it is in [{table}]"


def _line_of(key: str, text: str) -> int | None:
    spelled = rf"(?m)^[ \t\[]*+[\"']?{re.escape(key[:200])}[\"']?[ \t]*[=.\]]"
    found = re.search(spelled, text)
    return None if found is None else text.count("\n", 0, found.start()) + 1


def _spell(ms: int) -> str:
    parts = []
    for unit in ("d", "h", "m", "s", "ms"):
        count, ms = divmod(ms, _UNITS[unit])
        if count:
            parts.append(f"{count}{unit}")
    return "".join(parts) or "0s"
