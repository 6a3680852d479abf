"""Answers requests with MLflow's own handlers and SQL stores."""

from __future__ import annotations

import sqlite3
from typing import Any

import flask
import sqlalchemy
from mlflow.exceptions import MlflowException
from mlflow.protos.databricks_pb2 import NOT_IMPLEMENTED
from mlflow.server import handlers
from mlflow.store.model_registry.sqlalchemy_store import SqlAlchemyStore as RegistryStore
from mlflow.store.tracking.dbmodels.models import SqlExperiment
from mlflow.store.tracking.sqlalchemy_store import SqlAlchemyStore as TrackingStore

from grampus.domain.access.caller import node_caller
from grampus.domain.access.roles import Role
from grampus.domain.tracking.mlflow_address import REPLACES_FIELD, VIEW_ROUTE
from grampus.experiments import access, registry, resumed_runs, sweep_params
from grampus.experiments.checksums import is_damage
from grampus.experiments.database import Database
from grampus.experiments.messages import ARTIFACTS, Call, Reply
from grampus.experiments.views.answer import answer_view


class Answers:
    """There can be only one in a process, because MLflow's handlers use global stores."""

    def __init__(self, db: Database) -> None:
        self._db, self._caller = db, node_caller()
        uri = "sqlite://"
        engine = sqlalchemy.create_engine(
            uri, creator=lambda: db.sql, poolclass=sqlalchemy.StaticPool
        )
        sqlalchemy.event.listen(engine, "handle_error", self._note_damage)
        TrackingStore._engine_map[uri] = RegistryStore._engine_map[uri] = engine
        self.store = handlers._get_tracking_store(uri, ARTIFACTS)
        handlers._get_model_registry_store(uri)
        db.sql.create_function("is_visible", 1, lambda name: self._caller.may(Role.VIEWER, name))
        # Reading the hook first fails the start if a later MLflow no longer has it.
        clauses = self.store._experiment_where_clauses()
        clauses.append(sqlalchemy.func.is_visible(SqlExperiment.name))
        self.store._experiment_where_clauses = lambda: clauses
        self._app = flask.Flask(__name__, static_folder=None)
        #: The classes of the supported requests, by name.
        self._requests: dict[str, Any] = {}
        for path, kind, methods in handlers.get_endpoints(lambda kind: kind):
            if path.startswith("/api/") and kind.__name__ in access.READS | access.WRITES:
                self._requests[kind.__name__] = kind
                self._app.add_url_rule(path, kind.__name__, methods=methods)

    def _note_damage(self, context: sqlalchemy.engine.ExceptionContext) -> None:
        if is_damage(context.original_exception):
            self._db.damage = context.original_exception
            raise sqlite3.DatabaseError("the copy is damaged")  # MLflow logs no traceback for it.

    def answer(self, call: Call) -> Reply:
        """Call it in a trial."""
        for body in self._db.column("SELECT body FROM grampus_answer WHERE key = ?", call.key):
            return Reply(body=body)
        self._caller = call.caller
        try:
            if call.path.startswith(VIEW_ROUTE):
                return answer_view(self._db, self.store, call)
            with self._app.test_request_context(
                call.path, method=call.method, query_string=call.query, data=call.body,
                content_type="application/json",
            ):  # fmt: skip
                return self._handle(call)
        except MlflowException as error:
            return _refusal(error)
        except sqlite3.DatabaseError:
            raise
        except Exception as error:  # MLflow's handlers raise all kinds for malformed input.
            return _refusal(MlflowException.invalid_parameter_value(f"bad request: {error!r}"))
        finally:
            self._caller = node_caller()

    def _handle(self, call: Call) -> Reply:
        db, request, in_path = self._db, flask.request.endpoint, flask.request.view_args or {}
        if request is None:
            what = "tracing" if "trace" in call.path else "request"
            text = f"Grampus doesn't support MLflow's {what} ({call.method} {call.path[:100]})"
            raise MlflowException(text, NOT_IMPLEMENTED)
        kind = self._requests[request]
        message = handlers._get_request_message(kind())
        names = access.check(db, call.caller, message, in_path)
        if call.registry is not None:
            registry.prepare(db, call.registry, call.caller, message)
            db.sql.commit()
        if request in ("LogParam", "LogBatch"):
            sweep_params.give_way(db, message)
        if request == "LogBatch" and REPLACES_FIELD.encode() in call.body:
            resumed_runs.make_room(db, message.run_id, flask.request.get_json())
        response = handlers.get_handler(kind)(**in_path)
        reply = Reply(response.status_code, response.get_data(), target=", ".join(names))
        if request in access.WRITES:
            if reply.status == 200 and call.registry and request in access.REGISTRY_WRITES:
                reply.registry = registry.consequence(db, call.registry, message)
            if reply.status == 200 and request == "UpdateRun":
                reply.measured = registry.late_metrics(db, call.caller, message)
            if reply.status == 200 and (reply.registry or db.has_changed()):
                db.sql.execute("INSERT INTO grampus_answer VALUES (?, ?)", (call.key, reply.body))
            reply.change = db.change()
        return reply


def _refusal(error: MlflowException) -> Reply:
    return Reply(error.get_http_status_code(), error.serialize_as_json().encode())
