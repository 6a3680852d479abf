"""Makes data folders whose logs are ahead of their ledgers, with the program of a release.

    python -m tests.promises.make_tails COMMIT

It writes `COMMIT/node-tail.tar.xz` and `COMMIT/cluster-tails.tar.xz`, for `test_tails.py`. Only the
log is synced before a write is confirmed. So a power cut can take the ledger back to an earlier
moment, which this program imitates by putting back a copy.
"""

import shutil
import signal
import sys
import tempfile
from pathlib import Path

from grampus.ledger.versions import RELEASED
from tests.promises.make_folders import READY, end_processes, listen_at, pack
from tests.promises.releases import install, unpack_program
from tests.support.ports import free_port
from tests.support.processes.cluster import Site
from tests.support.processes.node import COMMAND, Ground, until

#: Each round publishes a workflow, runs it, and puts a key and a note.
ROUNDS = ("first", "second", "third")
WORKFLOW = "workflow: {0}\ntasks: {{say: {{shell: 'echo word={0} >> $GRAMPUS_OUTPUT'}}}}\n"


def work(client, ground, name):
    published = ground.cli("workflow", "apply", str(ground.write("w.yaml", WORKFLOW.format(name))))
    assert published.returncode == 0, published.stderr
    assert client.wait(client.submit(name).id, 60).state == "SUCCEEDED"
    client.notes.put(f"{name}.txt", name.encode())
    client.kv.put(f"/rounds/{name}", name)


def copy_ledger(node, folder):
    node.process.send_signal(signal.SIGSTOP)
    shutil.copytree(folder / "ledger", folder.with_suffix(".earlier"))
    node.process.send_signal(signal.SIGCONT)


def put_ledger_back(folder):
    shutil.rmtree(folder / "ledger")
    folder.with_suffix(".earlier").rename(folder / "ledger")


def make_node(command, version, folder, out):
    """The last two rounds are only in its log."""
    ground = Ground(folder)
    ground.base_command = command
    ground.env["GRAMPUS_WORKBENCH"] = "0"
    node = ground.start()
    try:
        node.ready()
        with ground.client(60) as client:
            until(lambda: client.cluster().apply_version == version)
            work(client, ground, "first")
            copy_ledger(node, ground.data)
            work(client, ground, "second")
            work(client, ground, "third")
    finally:
        node.kill()
        end_processes(ground)
    put_ledger_back(ground.data)
    pack({"node": ground.data}, [], out)


def make_cluster(command, program, version, folder, out):
    """`a` has applied all three rounds. `b` has them in its log, but only the first in its ledger.
    `c` was stopped after the second."""
    site, port = Site(folder, "abc"), free_port()
    site.base_command, site.program = command, lambda name: command
    listen_at(site, port)
    site.env["GRAMPUS_SERVER"] = f"http://{site.address('a')}"
    site.env["GRAMPUS_TOKEN_FILE"] = str(site.folder_of("a") / "token")
    try:
        site.launch("a", "--init").ready(pattern=READY)
        for name in "bc":
            joining = "--join", site.address("a"), "--token-file", site.token()
            site.launch(name, *joining).ready(pattern=READY)
        site.settled(3)
        site.worker("w", prefix=["env", f"PYTHONPATH={program}"])
        with site.client(60, servers="a") as client:
            until(lambda: client.cluster().apply_version == version)
            work(client, site, "first")
            copy_ledger(site.servers["b"], site.folder_of("b"))
            work(client, site, "second")
            site.servers["c"].stop()
            work(client, site, "third")
    finally:
        site.end()
    put_ledger_back(site.folder_of("b"))
    pack({name: site.folder_of(name) for name in "abc"}, [site.write("port", str(port))], out)


def main(release):
    out = Path(__file__).parent / release
    with tempfile.TemporaryDirectory(prefix="grampus-tails-") as temporary:
        folder, version = Path(temporary), RELEASED
        program = unpack_program(release, folder)
        command = [install(program, folder / "venv"), *COMMAND[1:]]
        make_node(command, version, folder / "lone", out / "node-tail.tar.xz")
        make_cluster(command, program, version, folder / "cluster", out / "cluster-tails.tar.xz")


if __name__ == "__main__":
    main(sys.argv[1])
