"""Answers a server's messages one by one, until its input ends. It works in its current folder."""

from __future__ import annotations

import gc
import logging
import os
import sqlite3
import sys
from collections.abc import Iterator
from pathlib import Path

from msgspec import msgpack

from grampus.system import garbage_collector
from grampus.system.process_log import start_child_logging

if __name__ == "__main__":
    start_child_logging()
    garbage_collector.begin_start()  # Before MLflow is imported.

from grampus.experiments import messages
from grampus.experiments.answers import Answers
from grampus.experiments.checksums import is_damage
from grampus.experiments.messages import LENGTH, Message, Reply
from grampus.experiments.page_marks import read_marks, start_marking
from grampus.experiments.retention import expire
from grampus.experiments.schema import open_database
from grampus.experiments.task_runs import add_attempt
from grampus.storage.damage_notes import record_damage

log = logging.getLogger("grampus.experiments")


class Engine:
    def __init__(self, folder: Path) -> None:
        self._db = open_database(folder)
        start_marking(self._db.sql)
        self._answers = Answers(self._db)
        self._dump: Iterator[bytes] = iter(())

    def reply(self, message: Message) -> Reply:
        db, reply = self._db, Reply()
        match message:
            case messages.Locate():
                reply.body = os.fsencode(db.path)
            case messages.ReadMarks():
                reply.body = msgpack.encode(read_marks(db.sql))
            case messages.Clear():
                db.clear()
            case messages.Apply():
                db.apply(message.changes, message.position)
            case messages.Dump():
                if message.is_first:
                    self._dump = db.dump() if db.is_complete() else iter(())
                reply.change = next(self._dump, b"")
            case messages.Call():
                with db.trial():
                    reply = self._answers.answer(message)
            case messages.AddCurves():
                with db.trial():
                    for attempt, stream in message.attempts:
                        add_attempt(db, self._answers.store, attempt, stream)
                    reply.change = db.change()
            case messages.Expire():
                with db.trial():
                    reply.deleted_folders = expire(db, message)
                    reply.change = db.change()
        reply.position = db.position()
        return reply


def _serve() -> None:
    output, source = os.fdopen(os.dup(1), "wb"), sys.stdin.buffer
    os.dup2(2, 1)
    engine, decoder = Engine(Path()), msgpack.Decoder(Message)
    garbage_collector.end_start()
    while head := source.read(LENGTH.size):
        message = decoder.decode(source.read(LENGTH.unpack(head)[0]))
        # A search creates objects by the million, and none is garbage before it has answered.
        gc.disable()
        data = msgpack.encode(engine.reply(message))
        output.write(LENGTH.pack(len(data)) + data)
        output.flush()
        gc.enable()


def main() -> None:
    try:
        _serve()
    except Exception as error:
        if is_damage(error) or isinstance(error, sqlite3.DatabaseError):
            for file in Path().glob("*.db*"):  # The next process builds the copy again.
                file.unlink()
        if not is_damage(error):
            raise
        record_damage(Path.cwd(), is_repaired=True)
        log.warning("this server's copy of the experiments is damaged, and is built again")


if __name__ == "__main__":
    main()
