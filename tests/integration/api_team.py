"""Users for the in-process API, and two teams whose things are named `etl_*` and `hr_*`."""

from __future__ import annotations

import asyncio
import base64
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx
import msgspec

from grampus.auth.endpoints import attempt_credential, attempt_secret, endpoint_key
from grampus.datasets.commit import commit
from grampus.domain.model import Manifest, ModelFile, ModelFormat, Signature, Tensor
from grampus.ids import content_hash
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.versions import newest
from tests.integration import people
from tests.integration.api_node import TOKEN, Node, shell


@dataclass
class Member:
    """Sends requests with one credential. Paths are below `/api/v1`."""

    node: Node
    token: str
    headers: dict[str, str] = field(default_factory=dict)

    async def send(self, method: str, path: str, body: Any = None, **more: Any) -> httpx.Response:
        headers = {
            "Authorization": f"Bearer {self.token}",
            **self.headers,
            **more.pop("headers", {}),
        }
        content = {"content" if isinstance(body, bytes) else "json": body}
        url = f"/api/v1{path}"
        return await self.node.client.request(method, url, headers=headers, **content, **more)

    async def do(self, method: str, path: str, body: Any = None, **more: Any) -> Any:
        """Returns the JSON of a request that has to succeed."""
        response = await self.send(method, path, body, **more)
        assert response.is_success, response.text
        return response.json() if response.content else None

    async def get(self, path: str) -> Any:
        return await self.do("GET", path)

    async def list(self, path: str, key: str = "name") -> list[Any]:
        return [each[key] for each in (await self.get(path))["items"]]

    async def apply(self, definition: dict[str, Any]) -> Any:
        path = "/services" if "service" in definition else "/workflows"
        return await self.do("POST", path, {"definition": definition})

    async def start(self, workflow: str) -> str:
        return (await self.do("POST", "/runs", {"workflow": workflow}))["id"]

    async def put_dataset(self, name: str, data: bytes) -> list[str]:
        """Adds a version with one file, and returns its blobs."""
        body, blobs = dataset_version(data)
        for hash, blob in blobs.items():
            await self.do("PUT", f"/datasets/{name}/parts/{hash}", blob)
        await self.do("POST", f"/datasets/{name}/versions", body)
        return list(blobs)

    async def add_model(self, name: str, content: bytes, **more: Any) -> Any:
        await self.do("PUT", f"/model-files/{content_hash(content)}", content)
        body = {"manifest": manifest(content), **more}
        return await self.do("POST", f"/models/{name}/versions", body)


async def upgrade(node: Node) -> Member:
    """Raises the ledger to the newest version, adds a worker, and returns the node's token."""
    await node.proposer.propose(RaiseVersion(1, newest()))
    await node.staff()
    return Member(node, TOKEN)


async def add_user(node: Node, name: str, role: str, *patterns: str, **limits: Any) -> Member:
    headers = await people.add_user(node, name, *(f"{role} {each}" for each in patterns), **limits)
    return Member(node, headers["Authorization"].removeprefix("Bearer "))


async def begin_task(node: Node, run: str) -> Member:
    """Starts the first task of a run, and returns its credential."""
    await node.begin(run)
    sql = "SELECT max(token) FROM attempt WHERE run = ?"
    number = await node.reads.query(lambda queries: queries.database.value(sql, (run,)))
    secret = attempt_secret(endpoint_key(TOKEN), run, number)
    return Member(node, attempt_credential(run, number, secret, is_scoped=True))


def manifest(content: bytes) -> dict[str, Any]:
    file = ModelFile("f", len(content), (content_hash(content),))
    signature = Signature((Tensor("X", "FP32", (-1, 3)),))
    return msgspec.to_builtins(Manifest(ModelFormat.ONNX, (file,), "f", signature))


def one_task(name: str, action: dict[str, Any], **task: Any) -> dict[str, Any]:
    return {"name": name, "tasks": [{"name": "one", "action": action, **task}]}


