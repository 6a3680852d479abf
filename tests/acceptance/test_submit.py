"""`grampus submit` on a real node."""

import signal
import subprocess

from tests.acceptance.node import Ground

SCRIPT = """echo "out $1"; echo "err $1" >&2
[ "$GRAMPUS_ATTEMPT" = 1 ] && [ "$1" != ok ] && exit 3
exit ${CODE:-0}
"""


def test_jobs_print_their_output_and_pass_on_their_exit_code(tmp_path):
    ground = Ground(tmp_path)
    (tmp_path / "my-project").mkdir()
    ground.write("my-project/job.sh", SCRIPT)
    (programs := tmp_path / "bin").mkdir()
    (programs / "sh").symlink_to("/bin/sh")
    ground.env["PATH"] = str(programs)  # Without podman.
    submit = ("submit", "--folder", str(tmp_path / "my-project"))
    with ground.up(), ground.client() as client:
        done = ground.cli(*submit, "--retry", "1", "-e", "CODE=7", "sh", "job.sh", "--lr")
        assert (done.returncode, done.stdout) == (7, "out --lr\n" * 2), done.stderr
        assert done.stderr.splitlines().count("err --lr") == 2
        assert "attempt 1 FAILED" in done.stderr
        assert client.run("last").workflow == "job_my_project"

        sweep = ("--each", "x=bad,ok", "--max-parallel", "1", "--", "sh", "job.sh", "{x}")
        done = ground.cli(*submit, "--files", "typo.txt", *sweep)
        assert (done.returncode, done.stdout) == (1, "job.0 | out bad\njob.1 | out ok\n")
        assert "job.0 failed: x=bad" in done.stderr
        assert "job.1: did not keep typo.txt" in done.stderr

        done = ground.cli(*submit, "--detach", "--label", "disk=sdd", "true")
        assert (done.returncode, "sdd" in done.stderr) == (0, True), done.stderr

        argv = [*ground.base_command, *submit, "--image", "acme/train", "true"]
        with subprocess.Popen(argv, env=ground.env, stderr=subprocess.PIPE, text=True) as waiting:
            assert any("install bubblewrap" in line for line in waiting.stderr)
            waiting.send_signal(signal.SIGINT)
            assert "continues" in waiting.stderr.read()
        assert waiting.returncode == 130
        assert not client.run("last").final
