"""`grampus cluster isolation` says what it changes, asks first, and names what is left."""

import json

import pytest

from grampus.cli.doctor.isolation_checks import judge_isolation
from tests.support.processes.node import Ground
from tests.support.waiting import PATIENCE, until


def test_it_lists_the_changes_and_then_the_gaps(tmp_path):
    ground = Ground(tmp_path)

    def isolation(*arguments):
        done = ground.cli("cluster", "isolation", *arguments)
        return " ".join((done.stdout + done.stderr).split())

    with ground.up(slots=1), ground.client() as client:
        for name in ("hr_pay", "etl_a", "other"):
            text = f"workflow: {name}\ntasks: {{t: {{shell: 'true'}}}}"
            client.apply(ground.write(f"{name}.yaml", text))
        assert "grampus user add" in isolation("on", "--yes")
        assert "etl_a, hr_pay and other" in str(client.users.add("hugo", "author", "hr_*").notices)
        added = ground.cli("user", "add", "anna", "--role=author", "--for=etl_*")
        assert (added.returncode, "isolation on`: etl_a\n" in added.stderr) == (0, True)
        for script, is_news in ("'true'", True), ("pwd", False):
            file = ground.write("etl_a.yaml", f"workflow: etl_a\ntasks: {{t: {{shell: {script}}}}}")
            said = ground.cli("workflow", "apply", str(file)).stderr
            assert ("now belongs to the team etl_*" in said) == is_news
        assert "cluster isolation on" not in str(client.users.list().warnings)
        worker, listed = client.workers()[0], ground.cli("worker", "list")
        assert f" {worker.isolation} " in listed.stdout
        assert worker.isolation_gap in listed.stderr
        client.set_isolation("off")
        assert " off " in ground.cli("worker", "list").stdout
        assert "cluster isolation on" in str(client.users.list().warnings)
        assert "etl_a (etl_*) and hr_pay (hr_*)" in isolation("required")
        assert client.isolation().mode == "off"
        assert "no author has their names: other" in isolation("required", "--yes")
        assert (client.isolation().mode, client.isolation().trusted) == ("required", {"other": ""})
        # No advice leads back to `on`, and going there needs a confirmation.
        assert "isolation required`" in str(client.users.add("olga", "author", "o*").notices)
        assert "isolation required`" in isolation()
        assert "isolation required" in str(judge_isolation(client.isolation(), []))
        assert "no longer wait" in isolation("on")
        client.apply(site := ground.write("site.yaml", "service: web\nshell: sleep 99"))
        client.users.add("wim", "author", "web*")
        assert "service restart web" in ground.cli("service", "apply", str(site)).stderr


def test_it_also_hides_the_secret_files_of_work_without_a_team(tmp_path):
    ground = Ground(tmp_path)
    with ground.up("--containment=subreaper"), ground.client() as client:
        if (worker := client.workers()[0]).isolation == "none":
            pytest.skip(worker.isolation_gap)

        def start(name, **task):
            text = json.dumps({"workflow": name, "tasks": {"t": task}})
            return client.start(ground.write(f"{name}.yaml", text))

        client.users.add("anna", "author", "etl_*")
        client.secrets.put("key", "only-for-admins", workflows="*")
        env = {"KEY": "{{ secrets.key | file }}"}
        holder = start("holder", shell="grep -q admins $KEY && echo $KEY && sleep 99", env=env)
        path = until(lambda: "".join(each.text for each in client.logs(holder))).strip()
        reader = start("etl_reader", shell=f"ls -d {path} && ! cat {path}")
        assert client.wait(reader, PATIENCE).state == "SUCCEEDED"

        client.set_isolation("off")
        assert "cluster isolation on" in str(client.users.list().warnings)
        plain = start("plain", shell="test ! -L $KEY", env=env)
        assert client.wait(plain, PATIENCE).state == "SUCCEEDED"
