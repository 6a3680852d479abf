"""An imitation of the parts of pyspark and grpc that kernels use, with a server in memory.

`tests/acceptance/engines/test_spark_kernels.py` checks the same behaviour with real Spark.
"""

import uuid
from types import SimpleNamespace


class Message(SimpleNamespace):
    """A protobuf message."""

    def __init__(self, kind="", **fields):
        super().__init__(DESCRIPTOR=SimpleNamespace(name=kind), **fields)

    def HasField(self, name):
        return name in vars(self)

    def ListFields(self):
        return [
            (SimpleNamespace(name=name, message_type=getattr(value, "DESCRIPTOR", None)), value)
            for name, value in vars(self).items()
        ]


class RpcError(Exception):
    def details(self):
        return self.args[0]

    def code(self):
        return SimpleNamespace(name=self.args[0])


class Server:
    def __init__(self):
        self.conf = {"spark.master": "local[1]", "fs.defaultFS": "file:///"}
        self.restart()

    def restart(self, errors=()):
        self.sessions, self.closed, self.queries, self.errors = {}, set(), [], list(errors)

    def Config(self, request, **options):
        if self.errors:
            raise RpcError(self.errors.pop())
        if request.session_id in self.closed:
            raise RpcError("SESSION_CLOSED")
        own = self.sessions.setdefault(request.session_id, uuid.uuid4().hex)
        return SimpleNamespace(server_side_session_id=own)


def modules(server):
    """Returns the entries for `sys.modules`."""

    class Client:
        is_closed = property(lambda self: self._closed)
        _stub, _user_id, thread_local = server, "", None
        _builder = SimpleNamespace(metadata=list, endpoint="localhost")
        _channel = SimpleNamespace(close=list)

        def __init__(self, remote, **options):
            self.remote, _, self._session_id = remote.partition(";session_id=")
            self._closed, self._progress_handlers = False, []

        def register_progress_handler(self, handler):
            self._progress_handlers.append(handler)

        def release_session(self):
            server.closed.add(self._session_id)

        def execute_command(self, command):
            request = Message(plan=Message(command=command))
            return list(self._execute_and_fetch_as_iterator(request))

        def _execute_and_fetch_as_iterator(self, request):
            assert request.session_id in server.sessions.keys() - server.closed
            query = request.plan.command.query
            server.queries.append(query)
            if query == "crash":
                server.restart()
            if query in ("crash", "typo"):
                raise RpcError("INTERNAL")
            if query.startswith("SELECT * FROM ") and not query.endswith(" db.t"):
                is_file_format = "geoparquet`" in query.lower()
                raise ValueError("PATH_NOT_FOUND" if is_file_format else "TABLE_OR_VIEW_NOT_FOUND")
            if query.startswith("DESCRIBE DATABASE ") and not query.endswith("`my_geoparquet`"):
                raise ValueError("SCHEMA_NOT_FOUND")
            if query == "SET fs.defaultFS":
                yield "", server.conf["fs.defaultFS"]
            for handler in self._progress_handlers if query == "slow" else ():
                stages = [SimpleNamespace(num_tasks=4, num_completed_tasks=1)]
                handler(stages=stages, inflight_tasks=1, done=False)
                handler(stages=stages, inflight_tasks=0, done=True)

    class SparkSession:
        class Builder:
            def __init__(self, map=()):
                self._options = dict(map)

            def getOrCreate(self):
                server.conf.update(self._options)
                return "Spark's own choice"

        _active_session = SimpleNamespace(session=None)
        _set_default_and_active_session = id
        conf = server.conf
        catalog = SimpleNamespace(currentCatalog=lambda: "spark_catalog")
        builder = Builder()
        builder.config = Builder

        def __init__(self, connection):
            self.client = Client(connection)

        @classmethod
        def getActiveSession(cls):
            return cls._active_session.session

        def sql(self, query):
            rows = self.client.execute_command(Message("SQL", query=query))
            return SimpleNamespace(collect=lambda: rows, columns=[])

        def stop(self):
            self.client.release_session()
            self.client._closed, self._active_session.session = True, None

    sql = SimpleNamespace(SparkSession=SparkSession, proto=SimpleNamespace(ConfigRequest=Message))
    names = ("pyspark.sql", "pyspark.sql.connect", "pyspark.sql.connect.session")
    return {"grpc": SimpleNamespace(RpcError=RpcError), **dict.fromkeys(names, sql)}
