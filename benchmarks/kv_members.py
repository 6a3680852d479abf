"""Measures service discovery for `kv_api`: how soon a list sees a member come and go.

Grampus is used through its SDK, and etcd through `grpcio`. Both lists run on a thread, and are
connected to a different server than the new member. The other members are keys without a lifetime.
"""

from __future__ import annotations

import re
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from queue import SimpleQueue
from typing import Any

import httpx

import grampus
from benchmarks.peers import etcd
from benchmarks.workflows import spread

MEMBERS, SAMPLES, KEEP_ALIVES = 1_000, 20, 10
PREFIX, NEW = "/members/svc/", "10.9.0.1:80"
#: The lifetime of the member that is killed, and the timeout of every wait, in seconds.
TTL, PATIENCE = 3, 30
_MEMBER = f"""
import grampus
with grampus.Client(input(), token=input()).kv.register("svc", "{NEW}", ttl={TTL}):
    input()
"""


class Sightings:
    """When a list had which length."""

    def __init__(self) -> None:
        self._seen: SimpleQueue[tuple[int, float]] = SimpleQueue()

    def add(self, members: list[Any]) -> None:
        self._seen.put((len(members), time.perf_counter()))

    def wait_for(self, length: int) -> float:
        while True:
            found, at = self._seen.get(timeout=PATIENCE)
            if found == length:
                return at

    def median_ms(self, join: Callable[[], AbstractContextManager[object]]) -> float:
        spans = []
        for _ in range(SAMPLES):
            time.sleep(0.01)
            began = time.perf_counter()
            with join():
                spans.append(self.wait_for(MEMBERS + 1) - began)
            self.wait_for(MEMBERS)
        return statistics.median(spans) * 1000


class GrampusList:
    def __init__(self, stack: ExitStack, urls: list[str], token: str) -> None:
        self.seen = Sightings()
        self._kv = stack.enter_context(grampus.Client(urls[0], token=token)).kv
        watcher = stack.enter_context(grampus.Client(urls[1], token=token))
        stack.enter_context(watcher.kv.members("svc", on_change=self.seen.add))

    def put(self, address: str) -> None:
        self._kv.put(PREFIX + address, address.encode())

    @contextmanager
    def written(self) -> Iterator[None]:
        self.put(NEW)
        yield
        self._kv.delete(PREFIX + NEW)

    def registered(self) -> AbstractContextManager[object]:
        return self._kv.register("svc", NEW, ttl=10)


class EtcdList:
    def __init__(self, stack: ExitStack, urls: list[str]) -> None:
        import grpc

        self.seen = Sightings()
        self._channel, watcher = (
            stack.enter_context(grpc.insecure_channel(url.removeprefix("http://")))
            for url in urls[:2]
        )
        keys = etcd.data(1, PREFIX.encode()) + etcd.data(2, PREFIX.encode() + b"\xff")
        answers = watcher.stream_stream("/etcdserverpb.Watch/Watch")(iter([etcd.data(1, keys)]))
        next(answers)
        threading.Thread(target=self._follow, args=(answers, grpc.RpcError), daemon=True).start()

    def _follow(self, answers: Iterator[bytes], closed: type[Exception]) -> None:
        members: dict[bytes, bytes] = {}
        with suppress(closed):
            for answer in answers:
                for event in (value for field, value in etcd.fields(answer) if field == 11):
                    key, is_deletion = etcd.one(event, 2, 1), etcd.one(event, 1)
                    if is_deletion:
                        del members[key]
                    else:
                        members[key] = etcd.one(event, 2, 5)
                self.seen.add(list(members.values()))

    def _call(self, name: str, request: bytes) -> bytes:
        return bytes(self._channel.unary_unary(f"/etcdserverpb.{name}")(request, timeout=PATIENCE))

    def put(self, address: str, lease: int = 0) -> None:
        request = etcd.put_request((PREFIX + address).encode(), address.encode())
        self._call("KV/Put", request + etcd.number(3, lease))

    @contextmanager
    def written(self) -> Iterator[None]:
        self.put(NEW)
        yield
        self._call("KV/DeleteRange", etcd.data(1, (PREFIX + NEW).encode()))

    @contextmanager
    def registered(self) -> Iterator[None]:
        lease = etcd.one(self._call("Lease/LeaseGrant", etcd.number(1, 10)), 2)
        self.put(NEW, lease)
        yield
        self._call("Lease/LeaseRevoke", etcd.number(1, lease))


def _seconds_until_gone(seen: Sightings, url: str, token: str) -> float:
    """Kills a member as soon as it is listed, when nearly all of its lifetime is left."""
    with subprocess.Popen([sys.executable, "-c", _MEMBER], stdin=subprocess.PIPE, text=True) as one:
        print(url, token, sep="\n", file=one.stdin, flush=True)
        seen.wait_for(MEMBERS + 1)
        one.kill()
        killed = time.perf_counter()
    return seen.wait_for(MEMBERS) - killed


def count_keep_alive_entries(url: str, token: str, admin_token: str) -> None:
    """Prints how much the log grows during keep-alives. Now and then, a server writes too."""
    with httpx.Client(base_url=url, headers={"Authorization": f"Bearer {token}"}) as client:

        def applied_index() -> float:
            metrics = client.get("/metrics", headers={"Authorization": f"Bearer {admin_token}"})
            return float(re.findall(r"\ngrampus_\w*applied_index (\S+)", metrics.text)[0])

        with grampus.Client(url, token=token) as sdk, sdk.kv.session("bench", 60) as session:
            entries = []
            for _ in range(SAMPLES):
                before = applied_index()
                for _ in range(KEEP_ALIVES):
                    client.post(f"/api/v1/sessions/{session.id}/keep-alive").raise_for_status()
                entries.append(applied_index() - before)
        print(f"log entries during {KEEP_ALIVES} keep-alives: {spread(entries, 0)}")


def compare(our_urls: list[str], token: str, etcd_urls: list[str], rounds: int) -> None:
    """New members use the first URL, and lists the second."""
    with ExitStack() as stack:
        ours, theirs = GrampusList(stack, our_urls, token), EtcdList(stack, etcd_urls)
        for each in (ours, theirs):
            with ThreadPoolExecutor(8) as pool:
                list(pool.map(each.put, (f"10.0.0.1:{1000 + n}" for n in range(MEMBERS))))
            each.seen.wait_for(MEMBERS)
        for title, our_join, their_join in (
            ("writing its key", ours.written, theirs.written),
            ("registering, with a new session or lease", ours.registered, theirs.registered),
        ):
            pairs = [
                (ours.seen.median_ms(our_join), theirs.seen.median_ms(their_join))
                for _ in range(rounds)
            ]
            print(f"until a list of {MEMBERS} sees a new member, from {title}")
            print(f"  Grampus, SDK   {spread([first for first, _ in pairs])} ms")
            print(f"  etcd, grpcio   {spread([second for _, second in pairs])} ms")
            ratio = spread([second / first for first, second in pairs])
            print(f"  Grampus is {ratio} times as fast", flush=True)
        spans = [_seconds_until_gone(ours.seen, url, token) for url in our_urls]
        print(f"a killed member with a lifetime of {TTL} s is gone after {spread(spans)} s")
