"""Decides what a visitor may open once there are users, and what a service is told of them."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.auth.tickets import OF_NODE, TICKET_LIFE_MS, make_ticket
from grampus.domain.access.roles import ADMIN, Role, covers, role_on
from grampus.domain.service import WORKBENCH
from grampus.gateway.core.answers import Answer
from grampus.gateway.core.credentials import Caller
from grampus.gateway.core.request import Request
from grampus.ledger.services.queries.views import EndpointView

#: A notebook server uses a ticket when the body has arrived. So the ticket also lasts for the time
#: that the body takes at this speed, in bytes per ms, up to a limit.
_SLOW_UPLOAD, _MAX_UPLOAD_MS = 50, 30 * 60_000
FROM_OTHER_ORIGIN = Answer(
    403,
    "This request is not allowed",
    ("It comes from another site, which can link here but cannot use your login.",),
)


def refuse_service(caller: Caller, service: str) -> Answer | None:
    """Returns the answer to a visitor who may not open a service, or None. It is the same whether
    the service exists or not."""
    if not service or caller.may_open(service):
        return None
    grant = f"`grampus user grant {caller.user} --role"
    if service == WORKBENCH:
        text = f"It needs the role viewer. An admin can grant it: {grant} viewer --for PATTERN`."
        return Answer(403, "You may not open the Workbench", (text,))
    if caller.token and " " in caller.user:
        text = "A task can call the services within the pattern of its workflow's author."
        return Answer(404, f"There is no service {service} that {caller.user} may open", (text,))
    lines = (
        f"You are logged in as {caller.user}.",
        f"If it exists, an admin can let you in: {grant} guest --for {service}`.",
    )
    return Answer(404, f"There is no service {service} that you may open", lines)


def refuse_page(service: str, scope: str, reached: Iterable[str]) -> Answer | None:
    """Returns the answer to a browser that must not load a page at the origin of all services, or
    None. The authors of `scope` write its scripts, and the browser's logins open `reached`."""
    other = next((name for name in reached if not covers(scope, name)), None)
    if other is None:
        return None
    lines = (
        f"The authors of {scope} write its pages, whose scripts could use your login for {other},"
        " because all services share one address.",
        f"Run `grampus service open {service} --no-browser`, and open that link in a private"
        " window. Or ask an admin to set `service_domain`, which gives each its own address.",
    )
    return Answer(403, f"{service} can't be opened safely in this browser", lines)


def refuse_port(caller: Caller, view: EndpointView | None) -> Answer | None:
    """Returns the answer to a visitor who may not use the opened port of a task, or None."""
    if view is not None and caller.user == view.owner:
        if caller.grants is None or is_admin(caller):
            return None
        role = role_on(caller.grants, view.scope) if view.scope else None
        if role is not None and role.includes(Role.AUTHOR):
            return None
    text = "Its task has ended or stopped listening, or somebody else opened it."
    return Answer(404, "This port is not open", (text, "Open one with `grampus run open ID PORT`."))


def refuse_interpreter(caller: Caller, owner: str, id: str, request: Request) -> Answer | None:
    """Returns the answer to a visitor who may not use an interpreter, or None."""
    if may_run_cells_of(caller, owner):
        return None
    if caller.user == owner:
        return Answer(403, "You may not run cells", ("That needs the role author.",))
    # `grampus kernel list` asks for the memory. A browser must not get even this: the owner's
    # code could answer with a page that acts for its visitor.
    is_state = request.target == f"/workbench/api/kernels/{id}".encode()
    is_person = caller.login or caller.token
    if is_state and request.method == b"GET" and not (is_person or request.headers.upgrade):
        return None
    return Answer(404, f"You have no kernel {id}")


def may_run_cells_of(caller: Caller, owner: str) -> bool:
    if caller.grants is None:
        return True
    role = caller.role(WORKBENCH)
    return caller.user == owner and role is not None and role.includes(Role.AUTHOR)


def is_admin(caller: Caller) -> bool:
    return caller.source == OF_NODE or ADMIN in (caller.grants or ())


def is_from_other_origin(request: Request) -> bool:
    """Returns True if a page of another origin has caused a request that does not just open a page
    in a window. Scripts cannot set the headers that tell this."""
    headers = request.headers
    if headers.fetch_site in ("", "none", "same-origin"):
        return False
    return not (request.may_repeat and headers.fetch_dest == "document")


def visitor_lines(caller: Caller, service: str) -> bytes:
    """Returns the header lines that tell a service who sends a request."""
    lines = f"Grampus-User: {caller.user}\r\n"
    if caller.grants is not None:
        lines += f"Grampus-Role: {caller.role(service)}\r\nGrampus-Groups: {caller.groups}\r\n"
    if caller.is_editor:
        lines += "Grampus-Editor: yes\r\n"
    return lines.encode()


def ticket_line(key: bytes, caller: Caller, request: Request, now: int) -> bytes:
    """Returns the header line with which a notebook server acts for the visitor."""
    upload = min((request.length or 0) // _SLOW_UPLOAD, _MAX_UPLOAD_MS)
    ticket = make_ticket(key, caller.source, now + TICKET_LIFE_MS + upload)
    return f"Grampus-Ticket: {ticket}\r\n".encode()
