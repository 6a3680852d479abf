"""A library is in `SHARED` only if its forks behave like fresh processes.

CI tests the installed ones, and DuckDB's releases in `older_libraries/`. `make test-peers` installs
the other releases there, and the other libraries except for PyTorch. A release that fails belongs
in `UNSAFE_RELEASES`.
"""

import os
import re
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from grampus.tasks.startup.libraries import SHARED, is_read_on_load
from tests.integration.warm_house import tell
from tests.integration.workers.test_warden_warm_torch import real_folder
from tests.support.requirements import OLDER_LIBRARIES

#: For each library: what to import, an expression that does real work, and one that is random.
LIBRARIES = {
    "numpy": ("numpy.random", "(X @ X.T).sum()", "numpy.random.rand()"),
    "pandas": ("pandas", "pandas.DataFrame(X).groupby(Y).sum()", "pandas.Series(Y).sample(9)"),
    "scipy": ("scipy.stats", "scipy.linalg.norm(X, 2).round(3)", "scipy.stats.norm.rvs()"),
    "sklearn": ("sklearn.ensemble",
                "sklearn.ensemble.HistGradientBoostingRegressor(max_iter=1).fit(X, Y).predict(X)",
                "sklearn.ensemble.HistGradientBoostingRegressor(max_iter=2, early_stopping=True)"
                ".fit(X, Y).predict(X)"),
    "statsmodels": ("statsmodels.api", "statsmodels.api.OLS(Y, X).fit().params.round(3)", ""),
    "pyarrow": ("pyarrow.dataset", "pyarrow.dataset.dataset(pyarrow.table({'y': Y})).to_table()",
                "pyarrow.compute.random(1)[0]"),
    "duckdb": ("duckdb", "duckdb.sql('select sum(range) from range(999999)')",
               "duckdb.sql('select random()')"),
    "xarray": ("xarray", "xarray.DataArray(X).mean()", ""),
    "torch": ("torch", "(torch.ones(400, 400) @ torch.ones(400, 400)).sum()",
              "torch.nn.Linear(4, 1).weight"),
    "xgboost": ("xgboost", "xgboost.XGBRegressor(n_estimators=1).fit(X, Y).predict(X)", ""),
    "lightgbm": ("lightgbm", "lightgbm.train({}, lightgbm.Dataset(X, Y), 1).predict(X)", ""),
    "matplotlib": ("matplotlib.pyplot", "matplotlib.pyplot.axes().figure.savefig(BytesIO())", ""),
    "seaborn": ("seaborn", "seaborn.histplot(Y).get_ylim()",
                "seaborn.algorithms.bootstrap(Y, n_boot=9)"),
    "plotly": ("plotly.express", "plotly.express.line(y=Y).to_json()", ""),
    "networkx": ("networkx", "networkx.diameter(networkx.path_graph(9))",
                 "networkx.gnp_random_graph(20, 0.5).edges"),
    "sqlalchemy": ("sqlalchemy.orm",
                   "sqlalchemy.create_engine('sqlite://').connect().scalar(sqlalchemy.select(1))",
                   ""),
    "psycopg": ("psycopg", "psycopg.conninfo.conninfo_to_dict('user=a')", ""),
    "psycopg2": ("psycopg2", "psycopg2.extensions.parse_dsn('user=a')", ""),
    "pymysql": ("pymysql", "pymysql.converters.escape_item(1, 'utf8')", ""),
    "pydantic": ("pydantic", "pydantic.TypeAdapter(int).validate_python('1')", ""),
    "pydantic_settings": ("pydantic_settings", "pydantic_settings.BaseSettings()", ""),
    "requests": ("requests", "requests.Session().headers", ""),
    "urllib3": ("urllib3", "urllib3.util.parse_url('/a')", "urllib3.filepost.choose_boundary()"),
    "httpx": ("httpx", "httpx.URL('/a')", "httpx.Request('POST', '/', files={'a': b''}).headers"),
    "boto3": ("boto3", "boto3.Session('a', 'b').get_available_resources()", ""),
    "botocore": ("botocore.session", "botocore.session.Session().get_available_partitions()", ""),
    "openpyxl": ("openpyxl", "openpyxl.Workbook().save(BytesIO())", ""),
    "yaml": ("yaml", "yaml.safe_load('a: 1')", ""),
    "dateutil": ("dateutil.parser", "dateutil.parser.parse('1 May 2020')", ""),
    "pytz": ("pytz", "pytz.timezone('Asia/Tokyo')", ""),
    "dotenv": ("dotenv", "dotenv.dotenv_values(stream=StringIO('A=1'))", ""),
    "joblib": ("joblib", "joblib.Parallel(2)(map(joblib.delayed(abs), range(4)))", ""),
    "tqdm": ("tqdm.auto", "list(tqdm.auto.tqdm(range(3)))", ""),
    "PIL": ("PIL.Image", "PIL.Image.new('L', (9, 9)).resize((2, 2)).tobytes()", ""),
    "lxml": ("lxml.etree", "lxml.etree.fromstring('<a/>').tag", ""),
    "bs4": ("bs4", "bs4.BeautifulSoup('<a>b</a>', 'html.parser').text", ""),
    "jinja2": ("jinja2", "jinja2.Template('{{ 1 }}').render()",
               "jinja2.utils.generate_lorem_ipsum(1)"),
    "msgspec": ("msgspec", "msgspec.json.encode([1])", ""),
    "orjson": ("orjson", "orjson.dumps([1])", ""),
    "tenacity": ("tenacity", "tenacity.Retrying()(abs, 1)", "tenacity.wait_random()(None)"),
    "click": ("click", "click.style('a')", ""),
    "typing_extensions": ("typing_extensions", "typing_extensions.get_args(list[int])", ""),
}  # fmt: skip
COMPILED = ("pandas", "sklearn", "pyarrow", "duckdb", "torch", "xgboost", "lightgbm")
POLARS = "__import__('polars').Series(Y).sort().sum()"
SOURCE = """
import datetime, gc, pathlib, random, sys, tempfile, uuid, numpy.random, {imports}
from io import BytesIO, StringIO
X = numpy.sin(numpy.arange(4000.0) ** 2).reshape(400, 10); Y = numpy.arange(400) % 7
PLAIN = (str, bytes, int, float, datetime.date, pathlib.PurePath, uuid.UUID)
GENERATORS = (random.Random, numpy.random.RandomState, numpy.random.Generator)

def work(code):
    return str(eval(code))

def look():
    gc.unfreeze()
    state = {{}}
    for module in list(sys.modules):
        for name, value in list(getattr(sys.modules[module], "__dict__", {{}}).items()):
            if issubclass(type(value), PLAIN) and not name.startswith("__"):
                state[f"{{module}}.{{name}}"] = ascii(value)[:200]
    draws = {{name: str(eval(code)) for name, code in {draws!r}.items()}}
    # These replace their generators when they are first used in a fork.
    [next(each) for each in gc.get_objects() if type(each) is tempfile._RandomNameSequence]
    numbers = [each.random() for each in gc.get_objects() if issubclass(type(each), GENERATORS)]
    work = {{name: str(eval(code)) for name, code in {work!r}.items()}}
    return {{"state": state, "draws": draws, "numbers": numbers, "work": work}}
"""
#: Values that differ between fresh processes, but that forks can share: addresses of functions, the
#: name of a deleted semaphore, the time in generated Fortran comments, and a loop's last value.
HARMLESS = (
    r"_addr$|guards\._torchinductor_|_multiprocessing_helpers\.name$|\.generationtime$"
    r"|^scipy\.sparse\._data\.name$"
)


