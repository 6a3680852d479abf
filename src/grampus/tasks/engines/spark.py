"""A standalone Spark cluster. `SparkSession` and `spark-submit` find it through SPARK_CONF_DIR."""

from __future__ import annotations

import base64
import glob
import json
import os
import shlex
import shutil
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from grampus.domain.training.engines import JARS_VARIABLE
from grampus.system.started_python import started_python
from grampus.tasks.engines.member import LOOPBACK, Member, Program, require_package
from grampus.tasks.engines.spark_leftovers import find_leftover
from grampus.tasks.spark_server.launch import MIN_SPARK, escape, find_java, find_spark

#: The variable with the task's working directory, for `spark_python.py` and the plugin.
CWD_VARIABLE = "_GRAMPUS_SPARK_CWD"
#: The heaps get these parts of the memory that the daemons leave. Python needs the rest.
_EXECUTOR_SHARE, _DRIVER_SHARE, _DAEMONS_MIB, _LEAST_HEAP_MIB = 0.5, 0.2, 1536, 480
_PAGE_LOCK = "org.apache.spark.ui.JWSFilter"
_PLUGIN = Path(__file__).with_name("GrampusPlugin.class")
#: In cluster mode, `spark-submit` succeeds as soon as the job has started. Spark's scripts run this
#: with their own arguments.
_REFUSE_CLUSTER_MODE = r"""
(
    for word in "$@"; do
        case "${before-}=$word" in
            *--deploy-mode=cluster | *=spark.submit.deployMode=cluster) exit 1 ;;
            *-properties-file=*)
                grep -qs '^ *spark.submit.deployMode[[:space:]=:]*cluster' \
                    -- "${word#--*=}" && exit 1
        esac
        before=$word
    done
) || {
    echo "grampus: the task has to run Spark's driver itself: use --deploy-mode client, and" \
        "remove spark.submit.deployMode" >&2
    exit 2
}
"""
_LOGGING = """\
rootLogger.level = {level}
rootLogger.appenderRef.console.ref = console
appender.console.type = Console
appender.console.name = console
appender.console.target = SYSTEM_ERR
appender.console.layout.type = PatternLayout
appender.console.layout.pattern = %p %c{{1}}: %m%n%ex
logger.native.name = org.apache.hadoop.util.NativeCodeLoader
logger.native.level = error
"""


def configure(member: Member) -> dict[str, str]:
    require_package("pyspark", (MIN_SPARK,), "pyspark")
    home, java, place = find_spark(), find_java(os.environ), member.place
    folder = Path(place.scratch, "conf")
    folder.mkdir()
    (folder / "log4j2.properties").write_text(_LOGGING.format(level="warn"))
    (folder / "daemon-log.properties").write_text(_LOGGING.format(level="info"))
    for file in Path(member.cwd, os.environ.get("SPARK_CONF_DIR") or home / "conf").glob("*"):
        if file.is_file():
            shutil.copyfile(file, folder / file.name)
    shutil.copyfile(_PLUGIN, folder / _PLUGIN.name)  # This folder is on Spark's class path.
    with (folder / "spark-env.sh").open("a") as script:
        script.write(_REFUSE_CLUSTER_MODE)
    file = folder / "spark-defaults.conf"
    users = file.read_bytes() if file.exists() else b""
    # The last line for a setting counts.
    defaults = _defaults(member) | _gpu_settings(member, "driver", "executor")
    if not _can_java_write_home():  # Spark would download packages to there.
        defaults["spark.jars.ivy"] = f"{place.scratch}/ivy"
    file.write_bytes(_lines(defaults) + users + b"\n" + _lines(_jars(member) | _fixed(member)))
    for_daemons = _fixed(member) | _daemon_settings() | _gpu_settings(member, "worker")
    (folder / "daemon.conf").write_bytes(_lines(for_daemons))
    _write_scripts(member, home)
    return {
        "SPARK_HOME": str(home),
        "JAVA_HOME": str(java.resolve().parents[1]),
        "SPARK_CONF_DIR": str(folder),
        "SPARK_LOCAL_DIRS": place.scratch,
        "SPARK_LOCAL_IP": LOOPBACK,  # For web pages. All other ports are given their host.
        "SPARK_LOCAL_HOSTNAME": place.host,
        # Executors get the driver's value, but each member has its Python at another path.
        "PYSPARK_PYTHON": "grampus-python",
        "PYSPARK_DRIVER_PYTHON": started_python(),
        CWD_VARIABLE: member.cwd,
        "PATH": f"{place.scratch}/bin:{home}/bin:{os.environ.get('PATH', os.defpath)}",
    }


