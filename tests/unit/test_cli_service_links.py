"""A link without a code can't open a page that this process relays, so the command says why."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from grampus.cli.console import browser, service_links
from grampus.http_client.address import Address


@pytest.mark.parametrize(("target", "is_told"), [("/services/a/", True), ("/login?code=c", False)])
def test_the_owner_of_an_api_token_is_told_to_log_in(monkeypatch, capsys, target, is_told):
    link = {"url": f"https://node:8472{target}", "has_own_host": False}
    monkeypatch.setattr(service_links, "ask_for_link", lambda *_: link)
    monkeypatch.setattr(browser, "open_page", lambda *_: True)
    server = Address(url="https://node:8470", token="t", ca=Path("ca.pem"))
    transport = SimpleNamespace(each_address=lambda _: [(server, None)])
    service_links.open_by_server(transport, "a", "", True, "again")
    assert ("grampus login" in capsys.readouterr().err) == is_told