def test_each_shared_library_is_tested():
    assert set(LIBRARIES) == SHARED


@pytest.fixture(
    params=["installed", *(pytest.param(x, marks=pytest.mark.peers) for x in ("others", "torch"))]
)
def selection(request, tmp_path):
    """The libraries to test, and the variables with which Python finds them."""
    if request.param == "installed":
        return [name for name in LIBRARIES if find_spec(name)], {}
    if request.param == "torch":
        folder = real_folder()
        return ["torch"], {"PYTHONPATH": str(folder), "LD_LIBRARY_PATH": str(folder.parents[1])}
    if not os.path.isdir(folder := os.environ.get("OTHER_LIBRARIES", "")):
        pytest.skip("needs more libraries: make test-peers")
    # statsmodels imports Polars if it can, and fork servers then leave it out.
    (tmp_path / "polars.py").write_text("raise ImportError")
    folder = f"{tmp_path}:{folder}"
    return [n for n in LIBRARIES if not find_spec(n) and n != "torch"], {"PYTHONPATH": folder}


@pytest.mark.serving
def test_forks_are_like_fresh_processes(tmp_path, selection):
    compare_forks(tmp_path, *selection)


@pytest.mark.older_libraries
@pytest.mark.rotates("releases", always=("2023", "2024", "2025"))
@pytest.mark.parametrize(
    "releases",
    [
        pytest.param(path.stem, marks=() if "duckdb" in path.stem else pytest.mark.peers)
        for path in sorted(Path(__file__).parent.with_name("older_libraries").iterdir())
    ],
)
def test_forks_of_older_releases_are_like_fresh_processes(tmp_path, releases):
    folder = OLDER_LIBRARIES / releases
    if not (names := [name for name in LIBRARIES if (folder / name).is_dir()]):
        pytest.skip("these releases need an older Python")
    more_work = [POLARS] if (folder / "polars").is_dir() else []
    # With one core, DuckDB starts no threads, which would keep it out of a fork server anyway.
    env = {"PYTHONPATH": str(folder), "SLURM_CPUS_ON_NODE": "1"}
    compare_forks(tmp_path, names, env, more_work, () if releases == "2025" else ["duckdb"])


