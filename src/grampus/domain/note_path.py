"""Checks paths of notes, such as `reports/sales.ipynb`, and converts them to their canonical
form."""

from __future__ import annotations

import unicodedata

from grampus.errors import InvalidInput, Problem

#: Maximum size in bytes of a notebook, and of any other note.
NOTEBOOK_LIMIT, FILE_LIMIT = 64 * 1024 * 1024, 256 * 1024 * 1024
#: Maximum size of a name and of a whole path in bytes, and maximum number of names in a path.
NAME_LIMIT, PATH_LIMIT, DEPTH_LIMIT = 255, 1024, 32
NOTEBOOK_SUFFIX = ".ipynb"
#: Control characters, lone surrogates, and separators of lines and paragraphs.
_FORBIDDEN = frozenset({"Cc", "Cs", "Zl", "Zp"})
#: Once there are users: the folder with their private folders, and the one that they all share.
HOME, SHARED = "home", "shared"


def read_note_path(text: str, field: str = "path") -> str:
    """Returns the canonical form of a path: without slashes at its ends, without double slashes,
    and with composed characters, because some systems write `é` as two characters. "" is the root
    folder.

    Names can contain all other characters that users can type, including those that some systems do
    not allow in file names. Raises InvalidInput, which names the path as `field`."""
    names = [name for name in unicodedata.normalize("NFC", text).split("/") if name]
    for name in names:
        if name in (".", ".."):
            raise _invalid(f"the name `{name}` is not allowed in a path", field, text)
        if any(unicodedata.category(character) in _FORBIDDEN for character in name):
            raise _invalid("a path contains no control characters", field, text)
        if len(name.encode()) > NAME_LIMIT:
            raise _invalid(f"a name in a path has at most {NAME_LIMIT} bytes", field, text)
    path = "/".join(names)
    if len(path.encode()) > PATH_LIMIT:
        raise _invalid(f"a path has at most {PATH_LIMIT} bytes", field, text)
    if len(names) > DEPTH_LIMIT:
        raise _invalid(f"a path has at most {DEPTH_LIMIT} names", field, text)
    return path


def area_of(path: str) -> str:
    """Returns the folder that decides who may use a note: `home/NAME`, or else its top folder. For
    a note at the top level, it is the note itself."""
    names = path.split("/", 2)
    return "/".join(names[:2]) if names[0] == HOME else names[0]


def folder_of(path: str) -> str:
    """Returns the path of the folder that contains `path`; "" is the root folder."""
    return path.rpartition("/")[0]


def is_notebook(path: str) -> bool:
    return path.endswith(NOTEBOOK_SUFFIX)


def size_limit(path: str) -> int:
    """Returns the maximum size of the note at this path, in bytes."""
    return NOTEBOOK_LIMIT if is_notebook(path) else FILE_LIMIT


def describe_too_large(path: str) -> str:
    """Returns the message for a file that is larger than `size_limit`."""
    text = f"{path} is larger than {size_limit(path) >> 20} MiB, the limit for a"
    if is_notebook(path):
        return f"{text} notebook: clear some of its outputs"
    return f"{text} file: keep large data in a folder or an object store that all workers can read"


def is_within(path: str, folder: str) -> bool:
    """Returns True if `path` is `folder` or is below it; "" is the root folder."""
    return not folder or f"{path}/".startswith(f"{folder}/")


def _invalid(message: str, field: str, text: str) -> InvalidInput:
    return InvalidInput([Problem(message, field=field, found=repr(text[:100]))])
