"""Images are pulled, kept and entered, with the real bubblewrap and a stand-in for podman."""

import asyncio
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from msgspec.structs import replace

from grampus.cli.doctor.image_checks import check_images
from grampus.clock import SystemClock
from grampus.domain.training.images import Mount
from grampus.domain.workflow import Shell, Task
from grampus.tasks.failure import TaskFailure
from grampus.tasks.launch import LaunchSettings, Process
from grampus.worker.staging.environments.environment_build import EnvironmentFailed
from grampus.worker.staging.environments.images import (
    engine,
    gpu_driver,
    image_launch,
    store,
    support,
)
from grampus.worker.staging.environments.images.gpu_driver import GpuDriver, find_driver
from grampus.worker.staging.environments.images.image_files import adapt
from grampus.worker.staging.environments.images.sandbox import base_variables, enter
from grampus.worker.teams.folders import TeamFolders
from tests.integration.worker_ground import scene
from tests.support.fakes.tiny_images import make_podman

pytestmark = pytest.mark.images


@pytest.fixture
def podman(tmp_path):
    return make_podman(tmp_path / "podman")


def open_images(podman, folder=None):
    environ = {"PATH": f"{podman}:{os.environ['PATH']}"}
    return store.Images(folder or podman.parent / "images", environ, SystemClock())


def pulled(podman, folder=None):
    async def pull():
        images = open_images(podman, folder)
        await images.make("a", "acme/train")
        return images.acquire("a")

    return asyncio.run(pull())


def calls(podman, verb):
    return sum(line.startswith(verb) for line in (podman / "calls").read_text().splitlines())


def run_in(image, script, mounts=(), driver=None, **options):
    driver = driver or GpuDriver()
    argv = [*enter(image, mounts, {}, driver, ()), "--", "/bin/sh", "-c", script]
    env = base_variables(image, {}, mounts, driver)
    done = subprocess.run(argv, env=env, capture_output=True, text=True, timeout=60, **options)
    return done.stdout + done.stderr


def test_podman_opens_no_path_for_a_team(podman):
    async def pull(folder, image):
        await open_images(podman, folder).make("a", image)

    (team := TeamFolders(podman.parent, "etl_*")).create()
    for image in (f"docker-archive:{podman}/hr.tar", "oci:hr", "tarball:hr/m.tar", "dir:hr"):
        with pytest.raises(EnvironmentFailed, match="push it to a registry"):
            asyncio.run(pull(team.given / "images", image))
    asyncio.run(pull(team.given / "images", "oci.example:5000/dir:7"))
    asyncio.run(pull(None, "oci:hr"))
    assert calls(podman, "pull") == 2


def test_versions_pull_once_each_and_share_one_export(podman):
    async def scenario():
        images = open_images(podman)
        await asyncio.gather(*(images.make(key, "acme/train") for key in "aab"))
        assert (calls(podman, "pull"), calls(podman, "export")) == (2, 1)
        (podman / "id").write_text("2" * 64)
        await images.make("a", "acme/train")
        await images.make("c", "acme/train")
        roots = [images.acquire(key).root for key in "abc"]
        assert roots[0] == roots[1] != roots[2]
        (podman / "offline").touch()
        again = open_images(podman)
        await again.make("c", "acme/train")
        assert again.acquire("c").root == roots[2]
        assert calls(podman, "export") == 2

    asyncio.run(scenario())


def test_only_unused_images_are_evicted(podman, monkeypatch):
    monkeypatch.setattr(store, "MAX_BYTES", 1)

    async def scenario():
        images, taken = open_images(podman), []
        for number in "123":
            (podman / "id").write_text(number * 64)
            await images.make(number, "acme/train")
            taken.append(images.acquire(number))
            if number == "2":
                images.release(taken[1].claim)
        assert [each.root.exists() for each in taken] == [True, False, True]
        assert "2" not in images

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("name", "damage", "reason"),
    [
        ("acme/missing", "", "acme/missing cannot be pulled: manifest unknown"),
        ("acme/missing-short", "", "name its registry, such as docker.io/acme/missing-short"),
        ("acme/slow", "", "acme/slow cannot be pulled: it did not finish within"),
        ("acme/train", "touch broken", "cannot be unpacked: layer not known"),
        ("acme/train", "rm root/bin/sh", "has no /bin/sh"),
    ],
)
def test_a_failure_says_why_and_leaves_nothing(podman, monkeypatch, name, damage, reason):
    if "slow" in name:
        monkeypatch.setattr(engine, "TRANSFER_TIMEOUT_S", 0.2)
    subprocess.run(damage, shell=True, cwd=podman, check=True)
    with pytest.raises(EnvironmentFailed, match=reason):
        asyncio.run(open_images(podman).make("a", name))
    assert not list((podman.parent / "images/exported").iterdir())


