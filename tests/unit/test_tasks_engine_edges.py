"""Details of an engine's start that otherwise only the real engines would reach."""

import sys

import pytest

from grampus.tasks.engines import ray_node

PORT = "--dashboard-agent-listen-port=7"


@pytest.mark.parametrize(("program", "added"), [("/ray/raylet", [PORT]), ("/ray/gcs_server", [])])
def test_only_the_raylet_is_told_the_port_of_its_agent(monkeypatch, program, added):
    monkeypatch.setattr(sys, "argv", ["ray", "start", "--block", PORT])
    assert ray_node._start_process(list, [program]) == [program, *added]
