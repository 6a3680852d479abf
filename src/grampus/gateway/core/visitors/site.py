"""Where browsers reach the console, the Workbench and each service.

Pages of one origin can act for each other's visitors. So once there are users, the Workbench has a
port of its own, and with the setting `service_domain` each service has a host of its own. The
pages that kernels serve always have a port of their own.
"""

from __future__ import annotations

from collections.abc import Iterable
from urllib.parse import urlencode, urlsplit

from msgspec import Struct

from grampus.auth.kernel_pages import KERNEL_PAGE
from grampus.domain.access.service_hosts import host_name, service_host
from grampus.domain.service import WORKBENCH
from grampus.gateway.core.forwarded import Sender
from grampus.gateway.core.visitors.team import Team


class Site(Struct, frozen=True):
    #: None until there are users.
    team: Team | None = None
    #: True for the gateway at the Workbench's port, which serves nothing else.
    is_workbench: bool = False
    #: 0 while it is unknown.
    workbench_port: int = 0
    service_domain: str = ""
    #: Address of the console, and whether it is the setting `url`. If not, a browser may know the
    #: server by another name.
    console: str = ""
    is_console_set: bool = False
    #: The setting of this name, or "".
    workbench_url: str = ""
    #: The same three for kernels' pages, and why their port can't be used.
    is_pages: bool = False
    pages_port: int = 0
    pages_url: str = ""
    pages_problem: str = ""

    @property
    def separates(self) -> bool:
        """True if origins are kept apart, and browsers log in at the console."""
        return self.team is not None or bool(self.service_domain)

    def has_own_host(self, service: str) -> bool:
        has_own_port = service == WORKBENCH or service.startswith(KERNEL_PAGE)
        return bool(self.service_domain and service) and not has_own_port

    def is_at_pages(self, sender: Sender) -> bool:
        """Returns True for a request to the origin of kernels' pages."""
        return self.is_pages or sender.is_at_relayed_pages

    def elsewhere(self, service: str, sender: Sender) -> str | None:
        """Returns the origin at which a browser has to open a service; None if it is there."""
        name = host_name(sender.host)
        if service == WORKBENCH and self.team is not None and not self.is_workbench:
            return self.workbench_url or f"{sender.scheme}://{name}:{self.workbench_port}"
        if self.has_own_host(service):
            own = service_host(service, self.service_domain)
            if name.lower() != own:
                return f"{sender.scheme}://{own}{sender.host[len(name) :]}"
        return None

    def service_at(self, sender: Sender, services: Iterable[str]) -> str:
        """Returns the service to which the host of a request belongs, or ""."""
        name, domain = host_name(sender.host).lower(), self.service_domain
        label, _, rest = name.partition(".")
        if not domain or rest != domain:
            return ""
        return next((each for each in (label, *services) if service_host(each, domain) == name), "")

    def api_url(self, sender: Sender) -> str:
        """Returns where the sender reaches the API and the console, or "" if that is unknown."""
        name = host_name(sender.host)
        is_of_service = self.service_domain and name.lower().endswith(f".{self.service_domain}")
        if self.is_console_set or is_of_service or not self.console:
            return self.console
        return f"{sender.scheme}://{name}:{urlsplit(self.console).port}"

    def console_page(self, sender: Sender, service: str, target: bytes) -> str:
        """Returns the page of the console that logs a browser in, and sends it back to `target`."""
        base = self.api_url(sender)
        query = urlencode({"service": service, "page": target.decode("latin-1")})
        return f"{base}/#/open?{query}" if service else f"{base}/"
