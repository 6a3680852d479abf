"""Tests clients and servers of different releases."""

from __future__ import annotations

from pathlib import Path

import pytest

from grampus.domain.definition.version import DEFINITIONS_VERSION, OLDEST_DEFINITIONS
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.errors import InvalidInput, VersionMismatch
from grampus.http_client.transport import USER_AGENT
from grampus.sdk.loading.load import Loaded
from tests.integration.api_node import play
from tests.integration.api_team import upgrade
from tests.integration.scripted_server import client_of, serving

RUN = "k3v7x2m4q7ab"
NEW = Loaded(Workflow("w", (Task("w", Shell("true")),), held="why"), None, Path("w.yaml"))


def server_at(version):
    def answer(request):
        if request.path.startswith("/api/v1/cluster"):
            request.json(200, {"apply_version": version})
        else:
            request.json(422, {"detail": "there is no such field"})

    return answer


@pytest.mark.parametrize("count", [1, 2])
def test_a_definition_that_the_server_is_too_old_for_says_so(count, tmp_path, monkeypatch):
    with serving() as script, client_of(script, tmp_path, monkeypatch) as client:
        script.answer = server_at(OLDEST_DEFINITIONS)
        with pytest.raises(VersionMismatch, match="install the newest Grampus"):
            client.apply_all([NEW] * count)
        script.answer = server_at(DEFINITIONS_VERSION)
        with pytest.raises(InvalidInput):
            client.apply_all([NEW] * count)


def test_only_clients_from_before_the_previous_release_are_refused(tmp_path):
    sender = {"Grampus-Run": "none", "Grampus-Author": "ann", "Accept-Encoding": "identity"}
    unnumbered = sender | {"User-Agent": "grampus"}
    names = USER_AGENT, "grampus/15", "grampus/x", "curl/8", ""
    accepted = [
        *(sender | {"User-Agent": name} for name in names),
        unnumbered | {"Accept-Encoding": "gzip, deflate"},
        unnumbered | {"Grampus-Run": ""},
        unnumbered | {"Grampus-Author": ""},
    ]

    async def scenario(node):
        root = await upgrade(node)
        for headers in accepted:
            await root.do("GET", "/workflows", headers=headers)
        for headers in (unnumbered, {"User-Agent": "grampus/10"}):
            answer = await root.send("GET", "/workflows", headers=headers)
            assert (answer.status_code, "install the release" in answer.text) == (409, True)

    play(tmp_path, scenario)