def _can_java_write_home() -> bool:
    """Java ignores HOME, and takes the home of the account, which a service may lack."""
    import pwd

    try:
        return os.access(pwd.getpwuid(os.getuid()).pw_dir, os.W_OK)
    except KeyError:
        return False


def _write_scripts(member: Member, home: Path) -> None:
    python, submit = shlex.quote(started_python()), shlex.quote(f"{home}/bin/spark-submit")
    # An address is a position in CUDA_VISIBLE_DEVICES.
    gpus = {"name": "gpu", "addresses": [str(each) for each in range(member.place.gpus)]}
    imports = shlex.quote(os.environ.get("PYTHONPATH", ""))
    scripts = {
        # A session's `spark.executorEnv.PYTHONPATH` would hide the task's modules.
        "grampus-python": f'PYTHONPATH="${{PYTHONPATH:+$PYTHONPATH:}}"{imports} exec {python} "$@"',
        "grampus-gpus": f"echo {shlex.quote(json.dumps(gpus))}",
        # Without this option, a `--properties-file` would hide the cluster.
        "spark-submit": f'exec {submit} --load-spark-defaults "$@"',
    }
    folder = Path(member.place.scratch, "bin")
    folder.mkdir()
    for name, script in scripts.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o700)


def _gpu_settings(member: Member, *roles: str) -> dict[str, object]:
    place = member.place
    settings: dict[str, object] = {}
    for role in roles if place.gpus else ():
        settings[f"spark.{role}.resource.gpu.amount"] = place.gpus
        if role != "executor":  # It gets its addresses from the worker.
            script = f"{place.scratch}/bin/grampus-gpus"
            settings[f"spark.{role}.resource.gpu.discoveryScript"] = script
    return settings


def _heap(member: Member, share: float) -> str:
    return f"{max(_LEAST_HEAP_MIB, int(share * ((member.place.memory >> 20) - _DAEMONS_MIB)))}m"


def _defaults(member: Member) -> dict[str, object]:
    place = member.place
    return {
        "spark.driver.memory": _heap(member, _DRIVER_SHARE),
        "spark.executor.memory": _heap(member, _EXECUTOR_SHARE),
        # Otherwise Java unpacks its libraries into /tmp, where a killed process leaves them.
        "spark.driver.defaultJavaOptions": f'-XX:-UsePerfData "-Djava.io.tmpdir={place.scratch}"',
        "spark.executor.defaultJavaOptions": "-XX:-UsePerfData -Djava.io.tmpdir=..",
        "spark.cores.max": place.cpus * place.nodes,
        "spark.scheduler.minRegisteredResourcesRatio": 1,
        "spark.plugins.defaultList": _PLUGIN.stem,
        "spark.python.daemon.module": "grampus.tasks.engines.spark_python",
        "spark.ui.enabled": str(bool(member.dashboard_port)).lower(),
        "spark.ui.port": member.dashboard_port,
        "spark.ui.killEnabled": "false",
        "spark.ui.showConsoleProgress": "false",
    }


def _jars(member: Member) -> dict[str, object]:
    """Maven's coordinates have two colons, and no slash. All other entries are files."""
    entries = os.environ.get(JARS_VARIABLE, "").replace(",", " ").split()
    packages = [each for each in entries if each.count(":") == 2 and "/" not in each]
    files = [x if ":/" in x else os.path.join(member.cwd, x) for x in entries if x not in packages]
    settings = {"spark.jars.packages": packages, "spark.jars": files}
    return {name: ",".join(values) for name, values in settings.items() if values}


