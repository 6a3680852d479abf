"""`grampus spark submit` on a real node, with a real standalone master and worker."""

import importlib.util
import json
import os
import re
import signal
import subprocess
import zipfile
from pathlib import Path

import httpx
import pytest

from tests.support.processes.node import Ground, until

pytestmark = [pytest.mark.spark, pytest.mark.peers, pytest.mark.timeout(900)]

PATIENCE = 240
LIGHT = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
#: The lock shows whether two drivers overlap. The first one takes its time to stop.
JOB = """
import java.io.*;
public class Job extends Thread {
  static Object lock;
  public void run() { try { Thread.sleep(3000); } catch (Exception e) {} }
  public static void main(String[] args) throws Exception {
    lock = new RandomAccessFile(args[0] + "/lock", "rw").getChannel().tryLock();
    if (lock == null) new File(args[0], "overlap").createNewFile();
    if (args[1].equals("2")) throw new Exception("the second attempt fails");
    if (args[1].equals("3")) return;
    Runtime.getRuntime().addShutdownHook(new Job());
    new File(args[0], "started").createNewFile();
    Thread.sleep(600000);
  }
}
"""


class Site(Ground):
    def start_spark(self):
        home = Path(importlib.util.find_spec("pyspark").origin).resolve().parent
        self.spark_env = {
            "SPARK_HOME": str(home),
            "SPARK_LOCAL_IP": "127.0.0.1",
            "SPARK_SCALA_VERSION": "2.13",
            "JAVA_TOOL_OPTIONS": LIGHT,
        }
        self.java = ["java", "-Dspark.master.rest.enabled=false", "-cp", f"{home}/jars/*"]
        master = self.daemon("master.Master")
        # Spark includes this compiler, so a JRE is enough.
        compiler = "org.codehaus.commons.compiler.samples.CompilerDemo"
        subprocess.run([*self.java, compiler, self.write("Job.java", JOB)], check=True)
        with zipfile.ZipFile(self.folder / "job.jar", "w") as jar:
            jar.write(self.folder / "Job.class", "Job.class")
        self.master = until(lambda: re.search(r"(spark://\S+)\n", master.read_text()), PATIENCE)[1]
        self.daemon("worker.Worker", "-c", "4", "-m", "4g", "-d", self.folder / "work", self.master)
        until(lambda: "Registering worker" in master.read_text(), PATIENCE)
        self.ui = (
            "http://127.0.0.1:" + re.search(r"'MasterUI' on port (\d+)", master.read_text())[1]
        )

    def daemon(self, name, *arguments):
        command = [*self.java, f"org.apache.spark.deploy.{name}", "--host", "127.0.0.1"]
        command += ["--port", "0", "--webui-port", "0", *arguments]
        with (self.folder / name).open("w") as log:
            env = os.environ | self.spark_env
            self.daemons.append(
                subprocess.Popen(command, env=env, stdout=log, stderr=log, process_group=0)
            )
        return self.folder / name

    def start_job(self, client, folder):
        command = (
            f"grampus spark submit --master {self.master} --deploy-mode cluster --class Job"
            f" --conf spark.grampus.masterUi={self.ui} --conf spark.master.rest.enabled=false"
            f" {self.folder}/job.jar {folder} $GRAMPUS_ATTEMPT"
        )
        task = {"shell": command, "env": self.spark_env, "retry": 1, "grace": "2m"}
        run = client.start(
            self.write("w.yaml", json.dumps({"workflow": "w", "tasks": {"a": task}}))
        )
        until((folder / "started").exists, PATIENCE)
        return run.id

    def ends(self):
        master = httpx.get(f"{self.ui}/json/", timeout=PATIENCE, trust_env=False).json()
        assert not master["activedrivers"]
        return [each["state"] for each in master["completeddrivers"]]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    site = Site(tmp_path_factory.mktemp("spark"))
    site.daemons = []
    try:
        site.start_spark()
        with site.up():
            yield site
    finally:
        for process in site.daemons:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def test_a_cancelled_run_ends_after_its_spark_driver(site, tmp_path):
    with site.client(PATIENCE) as client:
        id = site.start_job(client, tmp_path)
        client.cancel(id)
        run = client.wait(id, PATIENCE)
        assert (run.state, site.ends()[-1], list(run.warnings)) == ("CANCELLED", "KILLED", [])


def test_retries_never_overlap_a_spark_driver_and_take_its_result(site, tmp_path):
    with site.client(PATIENCE) as client:
        id = site.start_job(client, tmp_path)
        (pid,) = (pid for pid, line in site.processes().items() if "/grampus spark submit" in line)
        os.kill(pid, signal.SIGKILL)
        run = client.wait(id, PATIENCE)
        assert (run.state, site.ends()[-2:]) == ("FAILED", ["KILLED", "FAILED"])
        assert "did not confirm" in str(run.warnings)
        client.retry(id)
        assert (client.wait(id, PATIENCE).state, site.ends()[-1]) == ("SUCCEEDED", "FINISHED")
    assert not (tmp_path / "overlap").exists()
