"""Where a server has its MLflow address, and the routes below it that Grampus answers itself."""

import json

MLFLOW_PATH = "/api/v1/mlflow"
#: Answers 200 if the server has MLflow, without starting it.
STATUS_ROUTE = "/health"
#: How the refusal of a server without a usable MLflow begins, in all releases.
NO_MLFLOW = "experiments need "
#: Its error code if the server should have one: MLflow is installed, or there are experiments.
BROKEN_MLFLOW = "INVALID_STATE"
ARTIFACT_ROUTE = "/api/2.0/mlflow-artifacts/artifacts"
#: Below this are the views that the console reads.
VIEW_ROUTE = "/console/"
#: A write that is repeated with the same value in this header happens only once.
KEY_HEADER = "Idempotency-Key"
#: The user name with which MLflow's client in a task logs in.
TASK_USER = "grampus"
#: The tag with the number of the attempt of its own task that has started or resumed a run last.
ATTEMPT_TAG = "grampus.attempt"
#: The attempt whose process has exited without ending the run: its number, or its whole name
#: if it has resumed the run.
LEFT_OPEN_TAG = "grampus.left_open"
#: The attempt that has resumed a run last, as `attempt_name` writes it.
RESUMED_TAG = "grampus.resumed_by"
#: The same for all runs that share their task, checkpoints, experiment, parent and given name.
RESUME_KEY_TAG = "grampus.resume_key"
#: Why the work of a run that the code has ended as FINISHED may be incomplete.
INTERRUPTED_TAG = "grampus.interrupted"
#: A point or a param with this field replaces what an earlier attempt has logged.
REPLACES_FIELD = "grampus_replaces"
#: In the stream of a task, this and the ID of another task's run name the prefix of its values.
JOINED_TAG = "grampus.joined/"
#: A JSON list of the params that a run has from its sweep, and not from its code.
SWEEP_TAG = "grampus.sweep_params"
#: The tracking URI that a worker offers an attempt. Its runner passes that on to MLflow's client,
#: because only variables with this prefix can differ between the forks or attempts of a process.
OFFER_VARIABLE = "GRAMPUS_MLFLOW"
URI_VARIABLE = "MLFLOW_TRACKING_URI"


def client_variables(uri: str) -> dict[str, str]:
    # The client would print links to pages that this address doesn't have.
    return {URI_VARIABLE: uri, "MLFLOW_SUPPRESS_PRINTING_URL_TO_STDOUT": "true"}


def read_sweep_tag(text: str | None) -> set[str]:
    try:
        return set(map(str, json.loads(text or "[]")))
    except (ValueError, TypeError, RecursionError):  # Anybody who logs can set a tag.
        return set()


def attempt_name(run: str, task: str, attempt: int) -> str:
    return f"{run}/{task}/{attempt}"