def _fixed(member: Member) -> dict[str, object]:
    return {
        "spark.master": f"spark://{member.head}",
        "spark.driver.host": member.place.host_of(0),
        "spark.authenticate": "true",
        "spark.authenticate.secret": member.secret,
        "spark.network.crypto.enabled": "true",
        "spark.network.crypto.saslFallback": "false",
        "spark.network.crypto.authEngineVersion": 2,
        "spark.master.rest.enabled": "false",
        "spark.submit.deployMode": "client",
        # The plugin compares each session with these.
        "spark.grampus.master": f"spark://{member.head}",
        "spark.grampus.host": member.place.host_of(0),
        "spark.grampus.claims": member.place.scratch,
        "spark.grampus.nodes": member.place.nodes,
        "spark.grampus.cpu": member.place.cpus,
        "spark.grampus.gpu": member.place.gpus,
        "spark.grampus.memory": f"{member.place.memory >> 20}m",
    }


def _daemon_settings() -> dict[str, object]:
    """The pages of master and worker can't be turned off, so they get a key that nobody has."""
    key = base64.urlsafe_b64encode(os.urandom(48)).decode()
    return {"spark.ui.filters": _PAGE_LOCK, f"spark.{_PAGE_LOCK}.param.secretKey": key}


def _lines(settings: Mapping[str, object]) -> bytes:
    return "".join(f"{name}={escape(str(value))}\n" for name, value in settings.items()).encode()


def programs(member: Member) -> list[Program]:
    place = member.place
    folder, work = f"{place.scratch}/conf", f"{place.scratch}/executors"
    java_options = (
        f"-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -Xms32m"
        f' "-Djava.io.tmpdir={place.scratch}"'
        f' "-Dlog4j2.configurationFile={folder}/daemon-log.properties"'
    )
    java = [
        "env",
        "SPARK_DAEMON_MEMORY=256m",
        f"SPARK_DAEMON_JAVA_OPTS={java_options}",
        "spark-class",
    ]
    common = [
        "--host",
        place.host,
        "--webui-port",
        "0",
        "--properties-file",
        f"{folder}/daemon.conf",
    ]
    master = Program(
        "Spark's master",
        [*java, "org.apache.spark.deploy.master.Master", *common, "--port", str(member.head_port)],
        ready="I have been elected leader",
    )
    worker = Program(
        "Spark's worker",
        [
            *(*java, "org.apache.spark.deploy.worker.Worker", *common, "--work-dir", work),
            *("--cores", str(place.cpus), "--memory", f"{place.memory >> 20}m"),
            f"spark://{member.head}",
        ],
        ready="Successfully registered with master",
        log_files=f"{glob.escape(work)}/*/*/std*",
        log_header=rb"Spark Executor Command: .*\n=+\n\n",
        find_leftover=partial(find_leftover, work, os.path.getmtime(folder)),
    )
    return [worker] if place.rank else [master, worker]


@contextmanager
def client(variables: Mapping[str, str]) -> Iterator[None]:
    """The driver's Java reads its settings once, so it serves only one cluster."""
    _stop_driver()
    yield
    _stop_driver()  # Not after an exception, which still needs Java for its text.


def stop_with_java(stop: Callable[[Any], None], session: Any) -> None:
    """Wraps `SparkSession.stop` in a notebook, so that the next session can have other JARs."""
    if session._jvm is sys.modules["pyspark"].SparkContext._jvm:  # Otherwise its Java has ended.
        stop(session)
        _stop_driver()


def _stop_driver() -> None:
    context = getattr(sys.modules.get("pyspark"), "SparkContext", None)
    if context is None or (gateway := context._gateway) is None or gateway.proc is None:
        return
    if gateway.proc.poll() is None:
        session = sys.modules["pyspark.sql"].SparkSession._instantiatedSession
        if active := session or context._active_spark_context:
            active.stop()
    gateway.shutdown()
    with gateway.proc as java:
        java.kill()
    context._gateway = context._jvm = None
