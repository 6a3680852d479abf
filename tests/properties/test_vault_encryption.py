"""Encryption of secrets: what was sealed opens again, and only with its key and context."""

from __future__ import annotations

import pytest
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from hypothesis import assume, given
from hypothesis import strategies as st

from grampus.cli.secret_input import decode_secret
from grampus.domain.secrets.connection import (
    ConnectionKind,
    all_fields,
    check_fields,
    mask_field,
    shown_fields,
    with_password,
)
from grampus.errors import InvalidInput
from grampus.server.vault.encryption import derive, open_sealed, seal

KEYS = st.binary(min_size=32, max_size=32)
CONTEXTS = st.lists(st.text(max_size=8), max_size=3)


@given(KEYS, st.binary(max_size=200), CONTEXTS, KEYS)
def test_what_was_sealed_opens_again(
    key: bytes, text: bytes, context: list[str], salt: bytes
) -> None:
    assert open_sealed(key, seal(key, text, context, salt), context) == text


@given(KEYS, KEYS, CONTEXTS, CONTEXTS, KEYS)
def test_it_opens_with_no_other_key_or_context(
    key: bytes, other: bytes, context: list[str], another: list[str], salt: bytes
) -> None:
    sealed = seal(key, b"text", context, salt)
    assert (open_sealed(other, sealed, context) is None) == (key != other)
    assert (open_sealed(key, sealed, another) is None) == (context != another)


@given(KEYS, st.binary(max_size=20), KEYS, st.data())
def test_a_changed_byte_is_noticed(
    key: bytes, text: bytes, salt: bytes, data: st.DataObject
) -> None:
    sealed = bytearray(seal(key, text, [], salt))
    sealed[data.draw(st.integers(0, len(sealed) - 1))] ^= data.draw(st.integers(1, 255))
    assert open_sealed(key, bytes(sealed), []) is None


@given(KEYS, st.binary(max_size=10), KEYS)
def test_keys_are_derived_as_the_standard_says(key: bytes, purpose: bytes, salt: bytes) -> None:
    standard = HKDF(SHA256(), 32, salt, b"grampus vault " + purpose)
    assert derive(key, purpose, salt) == standard.derive(key)


def test_the_salt_has_its_length() -> None:
    with pytest.raises(ValueError, match="32 random bytes"):
        seal(bytes(32), b"text", [], b"short")


@given(st.text(st.characters(codec="utf-8"), min_size=1, max_size=40), st.sampled_from("sh"))
def test_a_password_comes_back_from_its_url(password: str, kind: str) -> None:
    url = {"s": "postgresql://etl@db.example.org:5432/dw?x=1#y", "h": "https://etl@[::1]/a"}[kind]
    made = with_password(url, password)
    assert made.isprintable()
    assert all_fields(ConnectionKind.SQL, {"url": made})["password"] == password
    assert password in mask_field("url", made)
    assert made.replace(made.partition("etl")[2].partition("@")[0], "", 1) == url


@given(st.text("ab1:/?#@%[]&=;", min_size=8, max_size=14), st.sampled_from(["sql", "http"]))
def test_no_part_of_a_password_is_shown_however_it_was_written(password: str, kind: str) -> None:
    """People also paste URLs in which special characters are not encoded."""
    scheme = {"sql": "postgresql", "http": "https"}[kind]
    fields = {"url": f"{scheme}://etl:{password}@db.example.org/dw"}
    try:
        check_fields(ConnectionKind(kind), fields)
    except InvalidInput:
        return
    shown = shown_fields(ConnectionKind(kind), fields)["url"]
    assert shown == f"{scheme}://etl:***@db.example.org/dw"


@given(st.text(st.characters(codec="utf-8", exclude_characters="\ufeff\0"), max_size=40))
def test_stdin_loses_one_line_break_of_a_single_line_and_nothing_else(text: str) -> None:
    assume("\n" not in text.removesuffix("\n"))
    line = text.removesuffix("\n")
    assert decode_secret(text.encode()) == line.removesuffix("\r")
    assert decode_secret(f"{line}\n{text}\n".encode()) == f"{line}\n{text}\n"
