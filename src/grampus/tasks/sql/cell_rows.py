"""Shows the rows of `%%sql --on` as a table, and makes a DataFrame of them."""

from __future__ import annotations

import html
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from grampus.domain.scalars.database_values import without_types
from grampus.tasks.sql.rows import as_objects

#: Number of rows that a cell shows.
SHOWN_ROWS = 1_000
#: Number of characters of a value that a cell shows.
_SHOWN_CHARACTERS = 500


@dataclass(frozen=True)
class Table:
    """The result of a statement."""

    columns: list[str]
    #: Unless `is_whole`, at most one more than are shown.
    rows: Sequence[Sequence[Any]]
    dialect: str
    is_whole: bool = False
    #: For a statement without a result: how many rows it has changed.
    changed: int | None = None

    def frame(self) -> Any:
        """Returns a DataFrame of pandas."""
        import pandas

        frame = pandas.DataFrame([tuple(row) for row in self.rows], columns=self.columns)
        for at, name in enumerate(self.columns):
            if frame[name].dtype.kind == "f":
                # pandas turns integers beside a NULL into floats, which changes large ones.
                values = [row[at] for row in self.rows]
                if all(value is None or type(value) is int for value in values):
                    frame[name] = pandas.array(values)
        return frame

    def describe_size(self) -> str:
        count = len(self.rows)
        if count <= SHOWN_ROWS:
            return f"{count:,} row{'s' * (count != 1)}"
        if self.is_whole:
            return f"The first {SHOWN_ROWS:,} of {count:,} rows"
        return f"The first {SHOWN_ROWS:,} rows. To keep all, add a variable: %%sql --on NAME df"


class Rows(list[dict[str, Any]]):
    """The rows that a cell shows. As a list, they equal the output of a `sql` task."""

    def __init__(self, table: Table) -> None:
        super().__init__(
            without_types(as_objects(table.columns, table.rows[:SHOWN_ROWS], table.dialect))
        )
        self._columns = table.columns
        self._size = table.describe_size()

    def _texts(self) -> list[list[str]]:
        return [[_text(value) for value in row.values()] for row in self]

    def _repr_html_(self) -> str:
        def line(tag: str, texts: list[str]) -> str:
            return f"<tr>{''.join(f'<{tag}>{html.escape(text)}</{tag}>' for text in texts)}</tr>"

        body = "\n".join(line("td", texts) for texts in self._texts())
        # The classes keep MathJax from reading the text between two dollar signs as a formula.
        return (
            '<div class="tex2jax_ignore mathjax_ignore" style="max-height: 28em; overflow: auto">'
            f"<table><thead>{line('th', self._columns)}</thead>\n<tbody>{body}</tbody></table>"
            f"</div><p>{html.escape(self._size)}</p>"
        )

    def _repr_pretty_(self, printer: Any, _cycle: bool) -> None:
        lines = [" | ".join(texts) for texts in (self._columns, *self._texts())]
        printer.text("\n".join([*lines, self._size]))


def _text(value: object) -> str:
    text = "NULL" if value is None else str(value)
    return text if len(text) <= _SHOWN_CHARACTERS else f"{text[:_SHOWN_CHARACTERS]}…"