def test_a_worker_without_the_programs_names_them(podman):
    for path, wanted in (("/nowhere", "podman or docker"), (str(podman), "install bubblewrap")):
        images = store.Images(podman.parent / "images", {"PATH": path}, SystemClock())
        with pytest.raises(EnvironmentFailed, match=wanted):
            asyncio.run(images.make("a", "acme/train"))


@pytest.mark.parametrize("user", [None, 65534], ids=["own user", "nobody"])
@pytest.mark.parametrize("has_overlay", [True, False], ids=["overlay", "read-only"])
def test_a_command_sees_the_image_and_its_mounts(podman, has_overlay, user):
    if user and os.geteuid():
        pytest.skip("only root can become another user")
    with tempfile.TemporaryDirectory() as name:
        top = Path(name)
        image = pulled(podman, top / "images")
        if has_overlay and not image.bubblewrap.has_overlay:
            pytest.skip("this bubblewrap has no overlays")
        image = replace(image, bubblewrap=replace(image.bubblewrap, has_overlay=has_overlay))
        for folder in ("in", "out", "hidden"):
            (top / folder).mkdir()
        mounts = [Mount(f"{top}/in", True), Mount(f"{top}/out")]
        if user:
            enter(image, mounts, {}, GpuDriver(), ())
            subprocess.run(["chown", "-hR", f"{user}:{user}", top], check=True)
        script = f"""cat /etc/marker; ls {top}; echo $LD_LIBRARY_PATH
            for each in {top}/in {top}/out /tmp ~/.cache /etc; do
              touch $each/new 2> /dev/null && echo yes || echo no
            done"""
        said = run_in(image, script, mounts, user=user, group=user).split()
        writes = ["no", "yes", "yes", "yes", "yes" if has_overlay else "no"]
        assert said == ["inside", "in", "out", "/opt/lib", *writes]
        assert (top / "out/new").exists()
        assert not (image.root / "etc/new").exists()
        with pytest.raises(TaskFailure, match="/no/data does not exist on this worker"):
            enter(image, [Mount("/no/data")], {}, GpuDriver(), ())


def test_variables_about_the_machine_stay_outside(podman):
    worker = {
        "PATH": "/venv/bin", "HF_HOME": "/data/hf", "JAVA_HOME": "/usr/java", "COLOUR": "blue",
        "https_proxy": "http://proxy", "LANG": "de_DE",
    }  # fmt: skip
    assert base_variables(pulled(podman), worker, [Mount("/data")], GpuDriver()) == {
        "PATH": "/usr/bin:/bin", "HF_HOME": "/data/hf", "COLOUR": "red", "SIZE": "s",
        "https_proxy": "http://proxy", "HOME": "/root",
    }  # fmt: skip


def test_links_of_an_image_never_lead_to_the_machine(tmp_path):
    (outside := tmp_path / "outside").mkdir()
    (root := tmp_path / "root").mkdir()
    (root / "etc").symlink_to(outside)
    (root / "root").symlink_to("../outside/home")
    adapt(root, {})
    assert not list(outside.iterdir())
    assert (root / outside.relative_to("/") / "passwd").is_file()


