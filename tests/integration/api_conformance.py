"""Tests that the answers of the API are what the OpenAPI document says, for thousands of requests.

`test_api_conformance` runs this module in a pytest of its own: `schemathesis` makes the requests
while pytest collects the tests, which takes seconds.
"""

from __future__ import annotations

import asyncio
import os
import re
import threading
from collections.abc import Iterator
from typing import Any

import pytest
import schemathesis
from hypothesis import HealthCheck, Phase, settings
from schemathesis.checks import CHECKS

from grampus.api.app import create_app, describe
from grampus.api.run_notifier import RunNotifier
from tests.integration.api_node import BEARER, Node, a_node, json_value, shell
from tests.support.examples import examples

APP = create_app(None, RunNotifier(), token="x", listen="127.0.0.1")  # type: ignore[arg-type]


class Sideways:
    """ASGI application that forwards requests from any event loop to that of the node."""

    def __init__(self, app: Any, loop: asyncio.AbstractEventLoop) -> None:
        self._app = app
        self._loop = loop

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        here = asyncio.get_running_loop()

        def across(function: Any) -> Any:
            async def call(*args: Any) -> Any:
                future = asyncio.run_coroutine_threadsafe(function(*args), here)
                return await asyncio.wrap_future(future)

            return call

        job = self._app(scope, across(receive), across(send))
        future = asyncio.run_coroutine_threadsafe(job, self._loop)
        await asyncio.wrap_future(future)


async def furnish(node: Node) -> None:
    """Creates a workflow, a finished run with a result, and an active run."""
    await node.apply(shell("hello", "greet"))
    await node.staff()
    done = await node.start("hello", id="aaaaaaaaaaaa")
    await node.finish(await node.begin(done), output=json_value({"n": 1}), stdout=3)
    node.shelf.write("greet", "hi\n")
    node.shelf.end("greet")
    await node.start("hello", id="bbbbbbbbbbbb")
    await node.client.put("/api/v1/kv/%2Fa", content=b"value")
    await node.apply(shell("nightly", "greet", schedule={"cron": "0 2 * * *"}))


@pytest.fixture(scope="module")
def live(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """Runs a node with some data on its own thread, and returns its application."""
    started: list[Any] = []
    ready, over = threading.Event(), threading.Event()
    folder = tmp_path_factory.mktemp("api")

    async def go() -> None:
        async with a_node(folder) as node:
            await furnish(node)
            async with asyncio.TaskGroup() as tasks:
                keys = tasks.create_task(node.app.state.shared.backend.keys.run())
                started.append(Sideways(node.app, asyncio.get_running_loop()))
                ready.set()
                await asyncio.to_thread(over.wait)
                keys.cancel()

    thread = threading.Thread(target=lambda: asyncio.run(go()))
    thread.start()
    assert ready.wait(10)
    yield started[0]
    over.set()
    thread.join(10)


#: Excluded because the server can reject values that the schema allows.
LEFT_OUT = {"positive_data_acceptance"}
CHECKED = [check for check in CHECKS.get_all() if check.__name__ not in LEFT_OUT]
RUN = re.compile(r"([a-z2-7]{4,12}|last)\Z")
schemathesis.serializer.alias("application/msgpack", "application/octet-stream")
schema = schemathesis.openapi.from_dict(describe(APP))
# Trying every boundary of every field takes many minutes.
schema.config.phases.coverage.enabled = os.environ.get("REQUESTS") == "boundaries"


@schema.parametrize()
@settings(
    max_examples=examples(4),
    deadline=None,
    derandomize=True,
    phases=(Phase.explicit, Phase.generate),
    suppress_health_check=list(HealthCheck),
)
def test_the_application_does_what_its_document_says(case: Any, live: Any) -> None:
    live_stream = case.operation.label.endswith(("/events", "/logs"))
    if live_stream and RUN.match(str(case.path_parameters["id"])):
        # The stream of an active run would not end.
        case.path_parameters["id"] = "aaaaaaaaaaaa"
    if case.operation.label in ("GET /api/v1/kv", "GET /api/v1/notes") and case.query:
        # A watch does not end.
        case.query.pop("watch", None)
    response = case.call(app=live, headers=BEARER, base_url="http://localhost")
    case.validate_response(response, checks=CHECKED)
