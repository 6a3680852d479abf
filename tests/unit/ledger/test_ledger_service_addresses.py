"""The `address` in the keys of services follows the servers that are alive."""

import json

import pytest

from grampus.ledger.keys.commands import Delete, Put
from grampus.ledger.keys.queries import KeyQueries
from tests.support.worlds.services_book import ServiceBook

A, B = "http://a:2/services/web/", "http://b:2/services/web/"


def announce(book, name):
    value = json.dumps({"gateway": f"http://{name}:2", "log_holders": []})
    book.do(Put(book.at, f"/servers/{name}".encode(), value.encode()))


def started(version=0):
    book = ServiceBook(version=version)
    announce(book, "a")
    book.apply()
    book.settle()
    return book


def replica(book):
    """Returns the address of the only replica, and how often its key was written."""
    (item,) = KeyQueries(book.ledger.database).range(b"/grampus/", b"/grampus0", 9).items
    fields = json.loads(item.value)
    assert fields.keys() >= {"worker", "port", "version", "token"}
    return fields.get("address"), item.version


def test_an_address_changes_only_when_its_server_is_gone_and_there_is_another():
    book = started()
    announce(book, "b")
    assert replica(book) == (A, 1)
    for key in (b"/servers/a", b"/servers/b"):
        book.do(Delete(book.at, key))
        assert replica(book) == (B, 2)


@pytest.mark.parametrize(
    "rest", [b"", b"1}", b'""}', b'"\xff"}', b'"%b"}' % (b"x" * 600), b'"x","y":' + b"[" * 60_000],
    ids=range(6),
)  # fmt: skip
def test_a_value_without_a_gateway_is_ignored(rest):
    book = started()
    book.do(Put(book.at, b"/servers/a", b'{"gateway":' + rest))
    assert replica(book) == (A, 1)
