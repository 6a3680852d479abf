"""A program that registers, follows its peers, campaigns, and counts through a retry queue.

It writes what it sees into a folder, and stops counting when the file `stop` appears there.
"""

import sys
import threading
import time
from pathlib import Path

from grampus import Client

name, folder = sys.argv[1], Path(sys.argv[2])
kv = Client().kv
TTL = 3


def record(suffix, *fields):
    with (folder / f"{name}.{suffix}").open("a") as file:
        print(*fields, file=file)


def count():
    number = 0
    with kv.queue() as queue:
        while not (folder / "stop").exists():
            number += 1
            queue.put(f"/count/{name}", str(number))
            time.sleep(0.3)
    record("counted", number)


kv.register("s", name, ttl=TTL, wait=False)
kv.members("s", on_change=lambda members: record("members", "".join(m.address for m in members)))
threading.Thread(target=count, daemon=True).start()
for _ in range(1000):
    with kv.elect("e", name, ttl=TTL) as leadership:
        while (before := time.monotonic()) and leadership.held:
            record("checks", leadership.token, before, time.monotonic())
            time.sleep(0.02)
