"""The guide's programs give each item one run, although they die before acknowledging one."""

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.ports import free_ports
from tests.support.processes import database_servers
from tests.support.processes.cluster import Site
from tests.support.processes.node import Ground, until

GUIDE = (Path(__file__).parents[3] / "docs/scheduling/triggers.md").read_text()
#: It has Kafka's JARs in `libs`, and the clients and moto in `py`.
BROKERS = Path(sys.prefix, "brokers")
CLIENTS = {"PYTHONPATH": str(BROKERS / "py")}
needs_brokers = pytest.mark.skipif(not BROKERS.is_dir(), reason="run make test-peers")
DIES_ONCE = """
import os, runpy, grampus
send = grampus.Client.send_event
def send_and_die(*args, **options):
    send(*args, **options)
    if not os.path.exists(mark := os.environ["MARK"]):
        os.mkdir(mark)
        os._exit(1)
grampus.Client.send_event = send_and_die
runpy.run_path("program.py")
"""


class Consumer:
    def __init__(self, ground, name, value="event.id", by="event.customer", topic="orders", **env):
        self.ground, self.log, self.by, self.topic = ground, ground.folder / "handled", by, topic
        self.log.touch()
        (ground.folder / "project").mkdir()
        ground.write("project/program.py", re.search(rf'"""{name}"""(.*?)```', GUIDE, re.S)[1])
        ground.write("project/dies_once.py", DIES_ONCE)
        self.deploy(value)
        self._apply(
            service="consumer", shell=f"exec {sys.executable} dies_once.py program.py", port=False,
            exclusive=True, env=env | {"MARK": str(ground.folder / "died")},
        )  # fmt: skip

    def _apply(self, **fields):
        with self.ground.client(60) as client:
            client.apply(self.ground.write("project/flow.yaml", json.dumps(fields)))

    def deploy(self, value):
        templates = {"overlap_by": f"{{{{ {self.by} }}}}", "params": {"x": f"{{{{ {value} }}}}"}}
        self._apply(
            workflow="handle", schedule={"event": self.topic, **templates},
            params={"x": {"type": "str"}},
            tasks={"t": {"shell": f"echo {{{{ params.x }}}} >> {self.log}"}},
        )  # fmt: skip

    def wait_for(self, count):
        until(lambda: len(self.log.read_text().split()) >= count, within=60 + count / 5)
        return self.log.read_text().split()


@contextmanager
def running(*command, **options):
    with subprocess.Popen(command, **options) as process:
        try:
            yield
        finally:
            process.kill()


def python(code, env):
    subprocess.run([sys.executable, "-c", code], env=os.environ | env, check=True, timeout=120)


def test_a_file_is_taken_once_and_only_when_it_is_complete(tmp_path):
    ground, inbox = Ground(tmp_path), tmp_path / "inbox"
    inbox.mkdir()
    with ground.up():
        ground.wait_for_version()
        with (inbox / "a.csv").open("w") as slow:
            (inbox / "b.csv").write_text("first")
            settings = {"INBOX": str(inbox), "QUIET_SECONDS": "0.1"}
            consumer = Consumer(ground, "from_folder.py", "event.path", "1", "files", **settings)
            consumer.wait_for(1)
            (inbox / "b.csv").write_text("second")
            consumer.wait_for(2)
            slow.write("late")
        assert [Path(x).read_text() for x in consumer.wait_for(3)] == ["first", "second", "late"]


@pytest.mark.peers
@pytest.mark.skipif(bool(database_servers.missing("postgresql")), reason="needs PostgreSQL")
def test_a_row_that_commits_late_gets_its_run(tmp_path):
    import psycopg

    ground, url = Ground(tmp_path), database_servers.url("postgresql")
    url = re.sub(r"\+\w+:", ":", url, count=1)
    with ground.up(), psycopg.connect(url, autocommit=True) as db, psycopg.connect(url) as slow:
        ground.wait_for_version()
        db.execute("CREATE SCHEMA triggers; SET search_path = triggers")
        db.execute("CREATE TABLE orders (id int, customer int)")
        db.execute(re.search(r"```sql(.*?)```", GUIDE, re.S)[1])
        slow.execute("SET search_path = triggers; INSERT INTO orders VALUES (0, 7)")
        db.execute("INSERT INTO orders SELECT generate_series(1, 3), 7")
        env = {"DATABASE_URL": url, "PGOPTIONS": "-c search_path=triggers"}
        (consumer := Consumer(ground, "from_postgres.py", **env)).wait_for(3)
        slow.commit()
        assert consumer.wait_for(4) == list("1230")
        db.execute("DROP SCHEMA triggers CASCADE")


