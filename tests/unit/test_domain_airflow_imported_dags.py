"""A DAG that two files list."""

import pytest

from grampus.domain.airflow.facts import DagFacts, FileFacts
from grampus.domain.airflow.imported_dags import count_siblings, without_imported_dags


def test_imported_dags_do_not_count():
    dags = {name: object() for name in "abc"}
    origins = dict(zip(map(id, dags.values()), ("a.py", "a.py", "dbt_c.py"), strict=True))
    assert [count_siblings(name, dags, origins) for name in "abcd"] == [2, 2, 1, 0]


@pytest.mark.parametrize(
    ("fields", "stays"),
    [
        ({"origin": "a.py"}, False),
        ({"origin": "b.py"}, True),
        ({"origin": "ignored.py"}, True),
        ({"origin": "a.py", "graph": "other"}, True),
        ({"origin": "a.py", "options": "other"}, True),
    ],
)
def test_only_an_unchanged_dag_of_another_dag_file_is_dropped(fields, stays):
    first = FileFacts("a.py", (DagFacts("a", (), origin="a.py"),))
    second = FileFacts("b.py", (DagFacts("b", (), origin="a.py"), DagFacts("a", (), **fields)))
    expected = FileFacts("b.py", second.dags if stays else second.dags[:1])
    assert without_imported_dags([first, second]) == [first, expected]
