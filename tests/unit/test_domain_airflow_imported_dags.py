"""A DAG that two files list."""

import pytest

from grampus.domain.airflow.facts import DagFacts, FileFacts
from grampus.domain.airflow.imported_dags import without_imported_dags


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
