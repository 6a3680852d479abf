"""The newest release, and the programs in `programs.tar.xz`."""

import sysconfig
import tarfile
import venv
from pathlib import Path

NEWEST = "1ccdc8e"
#: The releases whose behavior is compared with today's, and their programs.
COMPARED = {"0.5.0": "1ab573c", "0.6.0": "1ccdc8e"}


def unpack_program(release, folder):
    """Returns the folder that contains the release's package `grampus`."""
    with tarfile.open(Path(__file__).with_name("programs.tar.xz")) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(folder, (each for each in archive if each.name.startswith(release)))
    return folder / release


def install(release: Path, folder: Path) -> str:
    """Returns a Python whose tasks also use the release. They don't inherit PYTHONPATH."""
    venv.create(folder, symlinks=True)
    (packages,) = folder.glob("lib/*/site-packages")
    (packages / "release.pth").write_text(f"{release}\n{sysconfig.get_path('purelib')}\n")
    return str(folder / "bin/python")
