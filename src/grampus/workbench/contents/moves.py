"""Tells a page where an open document is now. `moves.js` asks."""

from __future__ import annotations

from grampus.tasks.notebook.working_copy.rules import moved
from grampus.workbench.cluster_client import CLIENT
from grampus.workbench.gateway_handlers import JsonHandler


class NotePlace(JsonHandler):
    async def get(self) -> None:
        """The query has the path and the cursor of the previous answer."""
        path = self.get_query_argument("path", "", strip=False)
        cursor = self.get_query_argument("cursor", "")
        changes = await CLIENT.call(lambda client: client.notes.sync.changes(path, cursor))
        for move in changes.moves:
            path = moved(path, move)
        self.answer({"path": path, "cursor": changes.cursor})
