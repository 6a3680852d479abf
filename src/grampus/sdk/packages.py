"""Shows and refreshes pinned packages. See `Client().packages`."""

from __future__ import annotations

import msgspec

from grampus.http_client.transport import Transport
from grampus.sdk.answers.packages import PackageRefresh, PackagesInfo
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.http.naming import AnyRun, run_segment, segment


class Packages:
    """Shows and refreshes the versions that workers install for `requires`.

        client.packages.refresh("nightly")

    `name` can refer to a workflow, a service or a job.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._api = Documents(transport)

    def show(self, name: str) -> PackagesInfo:
        """Returns the versions that new runs get. Raises NotFound."""
        return self._api.get(f"/workflows/{segment(name)}/packages", PackagesInfo)

    def of_run(self, run: AnyRun) -> PackagesInfo:
        """Returns the versions of a run. Raises NotFound."""
        return self._api.get(f"/runs/{run_segment(run)}/packages", PackagesInfo)

    def refresh(self, name: str) -> PackageRefresh:
        """Makes the next run resolve the packages again. Raises NotFound.

        Existing runs keep their versions. A running service replaces its replicas.
        """
        path = f"{API}/workflows/{segment(name)}/packages/refresh"
        response = self._transport.request("POST", path, idempotent=False)
        return msgspec.json.decode(response.content, type=PackageRefresh)
