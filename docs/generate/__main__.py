"""Writes the generated pages. With `--check`, it prints what would change and fails instead."""

import difflib
import sys

from docs.generate import DOCS, PAGES, render
from docs.generate.workflow_file import schema_descriptions

changes: list[str] = []
texts = {page: render(page) for page in PAGES}
texts["../src/grampus/sdk/loading/yaml/descriptions.json"] = schema_descriptions()
for page, text in texts.items():
    if sys.argv[1:] == ["--check"]:
        old = (DOCS / page).read_text(encoding="utf-8")
        changes += difflib.unified_diff(old.splitlines(True), text.splitlines(True), page, page)
    else:
        (DOCS / page).write_text(text, encoding="utf-8")
if changes:
    sys.exit("".join(changes) + "To update these pages, run: python -m docs.generate")