def compare_forks(tmp_path, names, env, more_work=(), left_out=()):
    imports = [LIBRARIES[name][0] for name in names]
    work = {name: LIBRARIES[name][1] for name in names}
    draws = {name: LIBRARIES[name][2] for name in names if LIBRARIES[name][2]}
    source = SOURCE.format(imports=", ".join(imports), work=work, draws=draws)

    async def look_twice(house, is_warm):
        numbers = [house.start("look") for _ in range(2)]
        for n in numbers:
            assert (await house.ground.ended(n, 300)).exit == 0, house.result(n)
            assert await house.is_warm(n) == is_warm, house.log()
        return [house.result(n) for n in numbers]

    async def story(house):
        # A fixed hash seed keeps values that come from sets out of the comparison.
        house.env["PYTHONHASHSEED"] = "0"
        house.env |= {**env, "HOME": str(tmp_path), "PYTHONDONTWRITEBYTECODE": ""}
        house.preload(None)
        fresh = await look_twice(house, False)
        house.preload(imports)
        forks = await look_twice(house, True)
        assert [each["work"] for each in forks] == [each["work"] for each in fresh]
        assert differing(forks, "draws") == set(draws)
        assert house.preloaded() == [each for each in imports if each not in left_out]
        shared = differing(fresh, "state") - differing(forks, "state")
        assert " ".join(name for name in shared if not re.search(HARMLESS, name)) == ""
        # Two private classes behind scikit-learn's HistGradientBoosting have a generator as a
        # default argument. Its draw above shows that the estimators don't use them.
        assert len(repeated(forks) - repeated(fresh)) <= (2 if "sklearn" in names else 0)
        # A fork that leaves nothing open takes a shorter way out.
        for code in ("None", *(work[name] for name in names if name in COMPILED), *more_work):
            ended, result = await house.run("work", code=code)
            assert (ended.exit, ended.is_fork) == (0, True), (code, result)

    tell(tmp_path, source, story)


def differing(pair, part):
    first, second = (each[part] for each in pair)
    return {name for name in first.keys() & second.keys() if first[name] != second[name]}


def repeated(pair):
    return set(pair[0]["numbers"]) & set(pair[1]["numbers"])


GETENV = r"""
#include <stdio.h>
#include <string.h>
extern char **environ;
char *getenv(const char *name) {
    size_t size = strlen(name);
    dprintf(1, "%s\n", name);
    for (char **each = environ; *each; each++)
        if (!strncmp(*each, name, size) && (*each)[size] == '=') return *each + size + 1;
    return NULL;
}
"""


@pytest.mark.skipif(not shutil.which("cc"), reason="needs a C compiler")
def test_the_variables_that_compiled_code_reads_are_known(tmp_path, selection):
    names, env = selection
    spy = tmp_path / "getenv.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", spy], input=GETENV.encode())
    code = "import os; del os.environ['LD_PRELOAD']; import "
    code += ", ".join(LIBRARIES[name][0] for name in names)
    env = {**env, "LD_PRELOAD": str(spy), "HOME": str(tmp_path)}
    read = subprocess.check_output([sys.executable, "-c", code], env=env, text=True).split()
    assert "OMP_NUM_THREADS" in read
    assert {name for name in read if not is_read_on_load(name)} == set()
