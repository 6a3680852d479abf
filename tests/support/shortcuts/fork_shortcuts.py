"""Shortcuts for forked nodes. A test file asks for most of them, if its subject is something else.

The fork server loads this file by its path, so it can't import from `tests`. As a program, it forks
MLflow's process for those nodes.
"""

import gc
import os
import shutil
import socket
import sys
import threading
from contextlib import suppress
from pathlib import Path

#: The node's child. It hands its streams and folder to a fork, and lives exactly as long.
STAND_IN = """
import os, socket, sys
(server := socket.socket(socket.AF_UNIX)).connect(sys.argv[1])
socket.send_fds(server, [os.getcwdb()], [0, 1, 2])
server.recv(1)
"""


def apply():
    reports = sys.modules.get("grampus.worker.staging.launching.import_reports")
    if reports and "TESTS_EAGER_FORKS" in os.environ:
        # The worker treats every module like a pipeline that imports a slow library.
        make, eager = reports.WarmLibraries, {"is_shared": True, "is_slow": True}
        reports.WarmLibraries = lambda *fields, **named: make(*fields, **named | eager)
    if blocks := sys.modules.get("grampus.server.diagnostics.loop_blocks"):
        blocks._INTERVAL_S = 0.5  # Its probes only write to the log, and keep an idle server awake.
    journal = sys.modules.get("grampus.api.experiments.journal")
    if journal and "TESTS_FOLD_BYTES" in os.environ:
        journal.FOLD_BYTES = int(os.environ["TESTS_FOLD_BYTES"])
    if path := os.environ.get("TESTS_MLFLOW_FORKS"):
        import asyncio

        start = asyncio.create_subprocess_exec

        def start_or_fork(*command, **options):
            if command[-1] == "grampus.experiments.main":
                command = (sys.executable, "-c", STAND_IN, path, command[-1])
            return start(*command, **options)

        asyncio.create_subprocess_exec = start_or_fork


def serve_mlflow(listener):
    """Serves until a connection sends nothing. The current folder gets an empty database."""
    gc.disable()
    from grampus.experiments.main import main, open_database

    open_database(Path()).sql.close()
    (empty,) = Path.cwd().glob("*.db")
    while True:
        connection, _ = listener.accept()
        folder, streams, *_ = socket.recv_fds(connection, 4096, 3)
        if not folder:
            break
        if not os.fork():
            become_engine(connection, folder, streams, empty)
            main()
            os._exit(0)
        for stream in (*streams, connection.detach()):
            os.close(stream)
    with suppress(ChildProcessError):
        while os.wait():  # Their CPU time counts towards the test's.
            pass


def become_engine(stand_in, folder, streams, empty):
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
    os.chdir(folder)
    if not any(Path().glob("*.db")):
        shutil.copy(empty, ".")
    threading.Thread(target=lambda: stand_in.recv(1) or os._exit(1), daemon=True).start()


if __name__ == "__main__":
    serve_mlflow(socket.socket(fileno=int(sys.argv[1])))
    os._exit(0)
