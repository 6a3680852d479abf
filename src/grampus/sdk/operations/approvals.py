"""Lists and answers the questions of approvals."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

from grampus.http_client.author import author
from grampus.sdk.answers import Question, TaskRun
from grampus.sdk.http.naming import AnyRun, segment
from grampus.sdk.operations.runs import RunOperations


class ApprovalOperations(RunOperations):
    def questions(
        self,
        run: AnyRun | None = None,
        *,
        workflow: str | None = None,
        mine: bool = False,
        sub_runs: bool = False,
    ) -> list[Question]:
        """Returns the approvals that wait for an answer, oldest first.

        `mine`: only those that you may approve. `sub_runs`: also those of the runs below `run`."""
        id = None if run is None else self._id(run)
        query = {
            "run": id,
            "workflow": workflow,
            "mine": mine or None,
            "sub_runs": sub_runs or None,
        }
        return list(self._api.pages("/questions", Question, query))

    def question(self, run: AnyRun, task: str) -> Question:
        """Returns the open question of a task. Raises Refused, with the reason, if it has none."""
        return self._api.get(f"/runs/{self._id(run)}/tasks/{segment(task)}/question", Question)

    def approve(
        self,
        run: AnyRun,
        task: str,
        fields: Mapping[str, Any] | None = None,
        *,
        reason: str = "",
        question: int | None = None,
    ) -> TaskRun:
        """Approves a task, and returns it.

            client.approve("last", "ok", {"limit": 500})

        `fields`: values by name. The others get their defaults.
        `question`: the `id` of the question that you have read. The answer is refused if a retry
            has asked again since.
        Raises Refused if somebody else has answered first, or you may not approve.
        """
        from grampus.tasks.signatures.arguments import as_json

        values = {name: as_json(value) for name, value in (fields or {}).items()}
        body = {"approve": True, "fields": values, "reason": reason, "question": question}
        return self._answer(run, task, body)

    def decline(
        self, run: AnyRun, task: str, *, reason: str = "", question: int | None = None
    ) -> TaskRun:
        """Declines a task, and returns it. It fails, or is skipped if it is optional. See
        `approve`."""
        return self._answer(run, task, {"approve": False, "reason": reason, "question": question})

    def _answer(self, run: AnyRun, task: str, body: Mapping[str, Any]) -> TaskRun:
        id, by = self._id_to_change(run), {"Grampus-Author": quote(author(), safe="")}
        path = f"/runs/{id}/tasks/{segment(task)}/answer"
        self._api.post(path, dict, body, headers=by, idempotent=False)
        return self.task(id, task)
