"""Tasks and services in an image behave as without one, on a real node."""

import os
import shutil
import subprocess
import urllib.request
from pathlib import Path

import psutil
import pytest

from tests.support.fakes.tiny_images import make_podman, make_root
from tests.support.processes.node import Ground, until

pytestmark = pytest.mark.images

TOKEN = "tok-5b1e77c09d"
WORKFLOW = """
workflow: boxed
on_failure: continue
defaults: {image: "acme/train:7"}
tasks:
  plain:
    shell: echo "a=$(cat /etc/marker) $COLOUR $SIZE $(cat DATA/rows)" > "$GRAMPUS_OUTPUT"
    env: {SIZE: xl}
    mounts: ["DATA:ro"]
  rendered:
    shell: echo a={{ tasks.plain.output.a | upper }} $(cat /etc/marker) > "$GRAMPUS_OUTPUT"
    after: plain
  function: {python: "boxed:look", secrets: [token]}
  keeps:
    shell: |
      echo '{"step": 1, "loss": 0.5}' >> "$GRAMPUS_METRICS"; echo chart > plot.txt
      cat "$GRAMPUS_CHECKPOINTS/last" > "$GRAMPUS_OUTPUT" && exit
      echo a=saved > "$GRAMPUS_CHECKPOINTS/last"; exit 1
    checkpoints: true
    files: [plot.txt]
    retry: {max: 1, delay: 0}
  greedy: {shell: "head -c 400000000 /dev/zero | tail; sleep 30", resources: {memory: 50M}}
  late: {shell: "sleep 600", timeout: 1s}
  lost: {shell: "true", image: acme/missing}
  saves:
    shell: |
      trap 'sleep 1; echo saved; exit' TERM
      (trap '' TERM; setsid sleep 4242 &)
      [ "$T" = "$(cat "$F")" ] && echo "up with $(head -c 4 "$F")"
      sleep 4242 & wait
    env: {T: "{{ secrets.token }}", F: "{{ secrets.token | file }}"}
    grace: 4s
"""
MODULE = """
import os
import grampus
from grampus.http_client.contact import CONTACT_VARIABLE

def look():
    assert os.path.exists(os.environ[CONTACT_VARIABLE]), "it couldn't wait out an outage"
    return [open("/etc/marker").read().strip(), len(grampus.context().secrets["token"])]
"""
SERVICE = """
service: pages
shell: exec httpd -f -p 127.0.0.1:$PORT -h /etc
image: acme/train:7
strip_path: true
"""


def command_lines():
    return [" ".join(each.info["cmdline"] or ()) for each in psutil.process_iter(["cmdline"])]


def test_tasks_and_services_run_in_an_image(tmp_path):
    ground = Ground(tmp_path)
    podman = make_podman(tmp_path / "podman", with_python=True)
    ground.env["PATH"] = f"{podman}:{ground.env['PATH']}"
    (tmp_path / "shared").mkdir()
    ground.write("shared/rows", "12")
    ground.write("boxed.py", MODULE)
    flow = ground.write("boxed.yaml", WORKFLOW.replace("DATA", str(tmp_path / "shared")))
    with ground.up(), ground.client() as client:
        client.secrets.put("token", TOKEN)
        run = client.start(flow)
        client.apply(ground.write("pages.yaml", SERVICE))

        def log():
            return "".join(piece.text for piece in client.logs(run, "saves"))

        until(lambda: all(t.ended for t in client.tasks(run) if t.name != "saves"), 90, 0.2)
        tasks = {task.name: task for task in client.tasks(run)}
        results = [client.result(run, name) for name in ("plain", "rendered", "function", "keeps")]
        assert results == [
            {"a": "inside red xl 12"}, {"a": "INSIDE RED XL 12 inside"}, ["inside", len(TOKEN)],
            {"a": "saved"},
        ], "\n".join(f"{task.name}: {task.reason}" for task in tasks.values())  # fmt: skip
        assert "ran out of memory" in tasks["greedy"].reason
        assert tasks["late"].state == "TIMED_OUT"
        assert "image acme/missing cannot be pulled: manifest unknown" in tasks["lost"].reason

        until(lambda: "up with tok-" in log())
        assert not [line for line in command_lines() if TOKEN in line]
        files = [p for p in ground.data.rglob("*") if "exported" not in p.parts and p.is_file()]
        assert not [path for path in files if TOKEN.encode() in path.read_bytes()]
        client.cancel(run)
        assert client.wait(run, 60).final
        until(lambda: "saved" in log())
        assert "sleep 4242" not in command_lines()
        assert str(tmp_path) not in Path("/proc/mounts").read_text()

        service = client.service("pages")
        headers = {"Authorization": f"Bearer {service.token()}"}
        request = urllib.request.Request(f"{service.url.rstrip('/')}/marker", headers=headers)
        assert urllib.request.urlopen(request, timeout=30).read() == b"inside\n"
        scratch = next(ground.data.glob("**/images/scratch"))
        until(lambda: len(os.listdir(scratch)) == 1)  # That of the service.
        assert "chart" in ground.cli("run", "files", run.id, "keeps", "--to", "-").stdout
        assert "loss" in ground.cli("run", "metrics", run.id).stdout


@pytest.mark.peers
@pytest.mark.skipif(not shutil.which("podman"), reason="needs podman: apt-get install podman")
def test_an_image_of_the_real_podman(tmp_path):
    ground = Ground(tmp_path)
    make_root(tmp_path / "root")
    settings = (
        '[engine]\ncgroup_manager="cgroupfs"\nevents_logger="none"\nlock_type="file"\n'
        f'tmp_dir="{tmp_path}/libpod"\n[network]\nnetwork_config_dir="{tmp_path}/network"\n'
    )
    storage = f'[storage]\ndriver="vfs"\ngraphroot="{tmp_path}/store"\nrunroot="{tmp_path}/run"\n'
    del ground.env["CONTAINER_HOST"]
    ground.env["CONTAINERS_CONF"] = str(ground.write("containers.conf", settings))
    ground.env["CONTAINERS_STORAGE_CONF"] = str(ground.write("storage.conf", storage))

    def shell(script):
        return subprocess.check_output(script, shell=True, cwd=tmp_path, env=ground.env, text=True)

    with ground.up():
        for colour in ("red", "blue"):  # The second job gets the new image of the same name.
            shell(f"tar -C root -c . | podman import -q -c 'ENV C={colour}' - localhost/tiny")
            job = ("submit", "--no-folder", "--image", "localhost/tiny")
            done = ground.cli(*job, "--", "sh", "-c", "echo $C $(cat /etc/marker); exit 7")
            assert (done.returncode, done.stdout) == (7, f"{colour} inside\n"), done.stderr
        done = ground.cli("submit", "--no-folder", "--image", "localhost/other", "true")
        assert done.returncode == 125
        assert "localhost/other is not on this worker" in done.stderr
    assert shell("podman ps --all --quiet") == ""
