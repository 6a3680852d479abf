"""The messages between the warden and a fork server: one datagram per message."""

from __future__ import annotations

from msgspec import Struct

#: In place of a module's name, it precedes the imports of `WarmLibraries`, separated by spaces.
LIBRARIES = "libraries: "
#: In place of libraries: the fork server prepares Airflow, for all DAGs with its environment.
AIRFLOW = "apache-airflow"
#: Airflow may read any variable with this prefix on import.
AIRFLOW_SETTING = "AIRFLOW__"
#: The folder of a fork server that all workflows share.
NO_BUNDLE = "/"
#: With this `Ended.cold_reason`, a warm shim asks for its fork server to be replaced.
OLD_LIBRARIES = "a library or its settings have changed"


class ModuleReady(Struct, frozen=True, array_like=True, tag="prepared"):
    """The module has been imported, so shims can be requested."""

    #: The variables that preloaded libraries have read, and the bytes of memory that they use.
    variables_read: tuple[str, ...] = ()
    memory: int = 0


class Declined(Struct, frozen=True, array_like=True, tag="declined"):
    """Attempts of this module must start cold, for this reason."""

    reason: str


class ForkShim(Struct, frozen=True, array_like=True, tag="rise"):
    """Requests a shim. The datagram carries the socket for it, on which the new shim first sends
    its pidfd."""

    attempts: str
    slot: int
    cap: int
    mark: str
    #: The name of the shim's containment, and the warden's folder if that is `cgroup`.
    containment: str = "pid-namespace"
    cgroup: str = ""
    #: The fields of the warden's `Homes`, for attempts with limits.
    homes: tuple[str, ...] = ()
