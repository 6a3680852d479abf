"""The newest release, and the programs in `programs.tar.xz`."""

import tarfile
from pathlib import Path

NEWEST = "dd4689c"


def unpack_program(release, folder):
    """Returns the folder that contains the release's package `grampus`."""
    with tarfile.open(Path(__file__).with_name("programs.tar.xz")) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(folder, (each for each in archive if each.name.startswith(release)))
    return folder / release
