"""Finds the requirements of a pickle without opening it, because opening a pickle runs code.

A pickle names the modules that it imports, and estimators of scikit-learn their version. The bytes
are searched for both, also those that joblib has compressed. Arrays of joblib stand between the
instructions of the pickle, so these cannot be read one after the other.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from msgspec import Struct

from grampus.tasks.models.pickle_bytes import read_blocks

#: Number of bytes by which two blocks overlap. It is larger than any match.
_OVERLAP_BYTES = 1024

_NAME = rb"([A-Za-z_][\w.]{0,254})"
#: Matches the import of a class or function: the name of its module, its own name or a reference to
#: an earlier text, and the instruction to import. Before each name is its length. Pickles before
#: protocol 4, of 2018, are not searched for imports.
_IMPORT = re.compile(
    rb"\x8c(?=(.)" + _NAME + rb"\x94?(?:\x95.{8})?(?:\x8c(.)" + _NAME + rb"|h.|j.{4})\x94?\x93)",
    re.DOTALL,
)
#: Matches the version of scikit-learn, after the length of its text.
_VERSION = re.compile(
    rb"_sklearn_version(?:\x94|q.|r.{4})?(?:\x95.{8})?(?:\x8c(.)|X(.)\0\0\0)(?=[0-9]+\.)", re.DOTALL
)
#: The same in protocol 0, which is text.
_OLD_VERSION = re.compile(rb"_sklearn_version\n(?:p\d+\n)?V([0-9][0-9A-Za-z.]{0,20})\n")

#: Attribute of an estimator of scikit-learn that was trained on a table of pandas. It also needs a
#: table for its predictions.
_COLUMNS = b"feature_names_in_"
#: Module of the step that takes each row as a dict, by the names of its columns.
DICT_VECTORIZER = b"sklearn.feature_extraction._dict_vectorizer"
#: Matches the names of the columns in a booster of LightGBM, and in one of XGBoost.
_BOOSTER_COLUMNS = re.compile(
    rb"\nfeature_names=(?!Column_0\s)|feature_names\[#L(?!\0{8}).{8}S", re.DOTALL
)
#: Matches a categorical column in a booster of XGBoost, and the place where it stores the
#: categories since version 3.1.
_XGBOOST_CATEGORY, _XGBOOST_CATEGORIES = b"SL\0\0\0\0\0\0\0\1c", b"\0\0\0\4cats{"
#: Modules of LightGBM and XGBoost that need scikit-learn, which these packages do not install.
_WRAPPERS = (b"lightgbm.sklearn", b"xgboost.sklearn")


#: The first bytes of a pickle since protocol 2, and of one that joblib has compressed with lz4, if
#: that is not installed. Older pickles have only their last byte in common.
_BEGINNINGS, _END = (b"\x80", b"\x04\x22\x4d\x18"), b"."


class PickleFacts(Struct, frozen=True):
    """Facts that follow from the bytes of a pickle."""

    #: Version of scikit-learn that has written it, or "".
    sklearn: str = ""
    #: Top-level modules that it imports.
    modules: tuple[str, ...] = ()
    #: A class or function of the script that has written it, which no other process has, or "".
    main_class: str = ""
    #: Version of skops that has written it, if it is a file of skops, or "".
    skops: str = ""
    #: False if it cannot be a pickle.
    is_pickle: bool = True
    #: Whether it records names of columns.
    has_names: bool = False
    #: Whether it is a pipeline that takes a list of texts, and therefore has no columns.
    takes_texts: bool = False
    #: Whether it has code that is not in a module, as cloudpickle stores it.
    has_code: bool = False
    #: Whether it is a model of XGBoost with categories that it has not stored.
    lacks_categories: bool = False


def read_pickle_facts(path: Path) -> PickleFacts:
    """Returns the facts that are known without opening the pickle. Raises OSError."""
    version = main_class = rest = beginning = b""
    modules: set[str] = set()
    seen: set[bytes] = set()
    for block in read_blocks(path):
        data = rest + block
        beginning = beginning or block[:4]
        version = version or _find_version(data)
        for module, name in _imports(data):
            if module == b"__main__":
                main_class = main_class or name
            else:
                modules.add(module.partition(b".")[0].decode())
                seen.add(module)
        seen |= {each for each in (_XGBOOST_CATEGORY, _XGBOOST_CATEGORIES) if each in data}
        # Most blocks are arrays, and a pattern is much slower to search for than a word.
        if b"feature_names" in data and (_COLUMNS in data or _BOOSTER_COLUMNS.search(data)):
            seen.add(_COLUMNS)
        rest = data[-_OVERLAP_BYTES:]
    if _COLUMNS in seen:
        modules.add("pandas")
    if seen.intersection(_WRAPPERS):
        modules.add("sklearn")
    return PickleFacts(
        version.decode(), tuple(sorted(modules)), main_class.decode(),
        is_pickle=beginning.startswith(_BEGINNINGS) or rest.endswith(_END),
        has_names=_COLUMNS in seen or DICT_VECTORIZER in seen,
        takes_texts=b"sklearn.feature_extraction.text" in seen,
        has_code="cloudpickle" in modules,
        lacks_categories=_XGBOOST_CATEGORY in seen and _XGBOOST_CATEGORIES not in seen,
    )  # fmt: skip


def _imports(data: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yields module and name of each class or function that the pickle imports. The name can be
    empty."""
    for match in _IMPORT.finditer(data):
        size, module, name_size, name = match.groups(b"")
        if len(module) == size[0] and len(name) == (name_size[0] if name_size else 0):
            yield module, name


def _find_version(data: bytes) -> bytes:
    if b"_sklearn_version" not in data:
        return b""
    for match in _VERSION.finditer(data):
        size = (match[1] or match[2])[0]
        text = data[match.end() : match.end() + size]
        if len(text) == size and text.replace(b".", b"").isalnum():
            return text
    old = _OLD_VERSION.search(data)
    return old[1] if old else b""
