"""Counts the processor time that a request takes from a server's other work."""

import asyncio
import gc
import json
import threading
import time
from collections import Counter
from contextlib import contextmanager
from dataclasses import dataclass

import psutil

from grampus.ledger.ledger import Ledger

#: What `calibrate` takes on the machine for which the budgets are meant, in seconds.
REFERENCE_S = 0.003


@dataclass
class Cost:
    """In milliseconds on the reference machine. Only `collection` includes garbage collections."""

    #: The longest callback of the event loop.
    loop: float = 0
    #: The sum for all threads but the ledger's.
    threads: float = 0
    #: The longest log entry.
    apply: float = 0
    #: The longest garbage collection.
    collection: float = 0


class Meter:
    """Patches this process for good."""

    def __init__(self):
        self._cost = Cost()
        #: Seconds of garbage collection, by thread.
        self._collected = Counter()
        self._ledger_thread = None
        self._worked = 0
        gc.callbacks.append(self._on_collection)
        asyncio.Handle._run = self._timed(asyncio.Handle._run, "loop")
        Ledger.apply = self._timed(Ledger.apply, "apply")

    def _on_collection(self, phase, info):
        if phase == "start":
            self._collection_began = time.thread_time()
        else:
            took = time.thread_time() - self._collection_began
            self._collected[threading.get_ident()] += took
            self._cost.collection = max(self._cost.collection, took)

    def _thread_time(self):
        return time.thread_time() - self._collected[threading.get_ident()]

    def _timed(self, function, field):
        def timed(*args):
            if field == "apply" and threading.current_thread() is not threading.main_thread():
                self._ledger_thread = threading.get_ident()
            began, cost = self._thread_time(), self._cost
            try:
                return function(*args)
            finally:
                setattr(cost, field, max(getattr(cost, field), self._thread_time() - began))

        return timed

    def _other_threads_time(self):
        ledger = time.clock_gettime(time.pthread_getcpuclockid(self._ledger_thread))
        collected = self._collected.total() - self._collected[self._ledger_thread]
        return time.process_time() - ledger - collected

    def work_since_last_time(self, processes):
        """Returns the seconds that the work processes have used, for which there is no budget."""
        times = (psutil.Process(child.process.pid).cpu_times() for child in processes._idle)
        before, self._worked = self._worked, sum(each.user + each.system for each in times)
        return max(0, self._worked - before)

    def calibrate(self):
        """Returns how many times slower than the reference this machine is right now."""
        began = self._thread_time()
        json.loads(json.dumps([{"name": f"t{n}", "after": [n]} for n in range(2000)]))
        return (self._thread_time() - began) / REFERENCE_S

    @contextmanager
    def measuring(self):
        """The cost is complete afterwards. The callback that enters doesn't count."""
        before = self.calibrate()
        cost = self._cost = Cost()
        began = self._other_threads_time()
        result = Cost()
        yield result
        cost.threads = self._other_threads_time() - began
        slowness = max(1, before, self.calibrate())
        for field, seconds in vars(cost).items():
            setattr(result, field, 1000 * seconds / slowness)
