"""Forks with preloaded libraries: checks of the import, limits, secrets and the cache's watcher."""

import json
import sys
from types import SimpleNamespace

import pytest

from grampus.tasks.cache import watcher
from grampus.tasks.startup.import_variables import CHECKED_IMPORTS, IMPORT_REPORT
from grampus.worker.process.warden_messages import LaunchSecrets, Limits
from grampus.worker.warm_pool.libraries import find_unsafe_release
from tests.integration.warm_house import tell
from tests.support.processes.warden_ground import until

FORKED = "def forked(): import sys; return 'grampus.worker.warm_pool.libraries' in sys.modules\n"


def install(house, name, source):
    """Installs a stand-in for a shared library."""
    (site := house.ground.folder / "site").mkdir(exist_ok=True)
    (site / f"{name}.py").write_text(source)
    house.env["PYTHONPATH"] = str(site)


def test_what_a_module_does_before_an_import_is_checked(tmp_path):
    code, report = tmp_path / "code", tmp_path / "report"
    source = f"import os, sys, socket\nexec(open({str(code)!r}).read())\nimport seaborn\n"
    source += f"os.environ['OMP_LATER'] = '1'\n{FORKED}def look(): return [forked(), seaborn.MODE]"
    (tmp_path / "seaborn.py").write_text("MODE = 'vendored'")
    hook = "sys.meta_path.insert(0, type('Hook', (), {'find_spec': lambda *_: None}))"
    conflicts = [
        ("os.environ['MODE'] = 'set'", "set", "changes MODE"),
        ("os.environ['OMP_NUM_THREADS'] = '1'", None, "changes OMP_NUM_THREADS"),
        (f"sys.path.insert(0, {str(tmp_path)!r})", "vendored", "adds another seaborn to sys.path"),
        ("class Green(socket.socket): ...\nsocket.socket = Green", None, "patches socket.socket"),
        ("sys.modules['sqlite3'] = os", None, "replaces the module sqlite3"),
        ("import logging.config as c; c.dictConfig({'version': 1})", None, "configures logging"),
        (hook, None, "installs an import hook"),
    ]

    async def story(house):
        install(house, "seaborn", "import os; MODE = os.getenv('MODE'); os.environ['KMP_A'] = '1'")
        install(house, "xarray", "import os; os.environ['KMP_B'] = '1'")
        house.env |= {IMPORT_REPORT: str(report), CHECKED_IMPORTS: "seaborn"}
        code.write_text("os.environ['OTHER'] = 'value'; import xarray")
        house.preload(["seaborn"], is_checked=False)
        assert (await house.run("look"))[1] == [False, None]
        assert json.loads(report.read_text()) == {
            "variables": ["OTHER"], "conflict": "", "indirect": ["xarray"],
        }  # fmt: skip
        code.write_text("os.environ['OTHER'] = 'value'; sys.path.insert(0, '/usr')")
        for fields, forks in [
            ({"changed": ("OTHER",)}, True),
            ({"changed": ("MODE",)}, False),
            ({"is_checked": False}, False),
        ]:
            house.preload(["seaborn"], **fields)
            assert (await house.run("look"))[1] == [forks, None]
        house.preload(["seaborn"])
        for text, mode, conflict in conflicts:
            code.write_text(text)
            assert (await house.run("look"))[1] == [False, mode]
            assert json.loads(report.read_text())["conflict"] == conflict

    tell(tmp_path, source, story)


def test_the_warning_filters_of_a_library_precede_earlier_ones(tmp_path):
    source = "import warnings\nwarnings.simplefilter('ignore')\nimport seaborn\n"
    source += "def look(): return [forked(), [each[0] for each in warnings.filters[:2]]]"

    async def story(house):
        install(house, "seaborn", "import warnings; warnings.simplefilter('always', UserWarning)")
        house.env |= {IMPORT_REPORT: str(tmp_path / "report"), CHECKED_IMPORTS: "seaborn"}
        house.preload(["seaborn"])
        assert (await house.run("look"))[1] == [True, ["always", "ignore"]]

    tell(tmp_path, FORKED + source, story)


