"""Keeps one SparkSession working through `stop()` and crashes, and checks what it sends.

This is the only module that uses private parts of Spark's client. It wraps the methods through
which all requests pass, on that one object.
"""

from __future__ import annotations

import copy
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import grpc
from pyspark.sql.connect import proto
from pyspark.sql.connect.session import SparkSession

from grampus.errors import Refused
from grampus.tasks.notebook.spark.plans import Effects, examine
from grampus.tasks.notebook.spark.progress import StatusLine
from grampus.tasks.notebook.spark.servers import LocalServer, Server
from grampus.tasks.notebook.spark.storage import Storage

#: How long a cell waits for Spark, how long for one response, and between two tries, in seconds.
PATIENCE_S, _PROBE_S, _PAUSE_S = 300, 30, 0.5
#: A running request outlasts half a minute without a connection. Spark's default is ten minutes.
_RETRIES = {"max_retries": 15, "max_backoff": 2000}
_MAX_SETTINGS = 1000
_LOST = "Spark was started again, so temporary views and cached data are gone"


class KeptSession:
    def __init__(self, server: Server, folder: Path, interpreter: str) -> None:
        """`interpreter` is the ID of the interpreter, or "" in a task."""
        self._server, self._folder, self._is_interactive = server, folder, bool(interpreter)
        self._first_id = interpreter or str(uuid.uuid4())
        self._lock, self._is_own_work = threading.RLock(), False
        self._status = StatusLine()
        self._is_open = False
        #: The ID that the server has given the session. It changes when Spark restarts.
        self._instance = ""
        #: Functions that repeat the session's changes of settings, oldest first.
        self._settings: dict[str, Callable[[], object]] = {}
        # Nothing is sent to this address: the first request replaces it.
        self.session = SparkSession(connection="sc://localhost")
        client = self._client = self.session.client
        if self._is_interactive:
            client.register_progress_handler(self._status.on_progress)
        wrappers: dict[str, Callable[..., Any]] = {
            "_execute_and_fetch_as_iterator": self._execute,
            "_analyze": self._analyze,
            "config": self._config,
            "release_session": self._release,
            "_cleanup_ml_cache": self._if_alive,
            "add_artifacts": self._send,
            "copy_from_local_to_fs": self._send,
            "interrupt_all": self._send,
            "interrupt_tag": self._send,
        }
        for name, wrapper in wrappers.items():
            if hasattr(client, name):
                setattr(client, name, partial(wrapper, getattr(client, name)))
        self._keep_plans_visible(client)

    def _keep_plans_visible(self, client: Any) -> None:
        # The paths in a compressed plan couldn't be found.
        client._get_plan_compression_threshold_and_algorithm = lambda: (-1, "NONE")
        for name in ("newSession", "clone"):
            if hasattr(client, name):
                setattr(client, name, partial(self._derive, getattr(client, name)))

    def _derive(self, make: Any, *args: Any, **options: Any) -> Any:
        """Returns the client of a further session, whose paths and tables follow the same rules."""
        client = self._send(make, *args, **options)
        execute = client._execute_and_fetch_as_iterator
        client._execute_and_fetch_as_iterator = partial(self._execute_derived, execute)
        client._analyze = partial(self._analyze, client._analyze)
        self._keep_plans_visible(client)
        return client

    def _execute_derived(
        self, send: Any, request: Any, *args: Any, **options: Any
    ) -> Iterator[Any]:
        effects = self._prepare(request.plan)
        yield from send(request, *args, **options)
        self._save_tables(effects)

    def activate(self) -> Any:
        """Returns the session, and makes it the one that Spark's functions and `%%sql` use."""
        if self._client.is_closed:
            self._client._closed = self._is_open = False
        SparkSession._default_session = SparkSession._active_session.session = self.session
        return self.session

    def _execute(self, send: Any, request: Any, *args: Any, **options: Any) -> Iterator[Any]:
        effects = self._prepare(request.plan)
        request.session_id = self._client._session_id
        request.client_observed_server_side_session_id = self._client._server_session_id
        try:
            yield from send(request, *args, **options)
        except Exception:
            if self._is_alive():
                raise
            raise ConnectionError(
                "Spark stopped or became unreachable during this cell. Check whether the cell had"
                " an effect, and run it again. If Spark keeps crashing, give it more memory"
            ) from None
        if effects.changes_settings and request.plan.HasField("command"):
            self._remember(self._client.execute_command, request.plan.command)
        elif effects.changes_settings:
            self._remember(lambda plan: self._client.to_table(plan, {}), request.plan)
        self._save_tables(effects)

    def _save_tables(self, effects: Effects) -> None:
        if effects.changes_catalog and self._storage.tables is not None:
            with self._own_work():
                self._storage.tables.save()

    def _analyze(self, send: Any, method: str, **options: Any) -> Any:
        self._prepare(*(each for each in options.values() if hasattr(each, "ListFields")))
        return send(method, **options)

    def _config(self, send: Any, operation: Any) -> Any:
        result = self._send(send, operation)
        if operation.HasField("set") or operation.HasField("unset"):
            self._remember(send, operation)
        return result

    def _send(self, send: Any, *args: Any, **options: Any) -> Any:
        self._prepare()
        return send(*args, **options)

    def _if_alive(self, send: Any) -> None:
        if self._is_alive():
            send()

    def _release(self, send: Any) -> None:
        if isinstance(self._server, LocalServer):
            self._server.stop()
        else:
            self._if_alive(send)
        self._instance = ""
        self._settings.clear()

    def _remember(self, send: Callable[[Any], object], message: Any) -> None:
        self._settings.pop(str(message), None)
        self._settings[str(message)] = partial(send, copy.deepcopy(message))
        if len(self._settings) > _MAX_SETTINGS:
            del self._settings[next(iter(self._settings))]

    @contextmanager
    def _own_work(self) -> Iterator[bool]:
        """Lets the block's requests pass unchecked. Yields True inside another such block."""
        with self._lock:
            was, self._is_own_work = self._is_own_work, True
            try:
                yield was
            finally:
                self._is_own_work = was

    def _prepare(self, *plans: Any) -> Effects:
        """Makes sure that there is a session, and checks the plans. Raises Refused."""
        effects = Effects()
        with self._own_work() as is_nested:
            if is_nested:
                return effects
            if (instance := self._connect()) != self._instance:
                self._begin(instance)
            elif plans:
                self._load_tables()
            for plan in plans:
                effects = examine(plan, self._storage.resolve, self._storage)
                for kind, name in effects.creates:
                    self._storage.check_lasts(kind, name)
        return effects

    def _begin(self, instance: str) -> None:
        if self._instance and not self._is_interactive:
            self._instance = ""
            raise ConnectionError(f"{_LOST}. Set `retry` to run the task again")
        if self._instance:
            print(_LOST, flush=True)
        self._storage = Storage(self.session, self._server, self._folder)
        self._load_tables()
        self._instance = instance
        SparkSession._set_default_and_active_session(self.session)
        for repeat in list(self._settings.values()):
            repeat()

    def _load_tables(self) -> None:
        if isinstance(self._server, LocalServer) and self._storage.tables is not None:
            try:
                self._storage.tables.load()
            except BaseException:
                self._server.stop()  # A table may still point to an empty folder.
                raise

    def _connect(self) -> str:
        """Waits until the server has a session for this kernel, and returns its ID there."""
        deadline, id, has_waited = time.monotonic() + PATIENCE_S, self._first_id, False
        try:
            while True:
                try:
                    if not self._is_open or self._client.is_closed:
                        self._open(self._server.find(), id)
                    instance = self._client._server_session_id = self._probe()
                    return instance
                except OSError as error:
                    why = str(error) or "it doesn't respond"
                except grpc.RpcError as error:
                    why, self._is_open = str(error.details()), False
                    if "SESSION_CLOSED" in why and time.monotonic() < deadline:
                        # A restarted kernel follows the same chain of IDs, and finds its views.
                        id = str(uuid.uuid5(uuid.NAMESPACE_OID, self._client._session_id))
                        continue
                    if error.code().name not in ("UNAVAILABLE", "DEADLINE_EXCEEDED"):
                        raise Refused(f"Spark refused the connection: {why}") from None
                    why = f"no response from {self._client._builder.endpoint}"
                if time.monotonic() >= deadline:
                    raise ConnectionError(f"Spark isn't ready after {PATIENCE_S} s: {why}")
                has_waited = True
                self._status.show(f"Waiting for Spark: {why}")
                time.sleep(_PAUSE_S)
        finally:
            if has_waited:
                self._status.clear()

    def _open(self, remote: str, id: str) -> None:
        """Gives the client a new connection. DataFrames keep the object, and so stay usable."""
        client = self._client
        handlers, tags = client._progress_handlers, client.thread_local
        if ";session_id=" not in remote:
            base = remote.rstrip(";") if "/;" in remote else remote.rstrip("/") + "/"
            remote = f"{base};session_id={id}"
        client._channel.close()
        is_local = isinstance(self._server, LocalServer)
        client.__init__(remote, retry_policy={"max_retries": 2} if is_local else _RETRIES)
        client._progress_handlers, client.thread_local = handlers, tags
        self.session._session_id = client._session_id
        self._is_open = True

    def _probe(self) -> str:
        client = self._client
        request = proto.ConfigRequest(
            session_id=client._session_id,
            user_context={"user_id": client._user_id or ""},
            operation={"get_option": {"keys": ["spark.master"]}},
        )
        answer = client._stub.Config(request, metadata=client._builder.metadata(), timeout=_PROBE_S)
        return str(answer.server_side_session_id)

    def _is_alive(self) -> bool:
        if not self._is_open or self._client.is_closed:
            return False
        try:
            return bool(self._probe() == self._client._server_session_id)
        except grpc.RpcError:
            return False
