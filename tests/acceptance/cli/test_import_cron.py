"""An imported job gets the same arguments, input, variables and folder as under Debian's cron."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from tests.support.processes.node import Ground, until

CRON = shutil.which("cron", path="/usr/sbin:/sbin")
pytestmark = [
    pytest.mark.peers,
    pytest.mark.timeout(300),
    pytest.mark.skipif(not CRON or os.geteuid(), reason="needs root, and: apt install cron"),
]

PROBE = """\
import json, os, sys
names = "SHELL PATH HOME PLAIN SPACED QUOTED EMPTY BRACES DOLLAR".split()
seen = {
    "arguments": sys.argv[2:], "input": sys.stdin.read(), "folder": os.getcwd(),
    "variables": {name: os.environ.get(name) for name in names},
}
path = os.path.join(os.path.dirname(__file__), "seen", sys.argv[1])
with open(path + ".new", "w") as file:
    json.dump(seen, file)
os.rename(path + ".new", path + ".json")
"""
CRONTAB = r"""
MAILTO=""
* * * * * PROBE plain a "b c" 'd  e' $HOME ~ # a comment
* * * * * PROBE escapes $(printf '\%s' x) '100\%' 'a\\b' 'c\d' 'e\\\%f' "g\"h"
* * * * * PROBE input%one%two \% $HOME `x` \n \\ 'END'%END
* * * * * true; PROBE input_ends%one%%
* * * * * PROBE backslashes a\\\\%b\\%c\
* * * * * PROBE quoted_percent 'a' %'b
* * * * * X=abc; PROBE braces '{{ tick.date }}' ${#X} '{\% endraw \%}' {params.day} {a,b}
PLAIN=a b # c
  SPACED  =   a b
QUOTED=" a 'b' "
EMPTY=""
BRACES={{ params.x }} 50%
DOLLAR=$HOME/bin:~
PATH=/bin:/opt/none
	*	*  * * *	PROBE variables "$DOLLAR" 鲸鱼
SHELL=/bin/bash
HOME=FOLDER
* * * * * PROBE bash {a,b} ~%text
"""
#: Cron sees its own spool, and none of the machine's crontabs or sockets.
PRIVATE_CRON = """
set -e
for folder in /run /var/spool/cron /etc/cron.d; do mount -t tmpfs none $folder; done
test ! -e /etc/crontab || mount --bind /dev/null /etc/crontab
mkdir /var/spool/cron/crontabs
install -m 600 "$1" /var/spool/cron/crontabs/root
exec env -i "$2" -f
"""


def test_jobs_see_the_same_as_under_cron(tmp_path):
    ground, seen = Ground(tmp_path), tmp_path / "seen"
    probe = tmp_path / "probe.py"
    probe.write_text(PROBE)
    text = CRONTAB.replace("PROBE", f"{sys.executable} {probe}").replace("FOLDER", str(tmp_path))
    crontab = ground.write("crontab", text)
    count = CRONTAB.count("PROBE")

    def results():
        return {path.stem: json.loads(path.read_text()) for path in seen.glob("*.json")}

    seen.mkdir()
    private = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child"]
    with subprocess.Popen([*private, "sh", "-c", PRIVATE_CRON, "sh", crontab, CRON]) as cron:
        try:
            until(lambda: len(results()) == count or cron.poll() is not None, within=90, every=0.5)
        finally:
            cron.kill()
    expected = results()
    assert len(expected) == count
    seen.rename(tmp_path / "seen_under_cron")
    seen.mkdir()

    done = ground.cli("import", "crontab", str(crontab), "--to", str(tmp_path / "jobs"))
    assert done.returncode == 0, done.stderr
    with ground.up(), ground.client() as client:
        for run in [client.start(each.name) for each in client.apply(tmp_path / "jobs")]:
            assert client.wait(run, 60).state == "SUCCEEDED"
    assert results() == expected
