"""Zeros at the beginning only stand for UTF-16 or UTF-32 in a file that has to be text."""

import io
import struct
import zipfile

import pytest

from grampus.api.datasets.previews import preview_file
from grampus.api.definitions.code import Code
from grampus.errors import Refused
from grampus.tasks.http.answer import decode_body, has_text

NUMBERS = [struct.pack(form, 65, 300, 7, 9000) for form in ("<4h", ">4h", "<4i", ">4i")]


@pytest.mark.parametrize("data", NUMBERS)
def test_packed_numbers_have_no_preview(data):
    with pytest.raises(Refused, match="isn't"):
        preview_file("samples.raw", io.BytesIO(data))


@pytest.mark.parametrize(
    ("data", "text"), [*((each, None) for each in NUMBERS), ("é\n".encode("utf-16"), "é\n")]
)
def test_only_text_is_shown_as_code(data, text):
    with zipfile.ZipFile(bundle := io.BytesIO(), "w") as archive:
        archive.writestr("file", data)
    assert Code(bundle).text("file") == text


@pytest.mark.parametrize(
    ("text", "charset"),
    [("一月", "utf-16-be"), ("一月", "utf-16-le"), ("a\0b\0", "utf-8"), ("ÿþé", "latin-1")],
)
def test_a_response_is_read_in_its_declared_charset(text, charset):
    assert decode_body(text.encode(charset), f"text/plain; charset={charset}") == (text, None)


def test_text_is_found_in_a_binary_response():
    assert has_text(b"\0\0\0\0\0\0\0\x05done", "application/grpc-web", "done")
    assert has_text(b"\x01\0done", "", "done")