@pytest.mark.rotates("shares_module")
@pytest.mark.parametrize("shares_module", [False, True])
def test_a_fork_server_is_replaced_when_a_library_or_its_settings_change(tmp_path, shares_module):
    (styles := tmp_path / "styles").mkdir()
    (styles / "a").write_text("a")
    library = f"import glob; SEEN = [open(x).read() for x in sorted(glob.glob('{styles}/*'))]"

    async def story(house):
        install(house, "seaborn", library)
        if not shares_module:
            house.preload(["seaborn"])
        for change, seen in [
            (lambda: (styles / "a").write_text("aa"), ["aa"]),
            (lambda: (styles / "b").write_text("b"), ["aa", "b"]),
            (lambda: install(house, "seaborn", "SEEN = 2"), 2),
        ]:
            await house.warm_up()
            assert (await house.run("forked"))[1]
            change()
            assert (await house.run("look"))[1] == seen

    tell(tmp_path, FORKED + "import seaborn\ndef look(): return seaborn.SEEN", story)


def test_a_version_that_cannot_be_forked_is_left_out(tmp_path):
    async def story(house):
        install(house, "duckdb", "import threading as t; t.Timer(600, print).start()")
        install(house, "xarray", "raise ImportError")
        house.preload(["duckdb", "yaml", "xarray"])
        assert (await house.run("forked"))[1]
        assert house.preloaded() == ["yaml"]

    tell(tmp_path, FORKED, story)


@pytest.mark.parametrize(
    ("version", "is_shared"),
    [("1.1.3", False), ("1.2", True), ("1.4", False), ("1.5.7.dev2", False), ("1.6", True),
     ("1.40.0", True), ("99.0.0", True), (None, True)],
)  # fmt: skip
def test_only_releases_that_are_known_to_fail_are_unsafe(monkeypatch, version, is_shared):
    monkeypatch.setitem(sys.modules, "duckdb", SimpleNamespace(__version__=version))
    assert (find_unsafe_release() == "") == is_shared


def test_a_module_with_an_unsafe_release_is_never_shared(tmp_path):
    async def story(house):
        install(house, "duckdb", "__version__ = '1.5.6'")
        for _ in range(2):
            await house.run("nothing")
        await until(lambda: "duckdb 1.5.6, which isn't safe" in house.log(), "it is declined")

    tell(tmp_path, "import duckdb; GRAMPUS_WARM = True", story)


def test_each_fork_gets_its_own_variables(tmp_path):
    async def story(house):
        house.preload(["yaml"], own_variables=("DAY",))
        for day in "123456":
            house.env["DAY"] = day
            assert (await house.run("day"))[1] == [True, day]
        del house.env["DAY"]
        house.preload(["yaml"])
        assert (await house.run("day"))[1] == [True, None]

    tell(tmp_path, FORKED + "def day(): import os; return [forked(), os.getenv('DAY')]", story)


def test_a_memory_limit_holds_in_a_fork(tmp_path):
    source = """
import os, time
def grow(): held = b"x" * (300 << 20); time.sleep(600)
def look(): return ["GRAMPUS_STOP" in os.environ, open("/proc/self/cgroup").read().count("grampus")]
"""

    async def story(house):
        house.preload(["yaml"])
        await house.run("nothing")  # It leaves a preforked process, which has no limits.
        house.fields["limits"] = Limits(200 << 20)
        in_fork = (await house.run("look"))[1]
        ended, _ = await house.run("grow")
        assert (ended.cause, await house.is_warm(ended.n)) == ("memory", True)
        house.fields["limits"] = Limits(30 << 20)
        ended, in_fresh_process = await house.run("look")
        assert not await house.is_warm(ended.n)
        assert in_fork == in_fresh_process

    tell(tmp_path, source, story)


@pytest.mark.rotates("kind")
@pytest.mark.parametrize("kind", ["pid-namespace", "subreaper"])
def test_a_slot_that_has_seen_secrets_serves_no_other_workflow(tmp_path, kind):
    async def story(house):
        house.preload(["yaml"])
        shims = []
        for workflow in "aabc":
            house.workflow = workflow
            house.fields["secrets"] = None if workflow == "c" else LaunchSecrets({"secrets.s": "x"})
            ended, _ = await house.run("nothing")
            assert (ended.exit, await house.is_warm(ended.n)) == (0, True)
            shims.append(await house.ground.slot_of(ended.n))
        assert shims[0] == shims[1]
        assert len(set(shims)) == 3

    tell(tmp_path, "", story, kind=kind)


