"""The file with a line for each request to a service."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from grampus.clock import SystemClock
from grampus.gateway import access_log
from grampus.gateway.access_log import AccessLog
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import Service, bearer, gateway


def test_a_line_for_each_request(tmp_path: Path) -> None:
    file = tmp_path / "access.log"

    @looped
    async def test() -> None:
        async with gateway(access_log=AccessLog(file, SystemClock())) as ground:
            await ground.add(Service("one"))
            await ground.ask(f"POST /services/one/a?secret=1\n{bearer('one')}", b"abc")
            await ground.ask("GET /login?code=x")
            await ground.ask("GET /services/one/\x22\x7f")

    test()
    lines = [json.loads(line) for line in file.read_text().splitlines()]
    seen = [(each["method"], each["path"], each["status"], each.get("run")) for each in lines]
    assert seen == [("POST", "/services/one/a", 200, "one"), ("GET", "/login", 401, None)]
    assert (lines[0]["client"], lines[0]["service"], lines[0]["version"]) == ("127.0.0.1", "one", 1)
    assert lines[0]["ms"] >= 0
    assert file.stat().st_mode & 0o777 == 0o640


def test_a_long_file_is_replaced_and_a_full_disk_costs_no_request(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(access_log, "MAX_FILE_BYTES", 100)
    written = AccessLog(tmp_path / "a", SystemClock())
    missing = AccessLog(tmp_path / "no folder" / "a", SystemClock())

    @looped
    async def test() -> None:
        for log in (written, missing):
            async with gateway(access_log=log) as ground:
                await ground.add(Service("one"))
                for _ in range(2):
                    assert (await ground.ask(f"GET /services/one/\n{bearer('one')}")).status == 200
                    log.flush()

    test()
    assert [path.name for path in tmp_path.iterdir()] == ["a.1"]
    assert caplog.text.count("requests are not logged") == 1
