"""Marks the notebooks that existed before the cluster's first user."""

from __future__ import annotations

from grampus.storage.sqlite import Database


def mark_notebooks_earlier(db: Database) -> None:
    db.execute("UPDATE note SET is_earlier = 1 WHERE deleted IS NULL AND kind = 'notebook'")