def test_the_driver_comes_from_cdi_or_else_by_name(podman, tmp_path):
    (lib := tmp_path / "lib").mkdir()
    (cdi := tmp_path / "cdi").mkdir()
    for name in ("libcuda.so.550.1", "libother.so.1", "smi"):
        (lib / name).write_text(f"{name}\n")
    (lib / "libcuda.so.1").symlink_to("libcuda.so.550.1")
    mounts = [
        {"hostPath": f"{lib}/libcuda.so.550.1", "containerPath": "/usr/lib/libcuda.so.550.1"},
        {"hostPath": f"{lib}/smi", "containerPath": "/usr/bin/nvidia-smi", "options": ["ro"]},
    ]
    nodes = [{"path": "/dev/nvidia0"}]
    specification = {
        "cdiVersion": "0.5.0",
        "kind": "nvidia.com/gpu",
        "devices": [{"name": "0", "containerEdits": {"deviceNodes": nodes}}],
        "containerEdits": {"mounts": mounts, "env": ["NVIDIA_VISIBLE_DEVICES=void"]},
    }
    (cdi / "nvidia.yaml").write_text(json.dumps(specification))
    (cdi / "broken.json").write_text("{")
    driver = find_driver([str(cdi)], [])
    script = "cat ${LD_LIBRARY_PATH#/opt/lib:}/libcuda.so.1 /usr/bin/nvidia-smi; env | grep NVIDIA"
    said = run_in(pulled(podman), script, driver=driver).split()
    assert said == ["libcuda.so.550.1", "smi", "NVIDIA_VISIBLE_DEVICES=void"]
    shutil.rmtree(cdi)
    assert find_driver([str(cdi)], [str(lib)]).libraries == driver.libraries
    # The driver was upgraded, and only a library with a version of its own is still as specified.
    old = [
        {"hostPath": f"{lib}/{n}", "containerPath": n} for n in ("libcuda.so.5", "libother.so.1")
    ]
    cdi.mkdir()
    (cdi / "old.json").write_text(json.dumps(specification | {"containerEdits": {"mounts": old}}))
    found = find_driver([str(cdi)], [str(lib)]).libraries
    assert {"libcuda.so", "libcuda.so.1", "libother.so.1"} <= found.keys()


def test_a_library_path_of_the_task_still_leads_to_the_driver(podman, tmp_path, monkeypatch):
    (library := tmp_path / "libcuda.so.1").write_text("cuda")
    driver = GpuDriver({library.name: str(library)})
    monkeypatch.setattr(image_launch, "find_driver", lambda: driver)
    task = Task("a", Shell("true"), env={"LD_LIBRARY_PATH": "/own"})
    argv = ["/bin/sh", "-c", "cat ${LD_LIBRARY_PATH#/own:}/libcuda.so.1"]
    process = image_launch.prepare_in_image(
        lambda settings: Process(argv, settings.env | task.env, "/", None),
        LaunchSettings({}), task, pulled(podman), "/", (),
    )  # fmt: skip
    assert subprocess.check_output(process.argv, env=process.env) == b"cuda"


def test_the_module_of_cuda_is_loaded_outside_of_the_image(podman, tmp_path, monkeypatch):
    (podman / "nvidia-modprobe").write_text(f'#!/bin/sh\necho "$*" > {tmp_path}/nvidia-uvm\n')
    (podman / "nvidia-modprobe").chmod(0o755)

    def command(path):
        return gpu_driver.missing_module_command(path, str(tmp_path))

    monkeypatch.setattr(store, "missing_module_command", command)
    assert command(str(podman)) == []
    (tmp_path / "nvidiactl").touch()
    pulled(podman)
    assert (tmp_path / "nvidia-uvm").read_text() == "-u -c=0\n"
    assert command(str(podman)) == []


@pytest.mark.parametrize(
    "answer",
    [
        "unauthorized: authentication required",
        "manifest unknown",
        "toomanyrequests: rate limit",
        "x509: certificate has expired",
        "(Mirrors also failed: connection refused): requested access to the resource is denied",
    ],
)
def test_a_refused_pull_never_runs_the_old_image(podman, answer):
    pulled(podman)
    (podman / "pull.error").write_text(f"Error: {answer}")
    with pytest.raises(EnvironmentFailed, match=r"cannot be pulled.*localhost/train"):
        pulled(podman)


UNKNOWN = "pull access denied for app, repository does not exist or may require 'docker login'"


def fetch_refused(podman, image, repositories, answer):
    found = {"Id": "1" * 64, "RepoDigests": [f"{each}@sha256:2" for each in repositories]}
    (podman / "image.out").write_text(json.dumps([found]))
    (podman / "pull.error").write_text(answer)
    return asyncio.run(engine.Engine(str(podman / "podman"), os.environ).fetch(image))


@pytest.mark.parametrize(
    ("image", "repositories", "answer", "warns"),
    [
        ("app", [], UNKNOWN, False),
        ("app:2", ["app"], UNKNOWN, False),  # Docker with containerd's image store.
        ("acme/app:2", ["localhost/acme/app"], "short-name did not resolve", False),
        ("acme/app", [], UNKNOWN, True),
        ("registry.example:5000/app", [], "manifest unknown", True),
    ],
)
def test_an_image_that_was_built_on_the_worker_runs(podman, image, repositories, answer, warns):
    found, failure = fetch_refused(podman, image, repositories, answer)
    assert (found.id, bool(failure)) == ("1" * 64, warns)


