"""Makes `%run` refuse a notebook with an unresolved merge conflict.

Like `sql_magic.py`, each kernel executes this file when it starts, and may not have grampus.
"""


def _check_before_run() -> None:
    import os
    from contextlib import suppress
    from pathlib import Path
    from runpy import run_path

    from IPython import get_ipython

    shell = get_ipython()
    execute = shell.safe_execfile_ipy
    conflicts = run_path(os.path.join(os.path.dirname(__file__), "conflicts.py"))

    class MergeConflict(Exception):
        def _render_traceback_(self) -> "list[str]":
            return [f"MergeConflict: {self}"]

    def check_and_execute(fname: str, *arguments: object, **options: object) -> None:
        path = Path(fname).expanduser()
        if path.suffix == ".ipynb":
            with suppress(OSError):  # IPython reports it.
                if problem := conflicts["describe_conflict"](str(fname), path.read_bytes()):
                    raise MergeConflict(problem)
        execute(fname, *arguments, **options)

    shell.safe_execfile_ipy = check_and_execute


_check_before_run()
del _check_before_run
