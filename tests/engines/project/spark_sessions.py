"""Opens one Spark session after another, and records what each one does."""

import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

from pyspark import SparkConf, SparkContext, SparkFiles, TaskContext

TEXT_FORMAT = "org.apache.hadoop.mapreduce.lib.output.TextOutputFormat"
TOO_LARGE = {
    "spark.executor.memory": "8g",
    "spark.executor.cores": "5",
    "spark.task.cpus": "5",
    "spark.executor.resource.gpu.amount": "3",
}


def session(settings):
    return SparkContext(conf=SparkConf().setAll(settings.items()))


def refusal(name, value):
    try:
        session({name: value}).stop()
    except Exception as error:
        return str(error)
    return ""


def describe_executor(rows):
    gpus = sorted(TaskContext.get().resources()["gpu"].addresses)
    yield os.environ["GRAMPUS_RANK"], gpus, Path(SparkFiles.get("shipped")).read_text()


def open_second_session():
    """Returns the errors of a program that this one starts while it has a session."""
    command = [sys.executable, "-c", "import pyspark; pyspark.SparkContext().range(4).sum()"]
    return subprocess.run(command, capture_output=True, text=True, timeout=120).stderr


def describe_place(rows):
    yield [Path("here").read_text(), time.strftime("%z")]


def work_in_a_subfolder():
    os.mkdir("out/sub")
    os.chdir("out/sub")
    Path("here").write_text("sub")
    with session({"spark.executorEnv.PYTHONPATH": "/nowhere"}) as spark:
        spark.addArchive(shutil.make_archive("../packed", "zip") + "#unpacked")
        rows = spark.parallelize([(key, key) for key in range(80)], 2)
        rows.saveAsNewAPIHadoopFile("rows", TEXT_FORMAT)
        seen = {"places": rows.barrier().mapPartitions(describe_place).collect()}
        seen["second"] = open_second_session()
    seen["shuffle"] = refusal("spark.shuffle.service.enabled", "true")
    alone = {"spark.scheduler.minRegisteredResourcesRatio": "0"}
    session(alone | {"spark.driver.host": "localhost"}).stop()
    return seen


if __name__ == "__main__":
    seen = {"refusals": {name: refusal(name, value) for name, value in TOO_LARGE.items()}}
    with session({"spark.task.resource.gpu.amount": "2"}) as spark:
        seen["own setting"] = spark.getConf().get("spark.own")
        seen["driver"] = spark.resources["gpu"].addresses
        Path("out/shipped").write_text("text")
        spark.addFile("out/shipped")
        rows = spark.parallelize([(key, key) for key in range(80)], 2)
        seen["executors"] = sorted(rows.barrier().mapPartitions(describe_executor).collect())
        rows.saveAsNewAPIHadoopFile("out/rows", TEXT_FORMAT)
    with session({"spark.master": "local[*]"}) as spark:
        seen["local"] = spark.range(4).sum()
    Path("out/seen.json").write_text(json.dumps(seen))
