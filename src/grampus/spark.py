"""The program of a Spark service: a Spark Connect server.

    service: spark
    python: grampus.spark:serve

Needs `pip install 'pyspark[connect]'` on the worker, Spark 4.0 or newer, and Java 17 or newer.
"""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

from grampus.tasks.failure import TaskFailure
from grampus.tasks.run_warnings import warn
from grampus.tasks.spark_server import launch, tunnel

MIN_SPARK, MIN_JAVA = launch.MIN_SPARK, launch.MIN_JAVA
_CHECK_INTERVAL_S = 0.25


def serve(
    memory: str = "1g",
    master: str = "local[*]",
    conf: Mapping[str, object] | None = None,
    warehouse: str | None = None,
) -> None:
    """Runs a Spark Connect server until it is ended.

    `memory`: the heap of its driver, which with a `local` master does all the work.
    `master`: where Spark runs its work, such as `spark://host:7077`.
    `conf`: further settings of Spark, such as {"spark.sql.shuffle.partitions": 8}.
    `warehouse`: the absolute path of a folder that keeps tables and their catalog.

    They take precedence over Spark's `spark-defaults.conf`, which applies otherwise.
    """
    folder = scratch = Path.cwd()
    settings: dict[str, object] = {"spark.driver.memory": memory}
    if warehouse is not None:
        # Hive's catalog is a Derby database in the working directory.
        folder = _open_warehouse(warehouse)
        settings["spark.sql.catalogImplementation"] = "hive"
        settings["spark.sql.warehouse.dir"] = f"file:{folder}/spark-warehouse"
    token = os.environ.get("SPARK_CONNECT_AUTHENTICATE_TOKEN", "")
    server = launch.prepare(scratch, token, master, {**settings, **(conf or {})})
    if server.is_exposed:
        warn(launch.OPEN_DRIVER)
    with subprocess.Popen(server.command, env=server.env, cwd=folder) as process:
        try:
            asyncio.run(_attend(process, server.port, token))
        finally:
            process.terminate()
    code = process.returncode
    raise SystemExit(code if code >= 0 else 128 - code)


def _open_warehouse(path: str) -> Path:
    if not os.path.isabs(path):
        raise TaskFailure(
            f"warehouse: {path!r} must be an absolute path, such as /data/spark. To keep the"
            " tables' files in an object store, also set spark.sql.warehouse.dir in `conf`"
        )
    try:
        os.makedirs(path, exist_ok=True)
    except OSError as error:
        raise TaskFailure(f"warehouse: cannot create {path}: {error.strerror}") from None
    return Path(path)


def _temporary_output() -> Path | None:
    """Returns the marker of a finished write in the attempt's folder, which is otherwise tiny."""
    return next(Path().rglob("_SUCCESS"), None)


async def _attend(process: subprocess.Popen[bytes], spark_port: int, token: str) -> None:
    """Opens the service's port once Spark listens, and returns when Spark has ended."""
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, process.terminate)
    # The service's `ready_within` is the deadline.
    while not launch.is_listening(spark_port):
        if process.poll() is not None:
            return
        await asyncio.sleep(_CHECK_INTERVAL_S)
    port, secret = int(os.environ["PORT"]), os.environ.get("GRAMPUS_SERVICE_SECRET", "")
    has_warned = False
    with closing(await tunnel.open_entrance(port, spark_port, secret, token)):
        while process.poll() is None:
            if not has_warned and (written := _temporary_output()):
                has_warned = True
                warn(
                    f"a task wrote {written.parent} into Spark's temporary folder, which is deleted"
                    " when Spark ends. To keep such data, set the service's `warehouse` argument"
                )
            await asyncio.sleep(_CHECK_INTERVAL_S)
