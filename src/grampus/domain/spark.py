"""Detects the tasks that are Spark Connect servers, and the tasks that use them.

A service is a Spark service if its program is `SPARK_SERVER`. Its replicas listen on the loopback
address. Tasks of the same worker find the address in the variable `SPARK_REMOTE`, which Spark's
clients read.
"""

from __future__ import annotations

import re

from grampus.domain.workbench import is_interpreter
from grampus.domain.workflow import Notebook, Python, Shell, Task

#: The function that starts a Spark Connect server.
SPARK_SERVER = "grampus.spark:serve"
#: Name of the Spark service that notes use.
DEFAULT_SPARK = "spark"
#: The name under which a task with `spark` gets the token of its service among its secrets. The
#: token outlasts the attempt, so it must not get into results and kept files either.
SPARK_SECRET = "secrets.grampus spark"
#: Variable with the path of a file that contains `SPARK_REMOTE` while this service runs on the
#: worker. Kernels that started before the service read the file.
SPARK_FILE = "GRAMPUS_SPARK_FILE"
#: Variable with the folder in which a Spark service without a `warehouse` keeps its data.
DEFAULT_WAREHOUSE = "GRAMPUS_SPARK_WAREHOUSE"
#: The launcher's Spark kernels. Both run the Python kernel, with their name in KERNEL_VARIABLE.
LOCAL_KERNEL, SERVICE_KERNEL = "spark-local", "spark-service"
SPARK_KERNELS = {LOCAL_KERNEL: "Spark (local)", SERVICE_KERNEL: "Spark (service)"}
KERNEL_VARIABLE = "GRAMPUS_SPARK_KERNEL"
_SUBMITS = re.compile(r"\bspark\d?-submit\b")
#: A mode in a variable or template counts, because it may be `cluster`.
_CLUSTER_MODE = re.compile(r"""deploy[-_]?mode[\s\\="',]+(cluster|\$|\{\{)|yarn-cluster""", re.I)


def loopback_remote(port: int, token: str) -> str:
    # Without TLS Spark's Python client sends a token only to a host that is called `localhost`.
    return f"sc://localhost:{port}/;token={token}"


def is_on_worker(remote: str) -> bool:
    """Returns True if the address has the form that a worker gives its Spark services."""
    return re.match(r"sc://localhost:\d+/;token=", remote) is not None


def is_spark_server(task: Task) -> bool:
    return isinstance(task.action, Python) and task.action.call == SPARK_SERVER


def spark_for_note(workflow: str, task: Task) -> str | None:
    """Returns the Spark service that a task uses if it runs on the same worker, although the task
    does not name it. This applies to notes, both in interpreters and as tasks."""
    if task.engine == "spark":
        return None
    return DEFAULT_SPARK if is_interpreter(workflow) or isinstance(task.action, Notebook) else None


def bare_submit_warning(task: Task) -> str:
    """Returns a warning if the task itself calls `spark-submit` in cluster mode, or else ""."""
    if not isinstance(task.action, Shell) or "-submit" not in task.action.command:
        return ""
    code = re.sub(r"(?<!\S)#.*", "", task.action.command)
    if not (_SUBMITS.search(code) and _CLUSTER_MODE.search(code)):
        return ""
    return (
        "in cluster mode, `spark-submit` leaves its application running after a cancellation or"
        " timeout, and may not report its failure. Replace it with `grampus spark submit`"
    )
