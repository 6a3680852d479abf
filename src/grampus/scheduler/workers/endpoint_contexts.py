"""Creates the data that the process of an attempt gets in addition to its task: the addresses of
the API, and a credential for it. An endpoint also gets its secret and its path.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable

from grampus.auth.endpoints import (
    attempt_credential,
    attempt_secret,
    spark_token,
)
from grampus.auth.node_token import NodeToken
from grampus.cluster.monitor import SERVERS, api_urls
from grampus.domain.service import WORKBENCH, service_path
from grampus.domain.spark import is_spark_server
from grampus.domain.workflow import Workflow
from grampus.ledger.keys.limits import end_of_prefix
from grampus.ledger.keys.queries import KeyQueries
from grampus.protocol import ApiAccess, EndpointContext

#: Maximum number of servers whose addresses a process gets. A cluster has fewer.
MAX_SERVERS = 32
#: How long the list of servers is used before it is read again, in ms. Each attempt needs it, and
#: reading takes as long as ten other parts of an assignment.
MAX_LIST_AGE_MS = 2_000


class EndpointContexts:
    def __init__(
        self,
        api_token: NodeToken | str,
        keys: KeyQueries,
        own_url: Callable[[], str],
        ticks: Callable[[], int],
    ) -> None:
        """`own_url` returns the URL of the API of this server, or "" before it has one. `ticks`
        returns the time since boot in ms."""
        self._token = NodeToken(api_token) if isinstance(api_token, str) else api_token
        self._keys = keys
        self._own_url = own_url
        self._ticks = ticks
        #: The newest list of servers, and the time since boot in ms at which it was read.
        self._list: tuple[str, ...] = ()
        self._read_at = 0

    def make_access(
        self, run: str, fencing_token: int, has_users: bool = False
    ) -> ApiAccess | None:
        """Returns the credential and the addresses with which an attempt uses the API, or None
        before a server has an address."""
        servers = self.servers()
        if not servers:
            return None
        secret = attempt_secret(self._token.endpoint_key, run, fencing_token)
        return ApiAccess(
            attempt_credential(run, fencing_token, secret, is_scoped=has_users), servers
        )

    def make(self, workflow: Workflow, run: str, fencing_token: int) -> EndpointContext:
        """Returns the context of one attempt. Interpreters are served at the path of the notebook
        server, because a browser takes them for one server."""
        name = WORKBENCH if workflow.service is None else workflow.name
        secret = attempt_secret(self._token.endpoint_key, run, fencing_token)
        is_spark = workflow.service is not None and is_spark_server(workflow.tasks[0])
        token = self.spark_token(name) if is_spark else ""
        return EndpointContext(secret, service_path(name), self.servers(), token)

    def spark_token(self, service: str) -> str:
        return spark_token(self._token.endpoint_key, service)

    def engine_secret(self, run: str, fencing_token: int) -> str:
        """Ray sends it unencrypted, so it must not reveal the attempt's credential."""
        text = f"\0engine {run} {fencing_token}"
        return hmac.digest(self._token.endpoint_key, text.encode(), "sha256").hex()

    def cache_salt(self, workflow: str) -> bytes:
        """Returns the key for a workflow's cache digests, so that they give away no secret."""
        return hmac.digest(self._token.endpoint_key, f"\0cache {workflow}".encode(), "sha256")

    def servers(self) -> tuple[str, ...]:
        """Returns the URLs of the API of all servers that are alive."""
        now = self._ticks()
        if not self._list or now - self._read_at > MAX_LIST_AGE_MS:
            self._list, self._read_at = self._read_servers(), now
        return self._list

    def _read_servers(self) -> tuple[str, ...]:
        """Reads the list of servers. A lone node has none, so it returns its own URL."""
        # A node that listens on every address has a certificate for loopback, but not for these.
        own = self._own_url().replace("//0.0.0.0:", "//127.0.0.1:").replace("//[::]:", "//[::1]:")
        scheme = own.partition(":")[0]
        page = self._keys.range(SERVERS, end_of_prefix(SERVERS), MAX_SERVERS)
        urls = api_urls((found.value for found in page.items), scheme)
        return tuple(urls) or ((own,) if own else ())
