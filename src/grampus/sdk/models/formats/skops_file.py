"""Finds the requirements of a file of skops, the format that MLflow uses for scikit-learn.

It is a zip with arrays, and with `schema.json`, which names the class of each object.
"""

from __future__ import annotations

import re
import zipfile
from pathlib import Path

from grampus.domain.model import PART_BYTES
from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.formats.pickle_file import DICT_VECTORIZER, PickleFacts
from grampus.sdk.models.model_files import SourceFile, display
from grampus.tasks.models.skops_archive import SCHEMA, renumber

#: Maximum size in bytes of a file whose objects are renumbered. Larger files stay as they are.
MAX_RENUMBERED_BYTES = PART_BYTES // 2
#: Largest schema that is read. That of a forest with 1,000 trees has 20 MB.
MAX_BYTES = 256 << 20
SKOPS = ".skops"
_CLASS = re.compile(rb'"__class__":\s*"([\w.]+)",\s*"__module__":\s*"([\w.]+)"')
_SKLEARN = re.compile(rb'"_sklearn_version":\s*\{[^{}]*?"content":\s*"\\"([0-9][\w.]{0,20})\\""')
_SKOPS = re.compile(rb'"_skops_version":\s*"([0-9][\w.]{0,20})"')


def read_skops_facts(path: Path) -> PickleFacts:
    """Returns what is known without opening the model. Raises InvalidInput."""
    try:
        with zipfile.ZipFile(path) as archive, archive.open(SCHEMA) as file:
            schema = file.read(MAX_BYTES)
    except (OSError, KeyError, zipfile.BadZipFile) as error:
        text = "is not a skops file: save it with skops.io.dump(model, path)"
        raise InvalidInput([Problem(text, display(path))]) from error
    used = {(module.decode(), name.decode()) for name, module in _CLASS.findall(schema)}
    modules = {module.partition(".")[0] for module, _ in used} | {"skops"}
    if has_names := b'"feature_names_in_"' in schema:
        modules.add("pandas")
    sklearn, skops = _SKLEARN.search(schema), _SKOPS.search(schema)
    return PickleFacts(
        sklearn[1].decode() if sklearn else "",
        tuple(sorted(modules - {"__main__"})),
        next((name for module, name in sorted(used) if module == "__main__"), ""),
        skops[1].decode() if skops else "",
        has_names=has_names or DICT_VECTORIZER in schema,
        takes_texts=b'"sklearn.feature_extraction.text"' in schema,
    )


def with_stable_numbers(file: SourceFile) -> SourceFile:
    """Returns a file of skops so that an equal model gives equal bytes. Other files stay as they
    are."""
    if not file.path.endswith(SKOPS) or isinstance(file.source, bytes):
        return file
    if file.size > MAX_RENUMBERED_BYTES:
        return file
    try:
        content = renumber(file.source.read_bytes())
    except (OSError, KeyError, ValueError, zipfile.BadZipFile):
        return file
    return SourceFile(file.path, content, len(content)) if len(content) <= PART_BYTES else file
