"""The libraries that forks may share, and the variables that must be set before they are loaded.

No check at run time can prove that a library keeps no seed, time or path from its import. So each
one here has to pass `tests/integration/workers/test_shared_libraries.py`, which compares forks with
fresh processes. Its generators are reseeded in `worker/warm_pool/reseeding.py`.

These lists are frozen. Pipelines with other libraries import them once with `reuse: run`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

#: These take long enough to import that a pipeline's first task starts a fork server for them.
SLOW = frozenset(
    "numpy pandas scipy sklearn statsmodels pyarrow duckdb xarray torch xgboost lightgbm matplotlib"
    " seaborn plotly networkx sqlalchemy psycopg pydantic requests httpx boto3 botocore"
    " openpyxl".split()
)
SHARED = SLOW | frozenset(
    "yaml dateutil pytz dotenv joblib tqdm psycopg2 pymysql PIL lxml bs4 jinja2 msgspec orjson"
    " tenacity click urllib3 pydantic_settings typing_extensions".split()
)
#: The releases that fail that test, each range without its end. All others are shared, so that a
#: new release keeps its warm starts. These DuckDBs open their default connection on import, and all
#: forks would get the same values from `random()` and `uuid()`.
UNSAFE_RELEASES = {"duckdb": [((0, 0), (1, 2)), ((1, 4), (1, 6))]}
#: Each attempt imports these itself: Polars starts a thread, and loguru records its start time.
#: They don't affect other imports. The values are the slow standard modules that they need.
UNSHARED = {
    "polars": ("concurrent.futures.thread", "decimal", "zoneinfo", "importlib.metadata"),
    "loguru": ("asyncio", "multiprocessing", "glob", "decimal", "sysconfig"),
}
#: Stands for the working directory in a list of variables.
FOLDER = "the working directory"

_READ_AT_START = ("PYTHON", "LD_", "LC_", "MALLOC_", "GLIBC_TUNABLES", "__PYVENV")
#: Compiled code reads these without going through `os.environ`, where we could see it.
_READ_BY_COMPILED_CODE = tuple(
    "OMP_ GOMP_ KMP_ ACC_DEVICE OPENBLAS_ GOTO_ BLIS_ MKL DNNL_ ONEDNN_ INTEL_ I_MPI_ MPI_ OMPI_"
    " GFORTRAN_ NPY_ NUMPY_ ARROW_ JE_ARROW_ MIMALLOC_ AZURE_LOG_ DUCKDB_JE_ TORCH PYTORCH_ ATEN_"
    " KINETO_ CUDA_ CUBLAS NCCL_ OPENSSL_ SSLKEYLOGFILE EXPAT_ XML_DEBUG FC_ FONTCONFIG_ FREETYPE_"
    " XDG_ PSUTIL_ PSYCOPG_ CONDA_PY_ CRYPTOGRAPHY_".split()
)


class Preloaded(NamedTuple):
    """What a fork has inherited from its fork server."""

    has_module: bool
    #: The variables that the libraries read when they were imported.
    variables_read: Collection[str] = ()
    #: The warning filters that each import has added.
    filters: Mapping[str, Sequence[object]] = {}


def is_read_at_start(name: str) -> bool:
    """Returns True for a variable that has no effect on a Python process that is running."""
    return name == "LANG" or name.startswith(_READ_AT_START)


def is_read_on_load(name: str) -> bool:
    """Returns True for a variable that a fork must have in common with its fork server."""
    return (
        is_read_at_start(name)
        or name in ("TZ", "HOME", "PATH", "TMPDIR")
        or name.startswith(_READ_BY_COMPILED_CODE)
    )


def package_of(target: str) -> str:
    """Returns the top-level package of `module` or `module:name`."""
    return target.partition(":")[0].partition(".")[0]