@pytest.mark.parametrize(
    ("image", "repositories", "answer"),
    [
        ("acme/app", ["acme/app"], UNKNOWN),
        ("python:3", ["python"], "toomanyrequests"),
        ("app", ["registry.example/app"], "unauthorized"),
        ("registry.example/app", ["localhost/app", "registry.example/app"], "unauthorized"),
    ],
)
def test_a_registrys_image_is_not_taken_for_a_built_one(podman, image, repositories, answer):
    with pytest.raises(EnvironmentFailed, match="cannot be pulled"):
        fetch_refused(podman, image, repositories, answer)


def test_reports_have_digest_and_fallback_after_a_restart(podman, tmp_path, monkeypatch):
    async def story():
        async with scene(tmp_path / "w", 2) as made:
            script = f"until [ -e {podman}/go ]; do sleep 0.05; done"
            made.server.assign(1, Shell(script), image="acme/train:7", mounts=(str(podman),))
            await made.server.until(lambda: made.server.reports)
            await made.restart()
            (podman / "go").touch()
            return await made.server.final(1)

    pulled(podman)
    (podman / "offline").touch()
    (tmp_path / "w").mkdir()
    monkeypatch.setenv("PATH", f"{podman}:{os.environ['PATH']}")
    report = asyncio.run(story())
    assert (report.state, report.image) == ("SUCCEEDED", "acme/train:7@sha256:d111")
    (warning,) = report.warnings
    assert warning.startswith("ran a cached image")
    assert warning.endswith("no route to host")


@pytest.mark.parametrize(
    ("file", "advice"), [("images.error", "podman info"), ("bwrap", "userns,")]
)
def test_images_are_offered_only_while_the_programs_work(
    podman, tmp_path, monkeypatch, file, advice
):
    async def story():
        async with scene(tmp_path / "w", 2) as made:
            assert not made.server.registrations[-1].runs_images
            (podman / file).unlink()
            await made.server.until(lambda: made.server.registrations[-1].runs_images)

    (podman / file).write_text("#!/bin/sh\nexit 1")
    (podman / file).chmod(0o755)
    (tmp_path / "w").mkdir()
    monkeypatch.setenv("PATH", f"{podman}:{os.environ['PATH']}")
    monkeypatch.setattr(support, "RETRY_S", 0.05)
    assert advice in check_images(None).advice
    asyncio.run(story())


def test_the_home_of_the_images_user_is_writable_without_overlays(podman):
    home = podman / "root/home/app"
    (home / ".cache").mkdir(parents=True)
    (home / ".cache/weights").write_bytes(b"w" * (9 << 20))
    (home / ".rc").write_text("old\n")
    (podman / "root/etc/passwd").write_text("app:x:1234:1234::/home/app:/bin/sh\n")
    image = pulled(podman)
    image = replace(image, bubblewrap=replace(image.bubblewrap, has_overlay=False))
    script = "cd; mkdir .triton .cache/x; echo new >> .rc; pwd; cat .rc; head -c 3 .cache/weights"
    assert run_in(image, script).split() == ["/home/app", "old", "new", "www"]
    assert (image.root / "home/app/.rc").read_text() == "old\n"


def test_libraries_get_their_sonames_and_their_paths_as_on_wsl(tmp_path):
    (tmp_path / "libcuda.so.1.1").touch()
    libc = next(word for word in Path("/proc/self/maps").read_text().split() if "/libc.so" in word)
    shutil.copy(libc, tmp_path / "libloader.so")
    files = {f"/usr/lib/wsl/{path.name}": str(path) for path in tmp_path.iterdir()}
    mounts = [{"hostPath": path, "containerPath": inside} for inside, path in files.items()]
    specification = {"kind": "nvidia.com/gpu", "containerEdits": {"mounts": mounts}}
    (tmp_path / "nvidia.json").write_text(json.dumps(specification))
    driver = find_driver([str(tmp_path)], [])
    assert {"libcuda.so.1", "libc.so.6"} <= driver.libraries.keys()
    assert driver.files == files
