"""Finds tasks that depend on two other tasks of which only one can run, because their conditions
exclude each other.

    tasks:
      full:    {shell: ./full.sh, when: "{{ params.mode == 'full' }}"}
      delta:   {shell: ./delta.sh, when: "{{ params.mode == 'delta' }}"}
      publish: {shell: ./publish.sh, after: [full, delta]}

One of the two is always skipped, and therefore also `publish`: the run would succeed without it.
"""

from __future__ import annotations

from itertools import combinations
from typing import TYPE_CHECKING, NamedTuple

from grampus.domain.flow.rules import FlowRules
from grampus.domain.templates.references import TemplateError

if TYPE_CHECKING:
    from grampus.domain.templates.facts import Fact

#: Maximum number of facts that are considered for a task. Contradictions with further facts are not
#: found.
MAX_FACTS = 15


class Exclusive(NamedTuple):
    """A task that never runs. Tasks are named by their index."""

    task: int
    #: The two tasks whose conditions exclude each other, and on which `task` depends. One of them
    #: can be `task` itself, because of its own condition. If both are, its condition contradicts
    #: itself.
    first: int
    second: int


def find_exclusive(rules: FlowRules, limit: int = 20) -> list[Exclusive]:
    """Returns tasks that never run, at most `limit`. Excludes tasks that never run only because an
    upstream task is in the result already."""
    if all(task.when is None for task in rules.tasks):
        return []
    #: The facts that hold if a task runs, by task.
    known: dict[int, tuple[Fact, ...]] = {}
    found: list[Exclusive] = []
    for index in rules.order():
        facts = _facts(rules, index, known)
        pair = next(
            (
                (one, other)
                for (fact, one), (other_fact, other) in combinations(facts.items(), 2)
                if fact.excludes(other_fact)
            ),
            None,
        )
        if pair is not None and len(found) < limit:
            found.append(Exclusive(index, *pair))
        known[index] = () if pair is not None else tuple(facts)
    return found


def _facts(rules: FlowRules, index: int, known: dict[int, tuple[Fact, ...]]) -> dict[Fact, int]:
    """Returns the facts that hold if a task runs. Each has the index of the task from which it
    follows: the task itself, or an upstream task."""
    facts: dict[Fact, int] = {}
    for edge in rules.edges[index]:
        if edge.kind == "after" or (edge.kind == "either" and len(edge.group) == 1):
            (up,) = edge.group
            facts |= {fact: up for fact in known[up] if fact not in facts}
    when = rules.tasks[index].when
    if when is not None:
        try:
            from grampus.domain.templates.facts import facts_of  # Jinja is slow to import.

            facts |= {fact: index for fact in facts_of(when) if fact not in facts}
        except TemplateError:
            pass  # other checks report the invalid expression
    return dict(list(facts.items())[:MAX_FACTS])
