"""Clients that take turns with one lock while a cluster is hurt, and note when they held it."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import pairwise

from grampus.errors import GrampusError
from tests.acceptance.recorder import Open

#: The fencing token, and the first and last moment at which its holder could rely on it.
Turn = tuple[int, int, int]


@contextmanager
def taking_turns(open_client: Open) -> Iterator[list[Turn]]:
    """Checks at the end that no two turns overlap, and that their tokens grow."""
    turns, is_over = list[Turn](), threading.Event()

    def compete(draw: random.Random) -> None:
        while not is_over.wait(draw.uniform(0, 0.1)):  # So the lock is often free.
            with suppress(GrampusError), open_client() as client:
                with client.kv.lock("turns", wait=5, ttl=4) as lock:
                    first = time.monotonic_ns()
                    time.sleep(0.02)
                    last = time.monotonic_ns()
                    if lock.held:
                        turns.append((lock.token, first, last))

    with ThreadPoolExecutor(2) as pool:
        competing = [pool.submit(compete, random.Random(seed)) for seed in range(2)]
        try:
            yield turns
        finally:
            is_over.set()
    for each in competing:
        each.result()
    for (token, _, last), (next_token, first, _) in pairwise(sorted(turns)):
        assert token < next_token
        assert last < first, f"tokens {token} and {next_token} were held at once"
