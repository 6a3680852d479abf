"""Builds the environment variables of tasks from an allow list.

`worker_variables` selects those of the worker. PATH is preceded by the folder of the worker's
Python, so that `python` in a shell task is the same environment.

Two are added: PYTHONUNBUFFERED=1, so that logs appear immediately, and GRAMPUS_STATE, by which
`grampus` and `Client()` find the node of this machine. `tasks.launch` adds `Task.env` and
GRAMPUS_*. All other variables of the worker stay hidden from tasks, above all tokens.

An endpoint gets four more: PORT, on which it has to listen, GRAMPUS_PATH, at which users reach it,
GRAMPUS_SERVICE_SECRET, which each request through the gateway has in its header `Grampus-Secret`,
and GRAMPUS_SERVER with the URLs of the API. A replica of a Spark service also gets the token that
its clients have to send, and tasks that use it get SPARK_REMOTE.

An attempt that runs code of users gets GRAMPUS_API, the URLs of the API, and with
GRAMPUS_API_CREDENTIAL it uses the API while it runs. On a worker of a cluster with TLS it also gets
GRAMPUS_CA, the file of the authority whose certificates these servers have. `NO_PROXY` and
`no_proxy` keep its credential away from a proxy, see `proxy_exceptions`.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from grampus.protocol import ApiAccess, EndpointContext
from grampus.worker.staging.worker_variables import passed_variables

#: The default if PATH is not set.
_PATH = "/usr/local/bin:/usr/bin:/bin"


def task_environment(
    environ: Mapping[str, str], python: str, state: Path | None = None, pass_env: Sequence[str] = ()
) -> dict[str, str]:
    """Returns the variables for tasks. `environ` is the environment of the worker, `python` the
    path of its interpreter, and `state` the folder in which nodes of this user are registered.
    `pass_env` is the setting of that name."""
    env = passed_variables(environ, pass_env)
    folder = os.path.dirname(python)
    path = env.get("PATH") or _PATH
    if path.split(os.pathsep)[0] != folder:
        path = folder + os.pathsep + path
    found = {} if state is None else {"GRAMPUS_STATE": str(state)}
    return {"PYTHONUNBUFFERED": "1", **env, "PATH": path, **found}


def endpoint_environment(
    context: EndpointContext, port: int, authority: Path | None = None
) -> dict[str, str]:
    """Returns the variables that only an endpoint gets. `authority` is the file with which it
    checks the certificates of servers, None without TLS."""
    env = {
        "PORT": str(port),
        "GRAMPUS_PATH": context.path,
        "GRAMPUS_SERVICE_SECRET": context.secret,
    }
    if context.servers:
        env["GRAMPUS_SERVER"] = ",".join(context.servers)
    if context.spark_token:
        # Spark reads it by itself. In an argument, all users of the machine could read it.
        env["SPARK_CONNECT_AUTHENTICATE_TOKEN"] = context.spark_token
    if authority is not None:
        env["GRAMPUS_CA"] = str(authority.absolute())
    return env


def api_environment(access: ApiAccess, authority: Path | None = None) -> dict[str, str]:
    """Returns the variables with which an attempt uses the API. `authority` as for
    `endpoint_environment`."""
    env = {
        "GRAMPUS_API": ",".join(access.servers),
        "GRAMPUS_API_CREDENTIAL": access.credential,
    }
    if authority is not None:
        env["GRAMPUS_CA"] = str(authority.absolute())
    return env
