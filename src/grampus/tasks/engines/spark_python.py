"""Starts PySpark's workers in the driver's working directory.

They would run in their executor's own folder, where a file with a relative path is lost. Spark
names the files that it ships relative to that folder, so those paths are made absolute.
"""

from __future__ import annotations

import importlib
import os
import runpy
import sys
from contextlib import suppress
from typing import Any


def main() -> None:
    own_folder = os.getcwd()
    files = importlib.import_module("pyspark").SparkFiles
    worker_util: Any = importlib.import_module("pyspark.worker_util")
    set_up = worker_util.setup_spark_files

    def set_up_and_enter(*arguments: Any) -> None:
        os.chdir(own_folder)
        set_up(*arguments)
        files._root_directory = os.path.abspath(files._root_directory)
        sys.path[:] = dict.fromkeys(map(os.path.abspath, sys.path))
        if "SPARK_EXECUTOR_DIRS" in os.environ:  # Otherwise the driver has started this process.
            os.chdir(os.environ["_GRAMPUS_SPARK_CWD"])
            with suppress(FileNotFoundError):  # A helper may lack the shared folder.
                os.chdir(os.environ.get("_GRAMPUS_SPARK_SUBFOLDER") or ".")

    worker_util.setup_spark_files = set_up_and_enter
    runpy.run_module("pyspark.daemon", run_name="__main__")


if __name__ == "__main__":
    main()
