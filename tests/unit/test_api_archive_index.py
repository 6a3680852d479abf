"""Downloading all files of an attempt reads the index of their archive once."""

import io
import zipfile

from grampus.api.routes.runs.archive_index import index_of, open_member


def test_files_are_read_with_a_remembered_index():
    files, data = {"é/a": b"one", "empty": b"", "large": b"three"}, io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        for name, content in files.items():
            with archive.open(name, "w", force_zip64=name == "large") as member:
                member.write(content)
    index_of("hash", data)
    index = index_of("hash", io.BytesIO())
    assert {name: open_member(data, each).read() for name, each in index.items()} == files
