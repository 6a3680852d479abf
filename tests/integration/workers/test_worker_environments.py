"""Environments of tasks: installed once, for all who wait, and only complete ones are used."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import os
import shutil
import subprocess
import sys
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from grampus.clock import SystemClock
from grampus.domain.definition.requirements import canonical_lines
from grampus.system import python_request
from grampus.tasks.installer.variables import installer_environment
from grampus.worker.staging.environment import task_environment
from grampus.worker.staging.environments import environments as environments_module
from grampus.worker.staging.environments.cached_wheels import _find_faults
from grampus.worker.staging.environments.environment_build import (
    EnvironmentFailed,
)
from grampus.worker.staging.environments.environments import Environments, Waiter
from grampus.worker.staging.environments.installer_cache import run_cache_command
from tests.support.looped import looped
from tests.support.samples.wheels import make_wheel


def made(folder: Path) -> Environments:
    env = installer_environment(task_environment(os.environ, sys.executable), os.environ)
    return Environments(folder / "environments", env | {"PIP_NO_INDEX": "1"}, SystemClock())


def test_many_attempts_share_one_installation_which_survives_the_worker(tmp_path: Path) -> None:
    make_wheel(tmp_path / "wheels", "whale", "sound = 'song'")
    requires = canonical_lines(["wheels/whale-1.0-py3-none-any.whl"])

    async def install() -> None:
        first = made(tmp_path)
        assert first.acquire(requires) is None
        await asyncio.gather(*(first.make(requires, tmp_path, Waiter(f"r/{n}")) for n in range(5)))

    asyncio.run(install())
    left = [path for path in (tmp_path / "environments/made").iterdir()]
    assert len(left) == 1

    found = made(tmp_path).acquire(requires)
    assert found is not None
    program = (
        "import whale, grampus.tasks.runner, importlib.util;"
        "print(whale.sound, importlib.util.find_spec('pytest'))"
    )
    done = subprocess.run([found.python, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout == "song None\n"  # Other packages of the worker are not visible.


def test_a_failure_has_the_reason_of_the_installer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    requires = canonical_lines(["no-such-whale==9"])
    installations = 0
    build = environments_module.Build.create

    async def count(*arguments: object) -> None:
        nonlocal installations
        installations += 1
        await build(*arguments)  # type: ignore[arg-type]

    monkeypatch.setattr(environments_module.Build, "create", count)

    async def scenario() -> None:
        each = made(tmp_path)
        for task in ("r/a", "r/b", "r/a"):
            with pytest.raises(EnvironmentFailed, match=r"No matching|not found") as failure:
                await each.make(requires, None, Waiter(task))
            assert "no-such-whale" in str(failure.value)
            # pip lists all versions of a package, of which there can be hundreds.
            assert "from versions" not in str(failure.value)

    asyncio.run(scenario())
    # `b` has waited for the same. The second try of `a` installs again.
    assert installations == 2


@pytest.mark.parametrize("installer", ["pip", "uv"])
def test_packages_come_from_the_index_of_the_list_or_of_pip_conf(
    installer: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "bin").mkdir()
    if installer == "pip":
        monkeypatch.setitem(sys.modules, "uv", None)
    for index in ("z", "a", "conf"):
        make_wheel(tmp_path / index / "tool", "tool", f"print({index!r})")
    server = ThreadingHTTPServer(
        ("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)
    )
    url = f"http://127.0.0.1:{server.server_port}"
    (tmp_path / "pip.conf").write_text(f"[global]\nindex-url = {url}/conf\nuser = true\n")
    # A project around the data folder has no say.
    (tmp_path / "pyproject.toml").write_text('[tool.uv]\noverride-dependencies = ["tool==9"]\n')
    (tmp_path / "uv").mkdir()
    (tmp_path / "uv/uv.toml").touch()  # It hides the settings of this machine.
    worker = {"PIP_CONFIG_FILE": str(tmp_path / "pip.conf"), "XDG_CONFIG_DIRS": str(tmp_path)}
    # The server refuses to be a proxy, so no request leaves this machine.
    tasks = {"PATH": str(tmp_path / "bin"), "HOME": str(tmp_path), "https_proxy": url}
    each = Environments(tmp_path / "made", installer_environment(tasks, worker), SystemClock())

    async def origin(*options: str) -> str:
        requires = canonical_lines([*options, "tool"])
        await each.make(requires, None)
        process = await asyncio.create_subprocess_exec(
            each.acquire(requires).python, "-m", "tool", stdout=subprocess.PIPE
        )
        return (await process.communicate())[0].decode().strip()

    async def scenario() -> None:
        assert await origin() == "conf"
        assert await origin(f"--index-url {url}/a") == "a"
        if installer == "uv":
            assert await origin(f"--extra-index-url {url}/z", f"--extra-index-url {url}/a") == "z"

    Thread(target=server.serve_forever, daemon=True).start()
    try:
        asyncio.run(scenario())
    finally:
        server.shutdown()
        server.server_close()


@pytest.mark.parametrize("is_released", [False, True])
@looped
async def test_a_changed_environment_stays_only_for_its_users(tmp_path: Path, is_released) -> None:
    """The worker restarts at each step."""
    requires = canonical_lines([make_wheel(tmp_path, "whale", "sound = 'song'").name])
    await made(tmp_path).make(requires, tmp_path)
    (folder,) = (tmp_path / "environments/made").iterdir()
    (module,) = folder.glob("lib/*/site-packages/whale.py")
    if is_released:  # 0.4.0 stored no stamp, and linked the files to uv's cache.
        (folder / "complete").write_text((folder / "complete").read_text().replace("stamp", "x"))
        os.link(module, tmp_path / "cached")

    for is_changed in (False, False, True):
        if is_changed:
            module.write_text("sound = 'bark!'")
        (environments := made(tmp_path)).acquire(requires)
        claim, seal = environments.claim(requires, "")
        assert seal.check() == seal.is_untouched() == (not is_changed)
        await environments.save_stamps()
    assert module.stat().st_nlink == 1
    assert environments.acquire(requires) is None

    (environments := made(tmp_path)).keep(claim)
    await environments.make(requires, tmp_path)
    assert not environments.acquire(requires).python.startswith(str(folder))
    assert module.exists()
    environments.release(claim)
    await environments._remove_old()
    assert len(os.listdir(folder.parent)) == 1
    assert not module.exists()


@pytest.mark.parametrize("has_hashes", [True, False])
@looped
async def test_an_offline_worker_refuses_only_a_changed_cache(tmp_path: Path, has_hashes) -> None:
    wheel = make_wheel(tmp_path, "whale", "sound = 'song'", has_hashes=has_hashes).name
    env = {**made(tmp_path)._env, "UV_CACHE_DIR": str(tmp_path / "uv"), "UV_OFFLINE": "1"}
    environments = Environments(tmp_path / "offline", env, SystemClock())

    async def install(number: int) -> None:
        await environments.make(canonical_lines([wheel, f"--constraint x<{number}"]), tmp_path)

    await install(1)
    await install(2)
    (cached,) = (tmp_path / "uv").glob("archive-v*/*/whale.py")
    cached.write_text("sound = 'bark'")
    with pytest.raises(EnvironmentFailed, match="Run `uv cache clean whale`"):
        await install(3)
    run_cache_command(env, tmp_path, "clean", "whale")
    await install(3)


@looped
async def test_overlapping_tasks_that_add_files_take_turns_on_two_copies(tmp_path: Path) -> None:
    requires = canonical_lines([make_wheel(tmp_path, "whale", "").name])
    environments, tables, earlier = made(tmp_path), [], ""
    for _ in range(4):
        while (environment := environments.acquire(requires)) is None:
            await environments.make(requires, tmp_path)
        claim, seal = environments.claim(requires, "")
        assert seal.check()
        assert all(table.exists() for table in tables[-1:])
        tables.append(Path(environment.python).with_name("table"))
        tables[-1].touch(exist_ok=False)
        assert not seal.check()
        environments.release(earlier)
        earlier = claim
    assert tables[:2] == tables[2:]


@looped
async def test_a_cached_wheel_that_uv_cannot_install_is_fetched_again(tmp_path: Path) -> None:
    wheel = make_wheel(tmp_path, "whale", "").name
    env = {**made(tmp_path)._env, "UV_CACHE_DIR": str(tmp_path / "uv"), "UV_OFFLINE": "0"}
    environments = Environments(tmp_path / "online", env, SystemClock())
    await environments.make(canonical_lines([wheel]), tmp_path)
    for number, damage in enumerate([lambda at: (at / "METADATA").write_text(""), shutil.rmtree]):
        (info,) = (tmp_path / "uv").glob("archive-v*/*/whale-*")
        damage(info)
        requires = canonical_lines([wheel, f"--constraint x>{number}"])
        await environments.make(requires, tmp_path)
        assert environments.has(requires)


def test_a_wheel_may_be_signed_and_use_a_stronger_hash(tmp_path: Path) -> None:
    (info := tmp_path / "whale-1.dist-info").mkdir()
    digest = base64.urlsafe_b64encode(hashlib.sha512(b"song").digest()).decode()
    (info / "RECORD").write_text(f"whale.py,sha512={digest},4")
    (info / "RECORD.jws").touch()
    for text, faults in (("song", []), ("bark", ["whale.py"])):
        (tmp_path / "whale.py").write_text(text)
        assert list(_find_faults(info)) == faults


def test_uv_finds_the_python_that_a_list_asks_for(tmp_path, monkeypatch):
    monkeypatch.setattr(python_request, "THIS_PYTHON", "3.0.0")  # Now this one is another.
    version = "{}.{}".format(*sys.version_info)
    requires = canonical_lines([f"python>={version}", "--constraint python==3.99"])
    monkeypatch.setenv("UV_PYTHON_DOWNLOADS", "never")
    environments = made(tmp_path)
    asyncio.run(environments.make(requires, None))
    subprocess.run([environments.acquire(requires).python, "-c", "import grampus"], check=True)


def test_a_missing_python_is_named_with_the_ways_to_get_it(tmp_path, monkeypatch):
    monkeypatch.setenv("UV_PYTHON_DOWNLOADS", "never")
    with pytest.raises(EnvironmentFailed, match=r"Python ==3\.99\.\*.*PATH.*INSTALL_MIRROR.*image"):
        asyncio.run(made(tmp_path).make(["python==3.99"], None))
