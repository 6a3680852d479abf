import pytest

from grampus.sdk.loading.used_code import used_code

SOURCE = '''
"""Has nightly and report."""
LIMIT = 10

def scale(n):
    return n * 2

@task(retry=1)
def count(n):
    """Runs before report."""
    return scale(n)

@register
def plugin():
    return 3

@task
def report():
    return 4

@workflow
def nightly():
    report()

if __name__ == "__main__":
    nightly.local(n=5)
'''


def notices(old, new, definition="flows:count", source=SOURCE, others=None):
    assert old in source
    before, after = (
        used_code("flows.py", definition, {"flows.py": text.encode(), **(others or {})})
        for text in (source, source.replace(old, new))
    )
    return before != after


@pytest.mark.parametrize("old", ["10", "* 2", "return 3", "scale(n)\n"])
def test_module_level_code_and_named_functions_count(old):
    assert notices(old, old.rstrip() + " + 1\n")


@pytest.mark.parametrize("old", ["return 4", "    report()", "n=5"])
def test_the_rest_of_the_file_does_not(old):
    assert not notices(old, old + " + 1")


def test_a_file_that_nothing_imports_does_not_count():
    assert not notices("10", "11", "other:run", others={"other.py": b"import json"})


def test_names_are_followed_through_other_files():
    others = {"other.py": b"import pkg", "pkg/__init__.py": b"from flows import report"}
    assert notices("return 4", "return 5", "other:run", others=others)


def test_everything_counts_if_names_are_computed_or_the_file_is_a_script():
    source = SOURCE.replace("scale(n)\n", "globals()['re' + 'port']()\n")
    assert notices("return 4", "return 5", source=source)
    assert notices("n=5", "n=6", "sh run-all.sh", others={"run-all.sh": b"python flows.py"})


@pytest.mark.parametrize(
    ("code", "is_script"),
    [
        ("run([sys.executable, __file__])", True),
        ("run(f'torchrun {__file__}')", True),
        ("run('python -m flows')", True),
        ("run(['python', '-m', 'project.flows'])", True),
        ("run('python -m workflows')", False),
        ("Path(__file__).parent", False),
    ],
)
def test_the_main_block_counts_if_a_task_runs_its_own_file(code, is_script):
    assert notices("n=5", "n=6", source=SOURCE.replace("scale(n)\n", f"{code}\n")) == is_script


def test_a_function_that_python_calls_by_itself_counts():
    assert notices("return 7", "return 8", source=SOURCE + "def __getattr__(name): return 7")