def test_the_watcher_sees_all_that_preloaded_libraries_have_read(tmp_path):
    settings, report = tmp_path / "settings", tmp_path / "observed.json"
    settings.write_text("1")
    library = f"""
import ctypes, os
ctypes.CDLL(None).access({bytes(tmp_path / "native")!r}, 0)
os.system("test -e {tmp_path}/child")
os.path.exists("seabornrc")
VALUE = open({str(settings)!r}).read()
"""

    async def story(house):
        install(house, "seaborn", library)
        arguments = (
            str(report),
            str(house.bundle),
            str(house.bundle),
            [str(house.ground.folder / "attempts")],
        )
        command = house.process(0, "look", {}).argv
        house.fields["argv"] = watcher.argv(*arguments, command)
        seen = []
        for is_fork in (False, True):
            house.preload(["seaborn"] if is_fork else None, watcher=json.dumps(arguments))
            assert (await house.run("look"))[1] == [is_fork, "1"]
            observed = json.loads(report.read_text())
            paths = {path for path in observed["paths"] if path.startswith(f"{tmp_path}/")}
            seen.append(paths | set(observed["own_paths"]))
        assert {f"{tmp_path}/native", f"{tmp_path}/child", str(settings), "/seabornrc"} < seen[0]
        assert seen[0] <= seen[1]
        assert (await house.run("is_held_back"))[1] is False
        settings.write_text("22")
        assert (await house.run("look"))[1][1] == "22"

    source = """
import os, psutil, seaborn
from grampus.worker.process.interruption import _has_handler_below
def look(): return [forked(), seaborn.VALUE]
def is_held_back(): return _has_handler_below(psutil.Process(os.getppid()).ppid())
"""
    tell(tmp_path, FORKED + source, story)


def test_a_folder_on_the_path_replaces_what_a_library_has_imported(tmp_path):
    code, vendor = tmp_path / "code", tmp_path / "vendor"
    source = f"import sys\nVENDOR = {str(vendor)!r}\nexec(open({str(code)!r}).read())\n"
    source += "import seaborn, colors\ndef look(): return [forked(), colors.ORIGIN]"
    vendor.mkdir()
    (vendor / "colors.py").write_text("ORIGIN = NEW = 'vendored'")

    async def story(house):
        install(house, "seaborn", "import colors")
        install(house, "colors", "ORIGIN = 'installed'")
        house.env |= {IMPORT_REPORT: str(tmp_path / "report"), CHECKED_IMPORTS: "seaborn"}
        house.preload(["seaborn"])
        results = []
        for text in (
            "append(VENDOR)",
            "insert(0, VENDOR)",
            "insert(0, VENDOR); from colors import NEW",
        ):
            code.write_text(f"sys.path.{text}")
            results.append((await house.run("look"))[1])
        assert results == [[True, "installed"], [False, "vendored"], [False, "vendored"]]

    tell(tmp_path, FORKED + source, story)


def test_a_warning_on_import_names_the_line_of_the_user(tmp_path):
    async def story(house):
        install(house, "old", "import warnings; warnings.warn('old', stacklevel=2); import gone")
        house.env |= {IMPORT_REPORT: str(tmp_path / "report"), CHECKED_IMPORTS: ""}
        await house.run("nothing")
        printed = house.ground.file(1, "err").read_text()
        assert "mod.py:2: UserWarning: old" in printed
        assert "import_check" not in printed

    tell(tmp_path, "import old", story)


def test_a_library_that_the_function_imports_is_checked_too(tmp_path):
    source = "import os; os.environ['MODE'] = 'set'\n"
    source += "def look(): import seaborn; return seaborn.MODE"

    async def story(house):
        install(house, "seaborn", "import os; MODE = os.getenv('MODE')")
        house.env |= {IMPORT_REPORT: str(tmp_path / "report"), CHECKED_IMPORTS: "seaborn"}
        house.preload(["seaborn"])
        ended, mode = await house.run("look")
        assert (mode, await house.is_warm(ended.n)) == ("set", True)

    tell(tmp_path, source, story)


def test_each_fork_has_its_own_start_time_and_key_for_multiprocessing(tmp_path):
    source = "import logging, multiprocessing as mp\n"
    source += (
        "def look(): return [forked(), logging._startTime, mp.current_process().authkey.hex()]"
    )

    async def story(house):
        house.preload(["multiprocessing"])
        results = [(await house.run("look"))[1] for _ in range(2)]
        forked, starts, keys = map(set, zip(*results, strict=True))
        assert (forked, len(starts), len(keys)) == ({True}, 2, 2)

    tell(tmp_path, FORKED + source, story)
