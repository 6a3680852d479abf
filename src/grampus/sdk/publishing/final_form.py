"""Completes a definition with what only the cluster knows, just before it is sent."""

from __future__ import annotations

from contextlib import suppress

from msgspec.structs import replace

from grampus.domain.required_version import required_apply_version
from grampus.domain.run_warnings import within_limits
from grampus.domain.values.later_use import is_global, is_unseen
from grampus.domain.workflow import Workflow
from grampus.errors import Forbidden
from grampus.http_client.transport import Transport
from grampus.sdk.http.documents import Documents
from grampus.sdk.http.versions import cluster_version
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.publishing.notebook_params import with_written_params


def final_form(transport: Transport, loaded: Loaded) -> Loaded:
    loaded = with_written_params(transport, loaded)
    if not (workflow := loaded.workflow).later_uses:
        return loaded
    with suppress(Forbidden):  # A token may be limited to publishing.
        if cluster_version(Documents(transport)) < required_apply_version(workflow):
            return replace(loaded, workflow=_with_warnings(workflow))
    return loaded


def _with_warnings(workflow: Workflow) -> Workflow:
    """Until its last server is upgraded, a cluster can't store `later_uses`, and only warns."""
    uses = (use for uses in workflow.later_uses.values() for use in uses)
    texts = (use.user for use in uses if is_global(use) and not is_unseen(use))
    return replace(workflow, later_uses={}, warnings=within_limits(dict.fromkeys(texts)))
