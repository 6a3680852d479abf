"""Work that the tests' fork server does once, and that each of its processes would repeat.

Nothing here may depend on the arguments, the environment or the folder of a process. The fork
server loads this file by its path, so it can't import from `tests`.
"""

import os
import runpy
import sys
import tempfile
from functools import cache
from pathlib import Path

import typer

from grampus.cli.app import app


def prepare():
    build_commands()
    "localhost".encode("idna")  # The first connection imports this codec.
    if "grampus.api.app" in sys.modules:
        analyze_routes()
    if "grampus.ledger.ledger" in sys.modules:
        copy_empty_ledgers()
        read_schema()
    if "grampus.worker.staging.worker_variables" in sys.modules:
        compile_patterns()
    if "grampus.rpc.wire.codec" in sys.modules and "grampus.processes" in sys.modules:
        analyze_messages()
    if "grampus.worker.release.keeper" in sys.modules:
        check_copy_of_release()


def build_commands():
    typer.main.get_command = cache(typer.main.get_command)
    root = typer.main.get_command(app)
    # A node gets only the modules that it would import.
    is_node = "grampus.processes" in sys.modules
    for name in ("up", "server", "worker") if is_node else root.commands:
        assert root.commands[name]
    if not is_node:
        import pydantic

        pydantic.TypeAdapter(int)  # typer converts arguments with it.


def analyze_routes():
    import anyio._backends._asyncio  # noqa: F401

    from grampus.api.app import MODULES

    for module in MODULES:
        for route in module.router.routes:
            assert route.app


def copy_empty_ledgers():
    """Creating the tables takes a quarter of a node's start."""
    from grampus.ledger.ledger import Ledger

    copies = runpy.run_path(str(Path(__file__).with_name("ledger_copies.py")))
    Ledger._create = copies["create_from_copy"]
    for checksums in (False, True):
        with tempfile.TemporaryDirectory() as folder:
            Ledger(Path(folder, "ledger.db"), checksums=checksums).close()


def read_schema():
    from grampus.ledger import versions
    from grampus.ledger.ledger import Ledger
    from grampus.ledger.migrations.scripts import migrations
    from grampus.ledger.schema_check import expected_definitions

    expected_definitions(migrations(versions.newest()), versions.newest())
    Ledger(None).close()  # msgspec remembers the annotations of all commands.


def analyze_messages():
    from grampus.protocol import Message
    from grampus.rpc.wire.codec import Codec

    Codec(Message)


def compile_patterns():
    from grampus.worker.staging.worker_variables import describe_variables

    describe_variables({"ANY": "value"}, ())


def check_copy_of_release():
    """A worker compares thousands of files with their copies. One that has another folder for its
    copies still does."""
    from grampus.system.kept_release import ORIGIN, PACKAGE
    from grampus.worker.release.keeper import ReleaseKeeper, stores

    shared = stores(os.environ, Path())[:-1]
    if not shared:
        return
    checked, open_copy = ReleaseKeeper(PACKAGE, shared), ReleaseKeeper._open
    checked.close()
    copy = checked.copy

    def open_checked_copy(keeper, store):
        if copy is None or copy.parent != store or not (copy / ORIGIN).exists():
            return open_copy(keeper, store)
        keeper._hold(copy)
        return copy

    ReleaseKeeper._open = open_checked_copy
