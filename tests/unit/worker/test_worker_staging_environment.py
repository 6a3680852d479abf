"""The environment variables of tasks come from an allow list."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from grampus.protocol import ApiAccess, EndpointContext
from grampus.system.http_proxy import proxy_exceptions
from grampus.tasks.masking.masks import Masks
from grampus.tasks.masking.proxy_passwords import proxy_passwords
from grampus.tasks.notebook import with_secrets as notebook_secrets
from grampus.tasks.values.encoding import ExecutedNotebook
from grampus.worker.staging.environment import (
    api_environment,
    endpoint_environment,
    task_environment,
)


def test_only_listed_variables_are_passed_on() -> None:
    env = task_environment(
        {
            "PATH": "/usr/bin",
            "HOME": "/h",
            "LC_ALL": "C",
            "HTTPS_PROXY": "http://p",
            "no_proxy": "x",
            "SSL_CERT_FILE": "/c",
            "GRAMPUS_TOKEN": "secret",
            "AWS_SECRET_ACCESS_KEY": "secret",
            "PYTHONPATH": "/x",
            "LD_PRELOAD": "/x.so",
            "PROXY": "x",
        },
        "/venv/bin/python",
    )
    assert env == {
        "PATH": "/venv/bin:/usr/bin",
        "HOME": "/h",
        "LC_ALL": "C",
        "HTTPS_PROXY": "http://p",
        "no_proxy": "x",
        "SSL_CERT_FILE": "/c",
        "PYTHONUNBUFFERED": "1",
    }


def test_path_has_a_default() -> None:
    path = task_environment({}, "/usr/bin/python3")["PATH"]
    assert path.split(":")[0] == "/usr/bin"
    assert "/bin" in path.split(":")


def test_an_endpoint_can_check_the_certificates_of_the_servers(tmp_path: Path) -> None:
    context = EndpointContext("secret", "/services/s", ("https://a:1", "https://b:2"))
    env = endpoint_environment(context, 80, tmp_path / "ca.pem")
    assert env["GRAMPUS_SERVER"] == "https://a:1,https://b:2"
    assert env["GRAMPUS_CA"] == str(tmp_path / "ca.pem")
    assert "GRAMPUS_CA" not in endpoint_environment(context, 80)


def test_an_attempt_learns_where_the_api_is(tmp_path: Path) -> None:
    access = ApiAccess("attempt.r.1.x", ("https://a:1", "https://b:1"))
    env = api_environment(access, tmp_path / "ca.pem")
    assert env == {
        "GRAMPUS_API": "https://a:1,https://b:1",
        "GRAMPUS_API_CREDENTIAL": "attempt.r.1.x",
        "GRAMPUS_CA": str(tmp_path / "ca.pem"),
    }


BOTH = "no_proxy", "NO_PROXY"


@pytest.mark.parametrize(
    ("env", "changed"),
    [
        ({}, {"NO_PROXY": "127.0.0.1"}),
        ({"http_proxy": "p"}, {"no_proxy": "127.0.0.1", "NO_PROXY": "127.0.0.1"}),
        ({"ALL_PROXY": "p"}, {"no_proxy": "127.0.0.1", "NO_PROXY": "127.0.0.1"}),
        ({"http_proxy": "p", "NO_PROXY": "a"}, dict.fromkeys(BOTH, "a,127.0.0.1")),
        ({"no_proxy": "a", "NO_PROXY": "*"}, {"no_proxy": "a,127.0.0.1", "NO_PROXY": "*"}),
        ({"no_proxy": "", "NO_PROXY": "a"}, {"no_proxy": "a,127.0.0.1", "NO_PROXY": "a,127.0.0.1"}),
        ({"no_proxy": "a, 127.0.0.1"}, dict.fromkeys(BOTH, "a, 127.0.0.1")),
    ],
)
def test_loopback_is_added_to_the_exceptions_of_a_proxy(env, changed) -> None:
    assert proxy_exceptions(env) == changed


def test_servers_without_tls_are_reached_without_the_proxy() -> None:
    urls = "http://localhost:1", "http://[::1]:1", "http://127.0.0.1:2", "https://far.test:1"
    changed = proxy_exceptions({"http_proxy": "p"}, urls)
    assert changed == dict.fromkeys(BOTH, "127.0.0.1,localhost,::1")


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("http://ann:open-sesame@p:1", "http://ann:***********@p:1"),
        ("ann:o#p/e?n@1://@p:1", "ann:************@p:1"),
        ("http://ann:short@p:1", "http://ann:*****@p:1"),
        ("http://a:b@p:1", "http://a:*@p:1"),
        ("http://ann@proxy.example:3128", "http://ann@proxy.example:3128"),
        ("http://proxy.example:3128", "http://proxy.example:3128"),
    ],
)
def test_the_password_of_a_proxy_is_masked(url: str, shown: str) -> None:
    values = proxy_passwords({"https_proxy": url})
    assert bool(values) == (shown != url)
    assert Masks(values).mask_text(url) == shown


def test_the_password_of_a_proxy_is_masked_when_decoded_too() -> None:
    masks = Masks(proxy_passwords({"ALL_PROXY": "http://ann:open%20sesame@p:1"}))
    assert masks.mask_text("open sesame, open%20sesame") == "***********, *************"


def test_the_password_of_a_proxy_is_masked_in_the_cells_of_a_task(monkeypatch) -> None:
    def run() -> ExecutedNotebook:
        output = {"output_type": "stream", "name": "stdout", "text": "is open-sesame"}
        return ExecutedNotebook(json.dumps({"cells": [{"outputs": [output]}]}).encode())

    monkeypatch.setenv("HTTPS_PROXY", "http://ann:open-sesame@127.0.0.1:9")
    monkeypatch.setattr(notebook_secrets, "cell_values", lambda *_: {})
    assert b"is ***********" in notebook_secrets.with_secrets(None, None, run).content
