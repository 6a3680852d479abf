"""Lists the working copies for the status bar, in a notebook server. So a page also shows files
that an interpreter has left on its worker."""

from __future__ import annotations

from tornado.web import HTTPError

from grampus.workbench.cluster_client import CLIENT
from grampus.workbench.gateway_handlers import JsonHandler


class CopyList(JsonHandler):
    async def get(self) -> None:
        try:
            self.answer(await CLIENT.call(lambda client: client.interpreters.copies()))
        except HTTPError:
            # The page keeps what it knows.
            self.answer(None)
