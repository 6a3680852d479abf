"""Keeps the catalog of a local Spark beside the notebook, as one SQL file for each object."""

from __future__ import annotations

import logging
import re
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import unquote

WAREHOUSE = "spark-warehouse"
#: Stands for the notebook's folder, which has a different path on each worker.
_FOLDER = "{notebook folder}"
_CONTEXT = "\n-- Names are relative to "


class FolderTables:
    def __init__(self, folder: Path, sql: Callable[[str], Sequence[Any]]) -> None:
        """`sql` runs a statement on a Spark that has just started, and returns its rows."""
        self._folder, self._sql = folder, sql
        self._files = folder / WAREHOUSE / "_catalog"
        #: What this Spark had at the last look. Only differences are written, because other
        #: notebooks share the folder.
        self._known: dict[str, str] = {}
        #: The text of each file at the last look.
        self._stored: dict[str, str] = {}

    def save(self) -> None:
        current = self._definitions()
        for name in self._known.keys() - current.keys():
            (self._files / f"{name}.sql").unlink(missing_ok=True)
            self._stored.pop(name, None)
        for name, statement in current.items() - self._known.items():
            self._files.mkdir(parents=True, exist_ok=True)
            new = self._files / f"{name}.new"
            new.write_text(statement)
            new.replace(new.with_suffix(".sql"))
            self._stored[name] = statement
        self._known = current

    def load(self) -> None:
        """Tells Spark what earlier Sparks and other notebooks have changed."""
        stored = {}
        for file in self._files.glob("*.sql"):
            if re.fullmatch(r"\w+(\.\w+)?", file.stem):  # This leaves out conflict files.
                with suppress(FileNotFoundError):
                    stored[file.stem] = file.read_text(errors="replace")
        changed = sorted({name for name, _ in stored.items() ^ self._stored.items()})
        if not changed:
            return
        for name in changed:
            if "." in name and name in self._known:
                self._forget(name)
        waiting = [name for name in changed if name in stored]
        # A view can depend on others, so repeat while that helps.
        while True:
            errors = {name: why for name in waiting if (why := self._try(name, stored[name]))}
            if len(errors) == len(waiting):
                break
            waiting = list(errors)
        for name, why in errors.items():
            print(f"Spark skipped {WAREHOUSE}/_catalog/{name}.sql: {why}", file=sys.stderr)
        self._stored, self._known = stored, self._definitions()

    def _forget(self, name: str) -> None:
        """Drops a table or view, but keeps its files."""
        if self._known[name].startswith("CREATE VIEW"):
            self._sql(f"DROP VIEW {_quoted(name)}")
            return
        with tempfile.TemporaryDirectory() as empty:
            self._sql(f"ALTER TABLE {_quoted(name)} SET LOCATION 'file:{_escape(empty)}'")
            self._sql(f"DROP TABLE {_quoted(name)}")

    def _try(self, name: str, statement: str) -> str:
        """Creates an object, or returns why Spark refuses."""
        # Spark's client would print each error, although the next round may succeed.
        was = logging.root.manager.disable
        logging.disable(logging.ERROR)
        try:
            self._create(name, statement.replace(_FOLDER, _escape(str(self._folder))))
        except ConnectionError:
            raise
        except Exception as error:  # Spark has many classes of errors.
            return str(error).strip().partition("\n")[0] or repr(error)
        finally:
            logging.disable(was)
        return ""

    def _create(self, name: str, statement: str) -> None:
        if statement.startswith("CREATE VIEW"):
            self._create_view(statement)
            return
        if not statement.startswith("CREATE TABLE") or re.search("(?m)^LOCATION '", statement):
            self._sql(statement)
            return
        # Spark creates a managed table only in an empty folder. With LOCATION, it would be an
        # external one, which can't be overwritten and whose files DROP TABLE leaves behind.
        database, _, table = name.partition(".")
        home = self._location(database)
        with tempfile.TemporaryDirectory() as empty:
            self._sql(f"ALTER DATABASE {_quoted(database)} SET LOCATION 'file:{_escape(empty)}'")
            try:
                self._sql(statement)
                self._sql(f"ALTER TABLE {_quoted(name)} SET LOCATION '{home}/{table}'")
            finally:
                self._sql(f"ALTER DATABASE {_quoted(database)} SET LOCATION '{home}'")

    def _create_view(self, statement: str) -> None:
        """Its query can name tables without their database, so the last line records that."""
        query, _, context = statement.partition(_CONTEXT)
        current = ".".join(self._sql("SHOW CURRENT NAMESPACE")[0]).rstrip(".")
        self._sql(f"USE {context.strip() or 'spark_catalog.default'}")
        try:
            self._sql(query)
        finally:
            self._sql(f"USE {current}")

    def _definition(self, name: str) -> str:
        statement: str = self._sql(f"SHOW CREATE TABLE {_quoted(name)}")[0][0]
        if not statement.startswith("CREATE VIEW"):
            return statement
        about = {row[0]: row[1] for row in self._sql(f"DESCRIBE EXTENDED {_quoted(name)}")}
        return f"{statement}{_CONTEXT}{about['View Catalog and Namespace']}\n"

    def _location(self, database: str) -> str:
        rows = self._sql(f"DESCRIBE DATABASE {_quoted(database)}")
        return _escape(unquote(dict(rows)["Location"]))

    def _definitions(self) -> dict[str, str]:
        found = {}
        for (shown,) in self._sql("SHOW DATABASES IN spark_catalog"):
            name = shown.strip("`")
            if name != "default":
                home = self._location(name)
                found[name] = f"CREATE DATABASE IF NOT EXISTS {_quoted(name)} LOCATION '{home}'\n"
            for _, table, is_temporary in self._sql(f"SHOW TABLES IN spark_catalog.`{name}`"):
                if not is_temporary:
                    found[f"{name}.{table}"] = self._definition(f"{name}.{table}")
        folder = _escape(f"{self._folder}/")
        return {name: text.replace(folder, f"{_FOLDER}/") for name, text in found.items()}


def _quoted(name: str) -> str:
    return f"spark_catalog.`{name.replace('.', '`.`')}`"


def _escape(text: str) -> str:
    return text.replace("\\", "\\\\").replace("'", "\\'")
