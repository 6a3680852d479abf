"""Lists of requirements that the worker's own Python satisfies already: nothing is installed."""

from __future__ import annotations

import asyncio
import shutil
import sys
import zipfile
from importlib.metadata import version
from pathlib import Path

import pytest

from grampus.domain.definition.requirements import canonical_lines
from grampus.worker.staging.environments import installed_packages
from grampus.worker.staging.environments.installed_packages import InstalledPackages
from tests.support.samples.wheels import make_wheel

PYTEST = version("pytest")


def has(requires: list[str], folders: list[Path] | None = None) -> bool:
    """Checks with the packages of this Python, or with those in `folders`."""
    packages = InstalledPackages(None if folders is None else [str(each) for each in folders])
    return asyncio.run(packages.check(canonical_lines(requires)))


def install(folder: Path, name: str, version: str = "1.0", requires: tuple[str, ...] = ()) -> None:
    with zipfile.ZipFile(make_wheel(folder.parent / "wheels", name, "", version)) as wheel:
        wheel.extractall(folder)
    with (folder / f"{name}-{version}.dist-info/METADATA").open("a") as metadata:
        metadata.writelines(f"Requires-Dist: {line}\n" for line in requires)


@pytest.mark.parametrize(
    ("requires", "expected"),
    [
        ([f"pytest=={PYTEST}", "httpx>=0.1"], True),
        ([f"PyTest!={PYTEST}"], False),
        (["pytest", "no-such-whale"], False),
        (["pytest", "no-such-whale ; python_version < '3'"], True),
        (["pytest", "--constraint msgspec<0.1"], False),
        (["pytest", "--constraint no-such-whale<2"], True),
        (["pytest", "--index-url https://packages.example/simple"], False),
        (["pytest @ https://packages.example/pytest-1.0.tar.gz"], False),
        ([f"pytest=={PYTEST} --hash=sha256:{'0' * 64}"], False),
        (["./pytest"], False),
    ],
)
def test_versions_and_markers_count_and_sources_need_an_environment(
    requires: list[str], expected: bool
) -> None:
    assert has(requires) is expected


def test_what_packages_and_extras_require_has_to_be_there_too(tmp_path: Path) -> None:
    here = tmp_path / "packages"
    needs = ("fish>=2", "sonar ; extra == 'deep-sea'", "boat ; sys_platform == 'none'")
    install(here, "whale", requires=needs)
    assert not has(["whale"], [here])
    install(here, "fish", "1.0")
    assert not has(["whale"], [here])
    shutil.rmtree(here / "fish-1.0.dist-info")
    install(here, "fish", "2.1", requires=("whale",))
    assert has(["whale"], [here])
    assert not has(["whale[deep_sea]"], [here])
    install(here, "sonar")
    assert has(["whale[deep_sea]"], [here])


def test_a_change_of_the_installation_is_noticed(tmp_path: Path) -> None:
    here, later = tmp_path / "packages", tmp_path / "later"
    install(here, "whale")
    packages, requires = InstalledPackages([str(here), str(later)]), ("whale==1.0",)

    async def scenario() -> None:
        assert requires not in packages
        assert await packages.check(requires)
        assert requires in packages
        assert packages.lists() == [requires]

        shutil.rmtree(here / "whale-1.0.dist-info")
        install(here, "whale", "2.0")
        assert requires not in packages
        assert packages.lists() == []
        assert not await packages.check(requires)
        (here / "whale-2.0.dist-info/METADATA").unlink()  # An installation is under way.
        assert not await packages.check(("whale==2.0",))

        install(later, "whale", "1.0")
        shutil.rmtree(here)
        assert await packages.check(requires)

    asyncio.run(scenario())


def test_the_start_of_a_worker_does_not_import_packaging() -> None:
    import subprocess

    program = "import sys, grampus.worker.driver; print('packaging' in sys.modules)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stdout == "False\n", done.stderr


def test_lists_are_checked_one_at_a_time_and_each_package_is_read_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    here = tmp_path / "packages"
    install(here, "fish")
    install(here, "whale", requires=("fish",))
    read, find = [], installed_packages._find
    monkeypatch.setattr(
        installed_packages, "_find", lambda folders, name: read.append(name) or find(folders, name)
    )
    running, most, to_thread = 0, 0, asyncio.to_thread

    async def counted(*call):
        nonlocal running, most
        running += 1
        most = max(most, running)
        try:
            return await to_thread(*call)
        finally:
            running -= 1

    monkeypatch.setattr(asyncio, "to_thread", counted)

    async def check_all() -> list[bool]:
        packages = InstalledPackages([str(here)])
        return await asyncio.gather(*(packages.check([f"whale<{n}"]) for n in range(2, 22)))

    assert all(asyncio.run(check_all()))
    assert (most, read) == (1, ["whale", "fish"])


@pytest.mark.parametrize(("failures", "expected"), [(1, True), (100, False)])
def test_an_exception_in_the_check_is_tried_again_and_never_raised(
    failures: int, expected: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    errors = [SystemError("AST constructor recursion depth mismatch")] * failures

    def is_satisfied(*arguments: object) -> bool:
        if errors:
            raise errors.pop()
        return True

    monkeypatch.setattr(installed_packages, "is_satisfied", is_satisfied)
    assert has(["pytest"]) is expected