@pytest.mark.peers
@needs_brokers
def test_an_sqs_message_that_comes_again_gets_no_second_run(tmp_path):
    ground, (port,) = Ground(tmp_path), free_ports(1)
    url = f"http://127.0.0.1:{port}"
    env = CLIENTS | {
        "AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b",
        "AWS_DEFAULT_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_MAX_ATTEMPTS": "10", "QUEUE_URL": f"{url}/123456789012/orders",
    }  # fmt: skip
    send = """
import boto3, json
sqs = boto3.resource("sqs")
queue = sqs.create_queue(QueueName="orders", Attributes={"VisibilityTimeout": "2"})
for id in range(5):
    queue.send_message(MessageBody=json.dumps({"id": id, "customer": 7}))
"""
    with running(sys.executable, "-m", "moto.server", "-p", str(port), env=env), ground.up():
        ground.wait_for_version()
        python(send, env)
        assert Consumer(ground, "from_sqs.py", **env).wait_for(5) == list("01234")


@contextmanager
def kafka(folder):
    port, control = free_ports(2)
    settings = {
        "process.roles": "broker,controller", "node.id": 1, "log.dirs": folder / "kafka",
        "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{control}",
        "controller.listener.names": "CONTROLLER", "num.partitions": 3,
        "controller.quorum.voters": f"1@127.0.0.1:{control}",
        "offsets.topic.replication.factor": 1, "offsets.topic.num.partitions": 1,
    }  # fmt: skip
    (file := folder / "kafka.properties").write_text(
        "".join(f"{name}={value}\n" for name, value in settings.items())
    )
    java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", f"{BROKERS}/libs/*"]
    format = ["kafka.tools.StorageTool", "format", "-t", "grampus0grampus0grampA", "-c", file]
    subprocess.run([*java, *format], check=True)
    with running(*java, "kafka.Kafka", file):
        yield f"127.0.0.1:{port}"


@pytest.mark.peers
@pytest.mark.timeout(600)
@needs_brokers
def test_a_thousand_kafka_messages_run_in_order_through_every_mishap(tmp_path):
    def produce(first):
        code = f"""
import json, confluent_kafka
producer = confluent_kafka.Producer({{"bootstrap.servers": "{server}", "enable.idempotence": True}})
for id in range({first}, {first + 200}):
    producer.produce("orders", json.dumps({{"id": id, "customer": id % 25}}), str(id % 25))
assert not producer.flush(100)
"""
        python(code, CLIENTS)

    site = Site(tmp_path)
    try:
        with kafka(tmp_path) as server:
            site.grow()
            site.worker("w")
            produce(0)
            consumer = Consumer(site, "from_kafka.py", KAFKA_SERVERS=server, **CLIENTS)
            consumer.wait_for(50)
            produce(200)
            site.kill(site.leader())
            consumer.wait_for(250)
            with site.client(60) as client:
                client.pause_schedule("handle")
                produce(400)
                until(lambda: client.schedule("handle").kept >= 100)
                for pid, command in site.processes().items():
                    if "dies_once.py" in command:
                        os.kill(pid, signal.SIGKILL)
                consumer.deploy("event.typo")
                client.resume_schedule("handle")
                produce(600)
                until(lambda: client.schedule("handle").kept >= 400, within=120)
                consumer.deploy("event.id")
                produce(800)
                client.replay_events("handle")
                handled = list(map(int, consumer.wait_for(1_000)))
                assert len(list(client.runs(workflow="handle", limit=2_000))) == 1_000
            for customer in range(25):
                own = [id for id in handled if id % 25 == customer]
                assert own == list(range(customer, 1_000, 25))
    finally:
        site.end()
