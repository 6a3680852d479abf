"""Snakemake on two workers builds the rows of a plain run, and no more than a plain run builds."""

import shutil
import subprocess
import sys

import pytest

from tests.acceptance.data.test_datasets import deploy, warnings_of
from tests.support.processes.cluster import Site
from tests.support.samples.dataset_folders import write

SNAKEMAKE = shutil.which(f"{sys.prefix}/snakemake/bin/snakemake") or shutil.which("snakemake")
pytestmark = [
    pytest.mark.peers,
    pytest.mark.raft,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not SNAKEMAKE, reason="needs `snakemake` on PATH"),
]

SNAKEFILE = """
(DAYS,) = glob_wildcards("raw/{day}.csv")

rule total:
    input: expand("results/days/{day}.csv", day=sorted(DAYS))
    output: "results/total.csv"
    shell: "cat {input} > {output}"

rule convert:
    input: "raw/{day}.csv", "rate.csv"
    output: "results/days/{day}.csv"
    shell: "paste {input} > {output}; echo {wildcards.day} >> results/built"
"""
BUILD = f"{SNAKEMAKE} --cores 1 --scheduler greedy"
DAYS = [f"2020-01-0{day}" for day in range(1, 5)]


def test_a_parallel_backfill_a_late_repair_and_a_rollback(tmp_path):
    site, plain = Site(tmp_path, "a"), tmp_path / "plain"
    source = write(tmp_path / "source", {day: f"{day},10\n".encode() for day in DAYS})

    def publish(rate, group):
        tasks = {
            "extract": {
                "shell": f"cp {source}/{{{{ tick.date }}}} raw/{{{{ tick.date }}}}.csv",
                "writes": {"raw": "raw"}, "group": "one",
            },
            "build": {
                "shell": BUILD, "reads": {"raw": "raw"}, "group": group,
                "writes": {"results": "results", "snakemake": ".snakemake"},
            },
        }  # fmt: skip
        files = {"Snakefile": SNAKEFILE, "rate.csv": rate}
        deploy(site, client, "rates", tasks, files, schedule={"cron": "0 0 * * *", "paused": True})

    def compare(days, edits):
        backfill = client.backfills.start("rates", days[0], days[-1], only="all", max_parallel=4)
        assert client.backfills.wait(backfill.id, 400).state.upper() == "SUCCEEDED"
        write(plain, edits | {f"raw/{day}.csv": (source / day).read_bytes() for day in days})
        subprocess.run(BUILD, shell=True, cwd=plain, env=site.env, check=True)
        client.datasets.get("results", tmp_path / "copy", replace=True)
        for name in ("total.csv", "built"):
            ours, theirs = (x / name for x in (tmp_path / "copy", plain / "results"))
            assert sorted(ours.read_text().splitlines()) == sorted(theirs.read_text().splitlines())

    try:
        site.grow("a")
        for name in ("one", "two"):
            site.worker(name, "--group", name)
        with site.client(60) as client:
            publish("1.1\n", "one")
            compare(DAYS, {"Snakefile": SNAKEFILE.encode(), "rate.csv": b"1.1\n"})
            publish("1.1\n", "two")
            write(source, {DAYS[1]: b"2020-01-02,99\n"})
            compare(DAYS[1:2], {})
            publish("1.2\n", "one")
            compare(DAYS[3:], {"rate.csv": b"1.2\n"})
            assert site.cli("workflow", "rollback", "rates").returncode == 0
            compare(DAYS[3:], {"rate.csv": b"1.1\n"})
            assert [text for run in client.runs("rates") for text in warnings_of(client, run)] == []
    finally:
        site.end()
