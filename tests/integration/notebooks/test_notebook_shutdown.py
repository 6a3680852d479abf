"""The kernel of a notebook task ends its threads in an order that cannot stall."""

import pytest

SLOW_CONTROL_THREAD = """
import pathlib, time
kernel = get_ipython().kernel

async def slow(*args, kernel=kernel, sleep=time.sleep, file=pathlib.Path("had_output")):
    await kernel.shutdown_request(*args)
    sleep(1)
    file.write_text(str(kernel.iopub_thread.thread.is_alive()))

kernel.control_handlers["shutdown_request"] = slow
"""


@pytest.mark.workbench
def test_the_output_thread_outlasts_a_slow_control_thread(tmp_path):
    from nbformat import v4

    from grampus.tasks.notebook.execution import KernelPlace, execute

    content = v4.writes(v4.new_notebook(cells=[v4.new_code_cell(SLOW_CONTROL_THREAD)])).encode()
    execute("slow.ipynb", content, {}, None, None, place=KernelPlace(str(tmp_path)))
    assert (tmp_path / "had_output").read_text() == "True"