def service(name: str, action: dict[str, Any] | None = None) -> dict[str, Any]:
    action = action or {"type": "shell", "command": "serve"}
    task = {"name": "main", "action": action, "endpoint": {}, "slots": 0, "lease": -1}
    return {"name": name, "tasks": [task], "service": {}}


@dataclass
class Team:
    """One of everything. The workflow, model, dataset, hook and secret are named `name`."""

    prefix: str
    run: str = ""
    backfill: str = ""
    bundle: str = ""
    part: str = ""
    pack: str = ""
    name: str = field(init=False)

    def __post_init__(self) -> None:
        self.name = f"{self.prefix}_main"

    async def create(self, by: Member) -> Team:
        name, files = self.name, f"files of {self.prefix}".encode()
        self.bundle, self.part = content_hash(files), content_hash(name.encode())
        await by.do("PUT", f"/bundles/{self.bundle}", files)
        await by.apply(shell(name, schedule={"cron": "0 3 * * *"}, bundle=self.bundle))
        await by.apply(service(f"{self.prefix}_web"))
        await by.add_model(name, name.encode(), alias="prod")
        await by.do("PUT", f"/hooks/{name}", {"scheme": "token"})
        scope = f"?workflows={self.prefix}_*"
        await by.do("PUT", f"/variables/{name}{scope}", {"value": "eu"})
        await by.do("PUT", f"/secrets/{name}{scope}", {"value": "correct horse"})
        database = {"kind": "sql", "fields": {"url": "sqlite:////x.db"}}
        await by.do("PUT", f"/connections/{name}{scope}", database)
        await by.do("PUT", "/alerts/mutes", {"workflows": f"{self.prefix}_muted", "seconds": 600})
        self.backfill = (await by.do("POST", "/backfills", self.days()))["id"]
        (self.pack,) = await by.put_dataset(name, name.encode() * 3000)
        self.run = await by.start(name)
        return self

    def days(self) -> dict[str, str]:
        return {"workflow": self.name, "first": "2024-01-01", "last": "2024-01-02"}


def dataset_version(data: bytes) -> tuple[dict[str, Any], dict[str, bytes]]:
    """Returns the request for a version with one file, and its blobs."""
    blobs = {}
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "rows").write_bytes(data)
        content = commit("", folder, None, blobs.__setitem__).change.content
    root = base64.b64encode(content.data).decode()
    return {"hash": content.hash, "root": root, "size": content.size, "files": 1}, blobs


class Stream:
    """A request whose response may never end. The transport of httpx would wait for its end."""

    def __init__(self, by: Member, method: str, url: str, body: bytes = b"") -> None:
        path, _, query = url.partition("?")
        headers = {"host": "localhost", "content-type": "application/json", **by.headers}
        headers |= {"authorization": f"Bearer {by.token}"} if by.token else {}
        self._scope = {
            "type": "http", "method": method, "scheme": "http", "path": path, "http_version": "1.1",
            "raw_path": path.encode(), "query_string": query.encode(), "client": ("127.0.0.1", 1),
            "headers": [(name.encode(), value.encode()) for name, value in headers.items()],
        }  # fmt: skip
        self._app, self._in, self._out = by.node.app, asyncio.Queue(), asyncio.Queue()
        self._in.put_nowait({"type": "http.request", "body": body})

    async def __aenter__(self) -> Stream:
        self._task = asyncio.create_task(self._app(self._scope, self._in.get, self._out.put))
        self.status = (await self._out.get())["status"]
        return self

    async def __aexit__(self, *error: object) -> None:
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)

    async def read_until(self, end: bytes | None) -> bytes:
        """Returns the body up to the piece that contains `end`, or with None all of it."""
        data = b""
        while end is None or end not in data:
            message = await self._out.get()
            data += message.get("body", b"")
            if not message.get("more_body"):
                break
        return data
