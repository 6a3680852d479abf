"""The graph caches of one process share their graphs."""

from unittest.mock import Mock

from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.versions import newest


def graph_of(image, version):
    content = Workflow("w", (Task("a", Shell("true"), image=image),)).content()
    db = Mock(value=Mock(side_effect=[newest(), content]))
    return GraphCache().get(db, "w", version)


def test_a_graph_is_shared_only_if_content_and_version_are_equal():
    first = graph_of("app:latest", 1)
    assert graph_of("app:latest", 1) is first
    assert graph_of("other:latest", 1).tasks[0].image == "other:latest"
    # A rollback repeats the content, but the tag may point to another image by then.
    assert graph_of("app:latest", 3).environment_of(0, "r") != first.environment_of(0, "r")
