"""Records the commit of a trial or a job, which lineage and MLflow's tags then show."""

from __future__ import annotations

from grampus.domain.definition.origin import Checkout
from grampus.http_client.transport import Transport
from grampus.sdk.answers import Run
from grampus.sdk.checkout.git import find_repository, read_checkout
from grampus.sdk.http.documents import API
from grampus.sdk.loading.loaded import Loaded
from grampus.system.project_root import find_root


def checkout_of(loaded: Loaded) -> Checkout:
    """A job has files but no declaring file. What Grampus declares itself has neither."""
    folder = loaded.source.parent
    if loaded.source.is_file() and loaded.places:
        top = find_root(folder) or find_repository(folder)
        return read_checkout(top) if top else Checkout()
    return Checkout() if loaded.bundle is None else read_checkout(folder)


def record_checkout(transport: Transport, run: Run, checkout: Checkout) -> None:
    path = f"{API}/workflows/{run.workflow}/versions/{run.version}/origin"
    transport.request("PUT", path, body={"checkout": checkout})
