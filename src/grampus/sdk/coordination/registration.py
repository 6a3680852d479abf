"""Keeps a program listed among the members of a service, through outages.

The key is named after the address. So a program that restarts takes over its old entry, and is
never listed twice.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import quote

from grampus.domain.cluster.registered_keys import RegisteredKeys
from grampus.errors import (
    GrampusError,
    NotFound,
    SessionUnknown,
    UsageError,
    WrongHistory,
)
from grampus.http_client.transport import encode_json
from grampus.sdk.callbacks import call_back, check_callback, log
from grampus.sdk.coordination.background import OpenRecipes, pause_after
from grampus.sdk.coordination.key_store import KeyStore
from grampus.sdk.coordination.members import members_prefix
from grampus.sdk.http.subscriptions import is_outage
from grampus.sdk.http.threads import Closable
from grampus.sdk.sessions import FirstKey, Session, process_name

#: An address such as `0.0.0.0:80`, `http://[::]:80` or `:80`, which only a listener can use.
_ANY_HOST = re.compile(r"(\w+://)?(0\.0\.0\.0|\[::\])?(:\d+)?(/.*)?")
#: Seconds between two checks that nobody has deleted the key.
CHECK_INTERVAL_S = 5.0


class Registration(Closable):
    """A program's entry among the members of a service. `Client.kv.register` returns it."""

    def __init__(
        self,
        keys: KeyStore,
        recipes: OpenRecipes,
        name: str,
        address: str,
        data: Mapping[str, Any] | None,
        ttl: float,
        on_lost: Callable[[], object] | None,
        wait: bool,
    ) -> None:
        check_callback(on_lost)
        if not isinstance(address, str) or _is_any_host(address):
            raise UsageError(
                f"other programs cannot connect to {address!r}: register this machine's name or IP"
                " address as a string, such as '10.0.0.7:8000'"
            )
        self.name, self.address = name, address
        self.key = members_prefix(name) + quote(address, safe=":[]")
        self._keys, self._recipes, self._ttl, self._on_lost = keys, recipes, ttl, on_lost
        self._wanted = RegisteredKeys()
        self._wanted.set(self.key.encode(), _value(address, data))
        #: The newest session, and the one in which the key was last written.
        self._session: Session | None = None
        self._listed_in: Session | None = None
        self._guard = threading.Lock()
        self._wake = threading.Event()
        self._closing = threading.Event()
        try:
            self._write()
        except GrampusError as error:
            if wait or not is_outage(error):
                self._close_session()
                raise
        recipes.add(self)
        threading.Thread(target=self._keep, name=f"grampus-register-{name}", daemon=True).start()

    @property
    def registered(self) -> bool:
        """False while other programs may not find this one."""
        session = self._listed_in
        return session is not None and session.lives

    def update(self, data: Mapping[str, Any]) -> None:
        """Replaces the member's `data`. It returns at once, and writes in the background."""
        with self._guard:
            self._wanted.set(self.key.encode(), _value(self.address, data))
        self._wake.set()

    def close(self) -> None:
        """Removes the entry. If no server responds, it disappears after its `ttl`."""
        if self._recipes.remove(self):
            self._closing.set()
            self._wake.set()
            self._close_session()

    def _close_session(self) -> None:
        if self._session is not None:
            self._session.close()

    def _keep(self) -> None:
        failures, logged = 0, ""
        while not self._closing.is_set():
            try:
                self._write()
                failures, logged = 0, ""
                if not self._wake.wait(CHECK_INTERVAL_S):
                    self._check_key()
                self._wake.clear()
            except GrampusError as error:
                if isinstance(error, SessionUnknown):
                    self._close_session()
                elif not (is_outage(error) or isinstance(error, WrongHistory)):
                    if str(error) != logged:
                        log.error("%s cannot register as %s: %s", self.address, self.name, error)
                    logged = str(error)
                failures += 1
                self._closing.wait(pause_after(failures))
        self._close_session()  # `close` may have come while a new one was being opened.

    def _write(self) -> None:
        """Writes the newest value, in a new session if the last one is over."""
        if self._session is None or not self._session.lives:
            self._close_session()
            self._open_session()
        with self._guard:
            write = self._wanted.next_write()
        if write is not None and not self._closing.is_set():
            key, value = write
            self._keys.put(self.key, value or b"", session=self._session)
            self._listed_in = self._session
            with self._guard:
                self._wanted.on_written(key, value)

    def _open_session(self) -> None:
        """Writes the key in the same commit."""
        with self._guard:
            self._wanted.write_all_again()
            key, value = self._wanted.next_write() or (b"", b"")
        first = FirstKey(self.key, value or b"")
        self._session = Session(self._keys._transport, process_name(), self._ttl, first)
        self._listed_in = self._session
        with self._guard:
            self._wanted.on_written(key, value)
        self._session.on_lost(self._report_loss)

    def _check_key(self) -> None:
        try:
            self._keys.get(self.key)
        except NotFound:
            self._listed_in = None
            with self._guard:
                self._wanted.write_all_again()

    def _report_loss(self) -> None:
        self._wake.set()
        if self._on_lost is None:
            log.warning("%s has lost its entry in %s; registering again", self.address, self.name)
        call_back(self._on_lost)


def _is_any_host(address: str) -> bool:
    is_path = address.startswith("/") or ":///" in address
    return not is_path and _ANY_HOST.fullmatch(address) is not None


def _value(address: str, data: Mapping[str, Any] | None) -> bytes:
    if not data:
        return address.encode()
    if "address" in data:
        raise UsageError("`data` cannot have a field `address`: give that field another name")
    return encode_json({"address": address, **data})
