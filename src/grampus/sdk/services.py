"""Manages services: their replicas, address and token. See `Client().service`."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator

import msgspec

from grampus.clock import SystemClock
from grampus.errors import ServerUnreachable
from grampus.sdk.answers import ServiceEvent, ServiceInfo, ServiceTraffic
from grampus.sdk.answers.records import ServiceRecords
from grampus.sdk.http.documents import Documents
from grampus.sdk.http.naming import segment
from grampus.sdk.http.streams import RECONNECT_TIMEOUT_MS

#: Time between two requests of `Service.wait`.
WAIT_INTERVAL_MS = 500
#: How long the replicas of a new version may crash before `Service.wait` returns. Some programs
#: need a second try, because something that they use starts with them.
FAILING_MS = 5_000


class Service:
    """A service by its name. Each method sends a request, and raises NotFound if there is no such
    service.

        dashboard = client.service("dashboard")
        dashboard.scale(3)

    A program calls a service with its address and its token, which opens this service only:

        requests.get(dashboard.url + "numbers", headers=dashboard.headers())
    """

    def __init__(self, api: Documents, name: str) -> None:
        self._api = api
        self._path = f"/services/{segment(name)}"
        self.name = name

    def info(self, *, passwords: bool = False) -> ServiceInfo:
        """Returns the service with its replicas. `passwords`: see `Client.workflow`."""
        return self._api.get_definition(self._path, ServiceInfo, {}, passwords)

    @property
    def url(self) -> str:
        """The address of the service, with a slash at its end. Raises ServerUnreachable if the
        server does not serve it."""
        found = self.info()
        if found.url is None or found.url_problem:
            raise ServerUnreachable(f"{self.name} has no address: {found.url_problem}")
        return found.url

    def token(self, *, renew: bool = False) -> str:
        """Returns the token with which programs use this service: `Authorization: Bearer TOKEN`.

        `renew`: replace it. The earlier token becomes invalid."""
        query = {"renew": "true"} if renew else None
        path = f"{self._path}/token"
        return self._api.post(path, _Token, query=query, idempotent=not renew).token

    def headers(self) -> dict[str, str]:
        """Returns the headers of a request to the service, with its token."""
        return {"Authorization": f"Bearer {self.token()}"}

    def records(self, id: str | None = None, *, limit: int = 20) -> ServiceRecords:
        """Returns the newest recorded requests, or those with an ID. `limit` can be up to 100."""
        return self._api.get(f"{self._path}/records", ServiceRecords, {"id": id, "limit": limit})

    def scale(self, replicas: int) -> ServiceInfo:
        """Changes the number of replicas. The next `apply` of a file that has `replicas` changes it
        again."""
        return self._api.post(f"{self._path}/scale", ServiceInfo, body={"replicas": replicas})

    def restart(self) -> ServiceInfo:
        """Replaces all replicas, new ones first; starts a stopped service."""
        return self._api.post(f"{self._path}/restart", ServiceInfo, idempotent=False)

    def rollback(self) -> ServiceInfo:
        """Returns to the last version that served and was not rolled back, without steps. An alias
        that only this service follows goes back too. Applying the same file does not undo it."""
        return self._api.post(f"{self._path}/rollback", ServiceInfo, idempotent=False)

    def update(self, action: str, reason: str = "") -> ServiceInfo:
        """Changes how an update in steps continues.

        `action`: `pause`, `resume`, `finish` without further steps, or `reject`, which returns to
            the live version. `retry` applies what was rejected or rolled back.
        `reason`: for the story of the service.
        """
        body = {"action": action, "reason": reason}
        return self._api.post(
            f"{self._path}/update",
            ServiceInfo,
            body=body,
            idempotent=False,
        )

    def traffic(self) -> ServiceTraffic:
        """Returns how requests to the service went, by version."""
        return self._api.get(f"{self._path}/traffic", ServiceTraffic)

    def stop(self) -> ServiceInfo:
        """Ends all replicas, until `restart` or the next `apply`."""
        return self._api.post(f"{self._path}/stop", ServiceInfo)

    def delete(self) -> None:
        """Deletes the service with all versions, and ends its replicas."""
        self._api.do("DELETE", self._path, idempotent=False)

    def story(self) -> Iterator[ServiceEvent]:
        """Yields what happened to the service, oldest first."""
        yield from self._api.items(f"{self._path}/story", ServiceEvent)

    def wait(
        self,
        timeout: float | None = None,
        on_change: Callable[[ServiceInfo], None] = lambda info: None,
    ) -> ServiceInfo:
        """Waits until enough replicas of the newest version answer, and returns the service. An
        update that fails raises nothing: `failing` is True then, or `rejected` is not empty, and
        `note` has the reason. If the gateway cannot serve it, `url_problem` says why.

        `timeout`: in seconds; then TimeoutError is raised, and the update continues. Default: no
        limit.
        `on_change`: called with the service at first and whenever `note` has changed.
        """
        progress = UpdateProgress(self, timeout, on_change)
        while (found := progress.look()) is None:
            time.sleep(WAIT_INTERVAL_MS / 1000)
        return found


class UpdateProgress:
    """Follows the update of one service, one request at a time, so that a program can follow
    several. The arguments are those of `Service.wait`."""

    def __init__(
        self,
        service: Service,
        timeout: float | None = None,
        on_change: Callable[[ServiceInfo], None] = lambda info: None,
    ) -> None:
        self._service, self._timeout, self._on_change = service, timeout, on_change
        self._clock = SystemClock()
        self._begun = self._answered = self._clock.ticks()
        self._failing: int | None = None
        #: The last answer of the server.
        self.found: ServiceInfo | None = None
        #: True if the version was rejected while it was followed.
        self.is_rejected = False
        self._note: str | None = None

    def look(self) -> ServiceInfo | None:
        """Returns the service if its update is complete or stands still, otherwise None. Raises
        TimeoutError."""
        try:
            found = self._service.info()
        except ServerUnreachable:
            if self._clock.ticks() - self._answered > RECONNECT_TIMEOUT_MS:
                raise
            return None
        if found.rejected and self.found is not None and not self.found.rejected:
            self.is_rejected = True
        self.found = found
        now = self._answered = self._clock.ticks()
        if found.note != self._note:
            self._note = found.note
            self._on_change(found)
        if not found.failing:
            self._failing = None
        elif self._failing is None:
            self._failing = now
        # In steps, a version that crashes is rejected by itself.
        stands_still = (
            self._failing is not None and now - self._failing >= FAILING_MS and found.update is None
        )
        if (found.is_complete and not found.url_pending) or stands_still or self.is_rejected:
            return found
        if self._timeout is not None and now - self._begun >= self._timeout * 1000:
            name = self._service.name
            why = "the gateway is still starting" if found.is_complete else found.note
            raise TimeoutError(f"{name} is not ready after {self._timeout:g} s: {why}")
        return None


class _Token(msgspec.Struct):
    token: str
