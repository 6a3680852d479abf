"""Declares tasks without a Python function: `shell`, `http`, `sql`, `notebook`, `score`, `wait`,
`sleep`.

They are called inside a workflow function, and return a reference to the output of the task. Texts
are templates, as they are in YAML. In place of any value, the output of another task or a param of
the workflow may be given.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from grampus.domain.workflow import Http, Notebook, Score, Shell, Sleep, Sql, Wait
from grampus.errors import UsageError
from grampus.ids import is_name
from grampus.sdk.tracing import field_reader
from grampus.sdk.tracing.foreign_names import our_name
from grampus.sdk.tracing.refs import UNKNOWN, Computed, expression_of
from grampus.sdk.tracing.trace import Trace, current_trace

HTTP: dict[str, field_reader.Convert] = {
    "url": field_reader.text,
    "method": field_reader.upper,
    "headers": field_reader.texts,
    "body": field_reader.text,
    "json": field_reader.json_value,
    "expect": field_reader.integers,
    "connection": field_reader.text,
    "expect_body": field_reader.text,
    "reject_body": field_reader.text,
}
SQL: dict[str, field_reader.Convert] = {
    "url": field_reader.text,
    "connection": field_reader.text,
    "statement": field_reader.text,
    "file": field_reader.text,
    "params": field_reader.json_object,
    "max_rows": field_reader.integer,
    "transaction": field_reader.boolean,
    "out_params": field_reader.json_object,
}


def make_http(made: Mapping[str, Any]) -> Http:
    """Returns the action for the converted fields `made` of an HTTP task. A missing URL has already
    been reported as a problem, and gets a placeholder."""
    return Http(**{"url": "" if "connection" in made else "http://x", **made})


def make_sql(reader: field_reader.FieldReader, made: Mapping[str, Any], field: str) -> Sql:
    """Returns the action for the converted fields `made` of a SQL task. `connection` is short for
    the URL of that connection. A missing URL has already been reported as a problem, and gets a
    placeholder."""
    given = dict(made)
    name = given.pop("connection", None)
    if name is not None:
        if "url" in given:
            text = "a sql task has either `url` or `connection`"
            reader.add_problem(f"{field}.connection", text, "both")
        elif "://" in name:
            # The URL is not repeated, because it may contain a password.
            text = "is a URL: store it with `grampus connection put`, and name that"
            reader.add_problem(f"{field}.connection", text)
        elif not is_name(name):
            allowed = "letters, digits and _, such as warehouse"
            reader.add_problem(f"{field}.connection", "not the name of a connection", name, allowed)
        else:
            given["url"] = f"{{{{ connections.{name}.url }}}}"
    return Sql(**{"url": "x:", **given})


def note_version(value: Any) -> int | None:
    """Converts the version of a note; `latest` is None. Raises ValueError."""
    if value == "latest":
        return None
    try:
        return field_reader.integer(value)
    except ValueError:
        raise ValueError("a number of a version, or latest") from None


NOTEBOOK: dict[str, field_reader.Convert] = {
    "path": field_reader.text,
    "file": field_reader.text,
    "version": note_version,
    "params": field_reader.json_object,
    "kernel": field_reader.text,
    "folder": field_reader.text,
    "report": field_reader.boolean,
}

WAIT: dict[str, field_reader.Convert] = {
    "file": field_reader.text,
    "until": field_reader.text,
    "after": field_reader.text,
    "tick": field_reader.text,
    "period": field_reader.text,
    "allow_missing": field_reader.boolean,
    "order_only": field_reader.boolean,
    "newest": field_reader.boolean,
}

#: Fields of a `score` task in YAML. `make_score` converts their names to those of the struct.
SCORE: dict[str, field_reader.Convert] = {
    "model": field_reader.text,
    "in": field_reader.names,
    "out": field_reader.text,
    "columns": field_reader.names,
    "keep": field_reader.names,
    "batch": field_reader.integer,
    "part": field_reader.integer,
    "parts": field_reader.integer,
    "params": field_reader.json_object,
    "rename": field_reader.texts,
    "on_error": field_reader.one_of(("fail", "mark")),
    "version_column": field_reader.text,
}


def make_score(made: Mapping[str, Any]) -> Score:
    """Returns the action for the converted fields `made`, which are those of SCORE. Missing ones
    have already been reported as problems, and get placeholders."""
    others = {name: value for name, value in made.items() if name not in ("model", "in", "out")}
    return Score(made.get("model", "m"), made.get("in", ("/x",)), made.get("out", "/x"), **others)


def shell(command: str, *, name: str | None = None, **options: Any) -> Any:
    """Adds a task that runs a shell command with `/bin/sh -c`.

        found = shell('echo rows=42 >> "$GRAMPUS_OUTPUT"', name="extract", timeout="5m")
        shell("echo {{ tasks.extract.output.rows }} of {{ params.day }}")

    Template values are quoted for the shell. To use another program, start with a line such as
    `#!/bin/bash`. A nonzero exit code fails the task.

    The output is whatever the command writes to the file `$GRAMPUS_OUTPUT`: `key=value` lines or
    one JSON object, up to 1 MiB.

    `name`: defaults to "shell", then "shell_2", and so on.
    `options`: the options of `TaskFunction.options` except `python`, plus `map`: a list to run the
        task over. Templates see the current element as `{{ item }}`.
    """
    trace = active_trace("shell")
    node = trace.claim_name(name or "shell", explicit=name is not None)
    given: object = command
    if isinstance(given, Computed):
        trace.on_misuse(
            "a value of the run can't be formatted into a shell command, because it could inject"
            f" code. Write {{{{ {expression_of(given)} }}}} in a plain string, which quotes it, or"
            """ pass it as a variable: shell('load "$FILE"', env={"FILE": f"..."})"""
        )
        command = UNKNOWN
    made = trace.reader.read_fields(
        {"shell": command}, f"tasks.{node}", {"shell": field_reader.text}
    )
    return trace.add_task(
        node, Shell(made.get("shell", "")), known_options(trace, node, options, shell)
    )


def http(
    url: Any = None,
    *,
    connection: str | None = None,
    method: str | None = None,
    headers: Mapping[str, Any] | None = None,
    body: Any = None,
    json: Any = None,
    expect: int | Sequence[int] | None = None,
    expect_body: Any = None,
    reject_body: Any = None,
    name: str | None = None,
    **options: Any,
) -> Any:
    """Adds a task that sends one HTTP request.

        answer = http("https://example.org/orders", method="POST", json={"day": day})
        sql(url, "INSERT INTO done VALUES (:status)", params={"status": answer.status})

    The output is `{"status": ..., "headers": ..., "body": ...}`, with lowercase header names. The
    body is parsed if it is JSON, a string if its content type is text, and bytes otherwise.

    `connection`: a connection that holds the base URL and a header such as `Authorization`. `url`
        is then a path under it: `http("/orders", connection="crm")`.
    `method`: defaults to "GET".
    `headers`: a dict of request headers.
    `body`: text to send, or bytes that another task returned.
    `json`: a value to send as JSON, instead of `body`.
    `expect`: the status codes that count as success. Default: 200 to 299.
    `expect_body`, `reject_body`: a string that the response must contain, and one that it must not.
    `name`: defaults to "http", then "http_2", and so on.
    `options`: the options of `TaskFunction.options` except `python`, plus `map`: a list to run the
        task over. Templates see the current element as `{{ item }}`.
    """
    given = locals()
    trace = active_trace("http")
    node = trace.claim_name(name or "http", explicit=name is not None)
    made = _fields(trace, node, "http", {key: given[key] for key in HTTP}, HTTP)
    if url is None and connection is None:
        trace.add_problem(f"tasks.{node}.http", "`url` is missing")
    return trace.add_task(node, make_http(made), known_options(trace, node, options, http))


def sql(
    url: Any = None,
    statement: Any = None,
    *,
    connection: str | None = None,
    file: str | None = None,
    params: Mapping[str, Any] | None = None,
    max_rows: int | None = None,
    transaction: bool | None = None,
    name: str | None = None,
    **options: Any,
) -> Any:
    """Adds a task that runs SQL statements through SQLAlchemy, in one transaction.

        sql("sqlite:////data/orders.db", "SELECT id FROM orders WHERE day = :d", params={"d": day})
        sql("SELECT id FROM orders", connection="warehouse")

    The output is the rows of the last statement, as objects.

    `url`: `dialect://user:password@host/database`. The worker needs the database's driver.
    `connection`: a connection to use instead of `url`, which keeps the password out of the
        workflow. See `grampus connection put`.
    `statement`: one or more statements, separated by `;`.
    `file`: a SQL file to run instead of `statement`, relative to the workflow file.
    `params`: values for `:name` placeholders. They are bound, never pasted into the SQL.
    `max_rows`: returns only this many rows. Default: all rows, and more than 100,000 is an error.
    `transaction`: with False, each statement commits on its own.
    `name`: defaults to "sql", then "sql_2", and so on.
    `options`: the options of `TaskFunction.options` except `python`, plus `map`: a list to run the
        task over. Templates see the current element as `{{ item }}`.
    """
    given = locals()
    if connection is not None and url is not None and statement is None and file is None:
        given["url"], given["statement"] = None, url  # The statement is the only argument.
    trace = active_trace("sql")
    node = trace.claim_name(name or "sql", explicit=name is not None)
    made = _fields(trace, node, "sql", {key: given.get(key) for key in SQL}, SQL)
    if url is None and connection is None:
        trace.add_problem(f"tasks.{node}.sql", "`url` or `connection` is missing")
    action = make_sql(trace.reader, made, f"tasks.{node}.sql")
    return trace.add_task(node, action, known_options(trace, node, options, sql))


def notebook(
    path: str | None = None,
    *,
    file: str | None = None,
    version: int | str | None = None,
    params: Mapping[str, Any] | None = None,
    kernel: str | None = None,
    folder: str | None = None,
    report: bool | None = None,
    name: str | None = None,
    **options: Any,
) -> Any:
    """Adds a task that runs a notebook.

        rows = notebook("reports/sales.ipynb", params={"day": day})

    The output is the value of the last cell, or its text if the value isn't valid JSON. The run
    keeps the executed notebook, even if a cell fails.

    `path`: a notebook stored in the cluster. A run sticks to the version that it started with, even
        if you retry it.
    `file`: a notebook next to the workflow file, instead of `path`.
    `version`: the version of the stored notebook. Default: "latest".
    `params`: values for the variables in the cell tagged `parameters`.
    `kernel`: the name of the Jupyter kernel. Default: the notebook's kernel.
    `folder`: with "read" (default), cells run in the notebook's folder, and the files they write
        are discarded. With "write", those files are saved. With "none", cells run where other tasks
        do.
    `report`: saves the outputs as `report.html`, a page without code. Default: False.
    `name`: defaults to "notebook", then "notebook_2", and so on.
    `options`: the options of `TaskFunction.options` except `python`, plus `map`: a list to run the
        task over. Templates see the current element as `{{ item }}`. `secrets` and `connections`
        list what the cells can use in `grampus.context()` and `%%sql --on NAME`.
    """
    given = locals()
    trace = active_trace("notebook")
    node = trace.claim_name(name or "notebook", explicit=name is not None)
    made = _fields(trace, node, "notebook", {key: given[key] for key in NOTEBOOK}, NOTEBOOK)
    return trace.add_task(node, Notebook(**made), known_options(trace, node, options, notebook))


def score(
    model: str,
    source: str | Sequence[str],
    target: str,
    *,
    columns: Sequence[str] | None = None,
    keep: Sequence[str] | None = None,
    batch: int | None = None,
    part: int | None = None,
    parts: int | None = None,
    params: Mapping[str, Any] | None = None,
    rename: Mapping[str, str] | None = None,
    on_error: str | None = None,
    version_column: str | None = None,
    name: str | None = None,
    **options: Any,
) -> Any:
    """Adds a task that runs batch inference over Parquet and CSV files, or files such as photos.

        score("delay@prod", "parts/*.parquet", "scored/")

    The results contain the input columns plus the predictions. A file is scored again only if it or
    the model has changed. The output is the number of rows and files scored.

    `model`: for example "delay@prod". A run sticks to the version that it started with.
    `source`: one or more paths or patterns, on a disk that the workers share. Relative paths start
        from the workflow file's folder.
    `target`: the folder for the results.
    `columns`: the model's input columns, in training order. Default: from its signature.
    `keep`: the columns to copy into the results. Default: all.
    `batch`: how many rows the model gets at once. Default: 8192, or 32 for Hugging Face models
        and files.
    `part`, `parts`: splits the work among `parts` tasks, of which this is number `part`, from 0.
    `params`: values for the params in an MLflow model's signature.
    `rename`: new names for the model's outputs, such as `{"label": "predicted_label"}`.
    `on_error`: with "mark", a row that can't be scored gets its reason in an `error` column instead
        of failing its file.
    `version_column`: the name of an extra column with the model's version, such as "delay@3".
    `name`: defaults to "score", then "score_2", and so on.
    `options`: the options of `TaskFunction.options` except `python`, plus `map`: a list to run the
        task over. Templates see the current element as `{{ item }}`.
    """
    given = {
        "model": model, "in": source, "out": target, "columns": columns, "keep": keep,
        "batch": batch, "part": part, "parts": parts, "params": params, "rename": rename,
        "on_error": on_error, "version_column": version_column,
    }  # fmt: skip
    trace = active_trace("score")
    node = trace.claim_name(name or "score", explicit=name is not None)
    made = _fields(trace, node, "score", given, SCORE)
    return trace.add_task(node, make_score(made), known_options(trace, node, options, score))


def sleep(duration: str | int | float, *, name: str | None = None, **options: Any) -> Any:
    """Adds a task that sleeps, holding a worker slot while it does.

        sleep("5m", after=[started])

    In a dynamic workflow, it pauses the function without a slot, and a replay doesn't wait again.

    `duration`: seconds, or a string such as "90s" or "1h30m".
    `name`: defaults to "sleep", then "sleep_2", and so on.
    `options`: the options of `TaskFunction.options` except `python`, plus `map`: a list to run the
        task over. Templates see the current element as `{{ item }}`.
    """
    from grampus.sdk.dynamic.current import current_caller

    if current_trace() is None and (caller := current_caller()) is not None:
        if options:
            caller.refuse("in a dynamic workflow, sleep() takes no options")
        return caller.sleep(field_reader.duration(duration))
    trace = active_trace("sleep")
    node = trace.claim_name(name or "sleep", explicit=name is not None)
    made = trace.reader.read_fields(
        {"sleep": duration}, f"tasks.{node}", {"sleep": field_reader.duration}
    )
    return trace.add_task(
        node, Sleep(made.get("sleep", 0)), known_options(trace, node, options, sleep)
    )


def wait(
    *,
    file: Any = None,
    until: Any = None,
    after: Any = None,
    tick: str | None = None,
    period: str | None = None,
    allow_missing: bool = False,
    order_only: bool = False,
    newest: bool = False,
    name: str | None = None,
    **options: Any,
) -> Any:
    """Adds a task that waits for a file, a time or another workflow, without using a slot.

        orders = wait(file="/in/{{ tick.date }}.csv", timeout="6h")
        shell("load {{ tasks.wait.output }}")
        wait(until="06:00")
        wait(after="copy_tables/orders", tick="-4h")

    `file`: an absolute path that all workers in the group can see. The wait ends once nothing has
        been written to the file for 10 seconds. The output is the path, or a list of the matching
        paths if `file` is a pattern. To start a run for each new file, use `on_event` instead.
    `until`: a date and time, or a time of day, meaning its first occurrence at or after the run's
        tick.
    `after`: another workflow, or one of its tasks, as in "load/orders". Waits until its latest
        scheduled tick at or before this run's tick has succeeded. If you also pass `file` or
        `until`, or pass a task's output or a list, this is the ordinary `after` option instead.
    `tick`: shifts the tick that `after` waits for, for example "-4h" or "previous". With "all",
        it waits for every tick in this run's window, such as the 24 hours of a day. That is the
        default if the other workflow runs more often, and then "0h" waits only for the latest.
    `period`: waits for the runs in a period instead, however they were started: "today",
        "last_week", "last_3_hours" or a date. All its ticks have to succeed.
    `newest`: only the newest run of each day or hour of the `period` has to succeed.
    `allow_missing`: continues if that tick has no run and will never get one, for example because
        it was skipped or predates the other workflow.
    `order_only`: this run uses none of that data, so a repair there never makes it outdated.
    `name`: defaults to "wait", then "wait_2", and so on.
    `options`: the options of `TaskFunction.options` except `python`. `timeout` limits the wait, and
        defaults to "1d" for a file or a workflow. `poll` is the interval between checks for the
        file, "30s" by default. With `optional=True`, a wait that gives up skips the tasks after it,
        and doesn't fail the run. `map` waits once for each element of a list, which `file` and
        `until` see as `{{ item }}`.
    """
    if after is not None and not (isinstance(after, str) and file is None and until is None):
        options["after"], after = after, None
    given = {"file": file, "until": until, "after": after, "tick": tick, "period": period}
    given |= {"allow_missing": allow_missing, "order_only": order_only, "newest": newest}
    trace = active_trace("wait")
    node = trace.claim_name(name or "wait", explicit=name is not None)
    made = _fields(trace, node, "wait", given, WAIT)
    return trace.add_task(node, Wait(**made), known_options(trace, node, options, wait))


def active_trace(kind: str) -> Trace:
    """Returns the trace of the workflow function that runs. Raises UsageError without one."""
    trace = current_trace()
    if trace is None:
        from grampus.sdk.dynamic.current import refuse_graph_task  # YAML files don't need it.

        refuse_graph_task(kind)
        raise UsageError(f"{kind}() declares a task: call it inside a function with @workflow")
    return trace


def _fields(
    trace: Trace,
    node: str,
    kind: str,
    given: Mapping[str, Any],
    known: Mapping[str, Callable[[Any], Any]],
) -> dict[str, Any]:
    """Returns the fields of an action of this kind. `known` has all fields with their
    converters."""
    field = f"tasks.{node}.{kind}"
    raw = {
        key: trace.encode(value, f"{field}.{key}", templates=True)
        for key, value in given.items()
        if value is not None
    }
    return trace.reader.read_fields(raw, field, known)


def known_options(
    trace: Trace, node: str, options: Mapping[str, Any], function: Callable[..., Any]
) -> Mapping[str, Any]:
    """Returns the `**options` of a call of `function`. Each unknown one becomes a problem."""
    if "python" in options:
        trace.add_problem(f"tasks.{node}", "`python` is for tasks with a Python function only")
    given = {key: value for key, value in options.items() if key != "python" and value is not None}
    known = {*field_reader.OPTIONS, "after", "cleanup", "requires", "retry"} - {"python"}
    for name in [name for name in given if name not in known]:
        allowed = sorted(known.union(inspect.signature(function).parameters) - {"options"})
        text = f"unknown field `{name}`{our_name(name, allowed)}"
        trace.reader.add_problem(f"tasks.{node}.{name}", text, allowed=", ".join(allowed))
        del given[name]
    return given
