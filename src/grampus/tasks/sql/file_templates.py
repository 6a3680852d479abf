"""Finds templates in SQL files, which go to the database without being rendered."""

from __future__ import annotations

import re
from typing import NamedTuple

from grampus.tasks.sql.statements import Statement

#: Arrays such as '{{1,2},{3,4}}' and '{{a,b}}' don't match.
_TEMPLATE = re.compile(
    r"\{\{(?:-?\s+[A-Za-z_('\"][^{}]{0,200}|[A-Za-z_]\w*(?:[ .|(\[][^{}]{0,200})?)\}\}"
    r"|\{%-?\s*(?:if|for|set|include|macro)\b[^{}]{0,200}%\}"
)
#: Names of Grampus, Airflow and dbt. With other names, it may be data, such as the text of a mail.
_KNOWN = re.compile(
    r"(?<![\w.])(?:(?:params|tasks|tick|secrets|connections|macros|dag_run|ti|var)[.\[]"
    r"|run\.(?:id|workflow|version)\b|(?:ref|source|var|env_var)\("
    r"|(?:(?:prev_|next_|yesterday_|tomorrow_)?(?:ds|ts|execution_date)(?:_nodash)?"
    r"|logical_date|data_interval_(?:start|end)|run_id)\b)"
)
_ITEM = re.compile(r"(?<![\w.])item\b")


class FileTemplate(NamedTuple):
    message: str
    #: False if it may be data.
    is_certain: bool


def find_template(statements: list[Statement], file: str, has_item: bool) -> FileTemplate | None:
    """Returns the first certain template outside of comments, or else the first possible one.
    `has_item`: the task has `map`."""
    possible = None
    for statement in statements:
        code = "".join(text for kind, text in statement.pieces if kind != "comment")
        for found in _TEMPLATE.finditer(code):
            message = (
                f"the statement in line {statement.line} of {file} has {found[0][:80]}, but SQL"
                " files are not templates: pass the value in `params:`, and write :name without"
                " quotes"
            )
            if _KNOWN.search(found[0]) or (has_item and _ITEM.search(found[0])):
                return FileTemplate(message, True)
            possible = possible or FileTemplate(message, False)
    return possible
