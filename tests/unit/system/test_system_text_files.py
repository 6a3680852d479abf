"""Text files of several editors and systems: the same text, or a message that names the cause."""

from __future__ import annotations

import pytest

from grampus.errors import InvalidInput
from grampus.system.text_files import decode_text, python_fault

TEXT = "a: 'é € 日本'\nb: 2\n"


@pytest.mark.parametrize(
    "encoding",
    [
        *("utf-8", "utf-8-sig", "utf-16", "utf-32"),
        *("utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"),
    ],
)
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_decodes_encodings_that_the_file_shows(encoding: str, end: str) -> None:
    assert decode_text(TEXT.replace("\n", end).encode(encoding), "f") == TEXT


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        ("x\r\nà la carte".encode("cp1252"), "f:2: is not UTF-8: save the file as UTF-8, or"),
        ("x\ry\r“q”".encode("cp1252"), "found the byte 0x93"),
        ("x = 日本".encode("shift-jis"), "f:1: is not UTF-8"),
        (b"a\nb\0c", "f:2: a NUL character"),
        (b"\xff\xfea", "f: begins as UTF-16-LE but is not valid in that encoding"),
    ],
)
def test_refuses_text_of_unknown_encoding(data: bytes, expected: str) -> None:
    with pytest.raises(InvalidInput) as refused:
        decode_text(data, "f")
    (problem,) = refused.value.problems
    assert expected in str(problem)


def test_decodes_an_empty_file() -> None:
    assert [decode_text(data, "f") for data in (b"", b"\xef\xbb\xbf", b"\xff\xfe")] == ["", "", ""]


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (TEXT.encode("utf-8-sig"), None),
        ("# -*- coding: latin-1 -*-\r\nx = 'é'".encode("latin-1"), None),
        ("#!/usr/bin/python\n# vim: fileencoding=cp1252\nx = '€'".encode("cp1252"), None),
        (
            "x = 1\nname = 'é'".encode("latin-1"),
            "f:2: is not UTF-8: save the file as UTF-8, or nam",
        ),
        (TEXT.encode("utf-16"), "f: is UTF-16, which Python does not read: save the file as UTF-8"),
    ],
)
def test_checks_the_declared_encoding_of_python_files(data: bytes, expected: str | None) -> None:
    fault = python_fault(data, "f")
    assert fault is expected is None or str(fault).startswith(str(expected))
