"""Measures how well new replicas help with the burst that has started them.

    python -m benchmarks.burst [--requests 40] [--seconds 1]

A model that takes a second for each request gets all requests at once, and scales from one replica
to four. The ideal is the time in which these replicas could have answered all requests, counting
each from the moment at which the service first showed it as ready.
"""

from __future__ import annotations

import argparse
import contextlib
import heapq
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx

from benchmarks.node import running

MODEL = """\
import os, time

def predict(seconds):
    time.sleep(seconds[0])
    return [os.getpid()]
"""
SERVICE = "service: slow\nmodel: slow\nbatch: 1\nreplicas: {min: 1, max: 4, target: 2}\n"


def ideal(ready: list[float], requests: int, seconds: float) -> float:
    """Returns when the last request ends if each goes to the replica that is free first."""
    free, end = sorted(ready), 0.0
    for _ in range(requests):
        end = free[0] + seconds
        heapq.heapreplace(free, end)
    return end


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--requests", type=int, default=40)
    parser.add_argument("--seconds", type=float, default=1.0)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, running() as node:
        Path(folder, "slow.py").write_text(MODEL)
        Path(folder, "slow.yaml").write_text(SERVICE)
        with contextlib.chdir(folder):
            node.client.models.add("slow", "slow:predict", example={"seconds": [0.0]})
            node.client.apply("slow.yaml")
        service = node.client.service("slow")
        url = f"{service.wait(120).url}invocations"
        limits = httpx.Limits(max_connections=None)
        with (
            httpx.Client(headers=service.headers(), limits=limits, timeout=600) as http,
            ThreadPoolExecutor(options.requests) as pool,
        ):

            def ask() -> tuple[int, float]:
                response = http.post(url, json={"inputs": [options.seconds]}).raise_for_status()
                return response.json()["predictions"][0], time.monotonic() - began

            began, ready = time.monotonic(), [0.0]
            asked = [pool.submit(ask) for _ in range(options.requests)]
            while not all(each.done() for each in asked):
                ready += [time.monotonic() - began] * (service.info().ready - len(ready))
                time.sleep(0.1)
            answers = [each.result() for each in asked]
    took, best = max(at for _, at in answers), ideal(ready, options.requests, options.seconds)
    shares = sorted(Counter(pid for pid, _ in answers).values(), reverse=True)
    print(f"replicas were ready after {', '.join(f'{each:.1f}' for each in ready)} s")
    print(f"they answered {', '.join(map(str, shares))} requests")
    print(f"the burst took {took:.1f} s, ideal {best:.1f} s: {took / best:.2f} times the ideal")


if __name__ == "__main__":
    main()
