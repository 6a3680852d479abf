"""Starts a notebook's cluster from within its kernel, before the first cell.

Only the kernel knows its folder and its packages. The supervisor ends with it, so after a restart
no executor has the old version of a module.
"""

from __future__ import annotations

import atexit
import importlib
import os
import subprocess
import sys
import sysconfig
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from grampus.domain.training.engines import COPY_VARIABLE, MEMBER_VARIABLE
from grampus.tasks.engines import attempt
from grampus.tasks.engines.adapting import Patches, command_variables
from grampus.tasks.engines.member import KernelFolders, Member, load_engine
from grampus.tasks.engines.spark import stop_with_java
from grampus.tasks.failure import TaskFailure


class KernelCluster:
    def __init__(self, shell: Any) -> None:
        """`shell` is IPython's."""
        member = msgspec.json.decode(os.environ[MEMBER_VARIABLE], type=Member)
        # A person keeps their variables if the engine dies.
        driver = os.getpid() if member.driver and not member.is_interactive else 0
        self._member, self._shell = replace(member, cwd=os.getcwd(), driver=driver), shell
        self._supervisor: subprocess.Popen[bytes] | None = None

    def start(self) -> str:
        """Returns why there is no cluster, or "". After a failed start it tries again, because a
        cell may have installed the engine."""
        name = self._member.engine.title()
        if self._supervisor is not None:
            has_ended = self._supervisor.poll() is not None
            return f"{name} has ended. To start it again, restart the kernel" if has_ended else ""
        try:
            self._start()
        except TaskFailure as error:
            return str(error)
        except Exception as error:  # Such as a package that fails to import.
            return f"{name} could not start: {type(error).__name__}: {error}"
        return ""

    def _start(self) -> None:
        importlib.invalidate_caches()
        member = replace(self._member, kernel=self._describe_folders())
        with ExitStack() as stack:
            supervisor = attempt.start_supervisor(member)
            stack.callback(attempt.stop_supervisor, supervisor)
            started = attempt.wait_for_start(supervisor, member)
            stack.enter_context(attempt.added_variables(started.variables))
            stack.enter_context(attempt.added_variables(command_variables(member.engine)))
            stack.enter_context(load_engine(member.engine).client(started.variables))
            if member.engine == "spark":
                session = importlib.import_module("pyspark.sql").SparkSession
                self._shell.user_ns["spark"] = session.builder.getOrCreate()
                stack.enter_context(Patches()).wrap(session, "stop", stop_with_java)
                self._shell.events.register("post_run_cell", _cancel_interrupted_jobs)
            attempt.announce(member, started)
            self._supervisor = supervisor
            atexit.register(stack.pop_all().close)

    def _describe_folders(self) -> KernelFolders:
        copy = os.environ.get(COPY_VARIABLE, "")
        copy = copy and os.path.realpath(copy)
        packages = os.path.realpath(sysconfig.get_path("purelib"))
        shared = [each for each in (copy, packages, self._member.place.folder) if each]
        paths = (Path(each).resolve() for each in sys.path)
        imports = tuple(str(each) for each in paths if any(map(each.is_relative_to, shared)))
        python = sysconfig.get_config_var("SOABI")
        return KernelFolders(self._member.cwd, copy, packages, python, imports)


@cache
def cluster_of(shell: Any) -> KernelCluster:
    return KernelCluster(shell)


def _cancel_interrupted_jobs(result: Any) -> None:
    """Otherwise they would keep the executors, and the next cell would wait for them."""
    if isinstance(getattr(result, "error_in_exec", None), KeyboardInterrupt):
        session = sys.modules["pyspark.sql"].SparkSession._instantiatedSession
        if session is not None:
            session.sparkContext.cancelAllJobs()
