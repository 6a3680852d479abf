"""What the Workbench does for editors, which lack the scripts of its page."""

from unittest.mock import AsyncMock, Mock

import pytest

from grampus.workbench.cluster_kernels import ClusterSessions, HTTPError
from grampus.workbench.page_connection import Page
from tests.looped import looped

pytestmark = pytest.mark.workbench


@pytest.mark.parametrize(("is_editor", "count"), [(True, 2), (False, 3)])
@looped
async def test_output_waits_while_an_editor_is_silent(is_editor, count):
    sent = []
    connection = Mock(is_editor=is_editor, kernel_channels=list, send=sent.extend)
    page = Page(connection)
    page.attach(connection)
    page.add("iopub", [[b"first"]])
    for silence in 0.5, 2:
        page._loop = Mock(time=Mock(return_value=page._question.when() + silence))
        page.add("iopub", [[b"later"]])
    assert len(sent) == count
    page.on_pong(b"2")
    assert len(sent) == 3
    page.close()


@pytest.mark.parametrize(("state", "is_stopped"), [("WAITING", True), ("UNREACHABLE", False)])
@looped
async def test_a_kernel_that_does_not_start_is_not_left_behind(state, is_stopped):
    sessions = AsyncMock()
    sessions.kernel_manager.wait.side_effect = HTTPError(503, "no worker has a GPU")
    with pytest.raises(HTTPError, match="GPU"):
        await ClusterSessions._wait_for_kernel(sessions, Mock(interpreter=Mock(state=state)))
    assert sessions.delete_session.called is is_stopped
