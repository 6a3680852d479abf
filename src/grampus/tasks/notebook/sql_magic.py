"""Adds `%%sql` to the Python kernel of a note. It runs the cell on a connection (`sql_cells.py`),
or by Spark. A Spark service that begins after the kernel is found with the next cell.

Each kernel executes this file when it starts, also in an environment without grampus. So it imports
nothing of it before `--on` or Spark is used, and leaves no names behind.
"""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def _add_sql() -> None:
    import os
    import sys
    import warnings
    from importlib.util import find_spec

    from IPython import get_ipython
    from IPython.core.error import UsageError

    shell = get_ipython()
    #: Rows that a cell shows.
    limit = 1_000
    #: Errors of a client whose server is another process than before.
    session_lost = ("NO_ACTIVE_SESSION", "SESSION_CHANGED")
    #: First words of statements that only read, so that they may run twice.
    reads = ("select", "show", "describe", "desc", "explain", "table", "values")
    databases = "To query a database, write `%%sql --on CONNECTION [VARIABLE]`"

    folder, is_spark_kernel = os.getcwd(), "GRAMPUS_SPARK_KERNEL" in os.environ
    kernel_spark: Any = None
    has_own_spark = os.environ.get("_GRAMPUS_ENGINE_NAME") == "spark"

    class SparkImport:
        """Hands Spark's sessions to `spark/kernel.py` as soon as pyspark has been imported."""

        is_searching = False

        def find_spec(self, name: str, *ignored: "Any") -> "Any":
            if name != "pyspark" or self.is_searching:
                return None
            self.is_searching = True
            try:
                spec: Any = find_spec(name)
            finally:
                self.is_searching = False
            # Other loaders, such as that of a zip file, are shared between modules.
            if spec is not None and getattr(spec.loader, "name", "") == name:
                execute = spec.loader.exec_module
                spec.loader.exec_module = lambda module: load_spark(execute, module)
            return spec

    def load_spark(execute: "Any", module: "Any") -> None:
        nonlocal kernel_spark
        warnings.filterwarnings("ignore", "PySpark does not yet fully support pandas")
        warnings.filterwarnings("ignore", r"\[RETRIES_EXCEEDED")  # An error follows if it matters.
        os.environ.setdefault("GRPC_VERBOSITY", "ERROR")  # It would log a line for each `!ls`.
        execute(module)
        if module.__version__.startswith(("2.", "3.")):
            return
        try:
            from grampus.tasks.notebook.spark.kernel import KernelSpark
        except ImportError:
            return
        kernel_spark = KernelSpark(folder)
        kernel_spark.install(module.sql.SparkSession)

    def define_spark(*ignored: "Any") -> None:
        """Runs before each cell of a Spark kernel. Spark itself starts with the first query."""
        if "spark" in shell.user_ns:
            return
        try:
            from pyspark.sql import SparkSession

            if kernel_spark is None:
                raise ImportError("this kernel needs Spark 4 and grampus")
            shell.user_ns["spark"] = SparkSession.builder.getOrCreate()
        except ImportError as error:
            advice = "Run %pip install 'pyspark[connect]>=4', and restart the kernel"
            print(f"`spark` is not defined: {error}. {advice}", file=sys.stderr)

    def find_spark(*ignored: "Any") -> None:
        """Sets SPARK_REMOTE when the worker has a Spark service. Runs before each cell."""
        path = os.environ.get("GRAMPUS_SPARK_FILE")
        if path and "SPARK_REMOTE" not in os.environ:
            try:
                with open(path) as file:
                    remote = file.read()
            except OSError:
                return
            os.environ["SPARK_REMOTE"] = remote + os.environ.get("GRAMPUS_SPARK_SESSION", "")

    def exact_rows(frame: "Any") -> "Any":
        """`toPandas` would round a bigint column to floats as soon as it has a NULL."""
        # Numbered names work even if the query's own aren't unique.
        kinds = {f"c{at}": kind for at, (_, kind) in enumerate(frame.dtypes)}
        large = [name for name, kind in kinds.items() if kind == "bigint"]
        if not large:
            return frame.toPandas()
        import pandas

        columns = [f"string({name}) AS {name}" if name in large else name for name in kinds]
        rows = frame.toDF(*kinds).selectExpr(*columns).toPandas()
        for name in large:
            numbers = [int(text) if isinstance(text, str) else None for text in rows[name]]
            rows[name] = pandas.array(numbers) if None in numbers else numbers
        rows.columns = frame.columns
        return rows

    def sql(line: str, cell: str) -> "Any":
        """Runs SQL, and shows the first 1,000 rows: `%%sql [--on CONNECTION] [VARIABLE]`.

        With `--on`, the cell is one transaction in that database, `:name` stands for the value of
        a variable, and VARIABLE gets all rows as a DataFrame of pandas.
        Without it, Spark runs the cell, and VARIABLE gets a DataFrame of Spark."""
        if any(word.partition("=")[0] == "--on" for word in line.split()):
            try:
                from grampus.tasks.notebook.sql_cells import run_cell
            except ModuleNotFoundError as error:
                raise UsageError(f"%%sql --on needs grampus in this kernel: {error}") from None
            return run_cell(shell, line, cell)
        name = line.strip()
        if name and not name.isidentifier():
            # The line is not repeated, because it may be a URL with a password.
            raise UsageError(f"%%sql takes the name of a variable for Spark. {databases}")
        try:
            from pyspark.sql import SparkSession
        except ImportError:
            raise UsageError(
                f"%%sql needs Spark's client: pip install 'pyspark[connect]'. {databases}"
            ) from None
        session = SparkSession.getActiveSession()
        if session is None and has_own_spark:
            if "spark" not in shell.user_ns:
                raise UsageError("this notebook's Spark cluster has not started")
        elif session is None and not is_spark_kernel and "SPARK_REMOTE" not in os.environ:
            session = kernel_spark and kernel_spark.service_session()
            if session is None:
                raise UsageError(
                    "this kernel can reach no service `spark`. Start one (`grampus service apply`)"
                    " and run this cell again, switch to a Spark kernel, or connect to your own"
                    f" Spark with SparkSession.builder.remote('sc://...'). {databases}"
                )
        query = cell.strip().rstrip(";")
        try:
            frame = (session or SparkSession.builder.getOrCreate()).sql(query)
            has_columns = bool(frame.columns)
        except Exception as error:
            if not any(name in str(error) for name in session_lost):
                raise
            print("Spark was started again, so temporary views and settings are gone", flush=True)
            if not query.lower().startswith(reads):
                print("Check whether this cell had an effect before you run it again", flush=True)
                raise
            frame = SparkSession.builder.getOrCreate().sql(query)
            has_columns = bool(frame.columns)
        if name:
            shell.user_ns[name] = frame
        if not has_columns:
            return None
        rows = exact_rows(frame.limit(limit + 1))
        if len(rows) > limit:
            print(f"the first {limit:,} rows:")
        return rows.head(limit)

    if "sql" not in shell.magics_manager.magics["cell"]:
        shell.register_magic_function(sql, "cell")
    if has_own_spark:
        return
    shell.events.register("pre_run_cell", define_spark if is_spark_kernel else find_spark)
    sys.meta_path.insert(0, SparkImport())


_add_sql()
del _add_sql, TYPE_CHECKING
