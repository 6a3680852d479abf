"""Where a server has its MLflow address, and the routes below it that Grampus answers itself."""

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
#: MLflow records this user for the runs of tasks.
TASK_USER = "grampus"
#: The tag with the number of the attempt that has started a run, or resumed it last.
ATTEMPT_TAG = "grampus.attempt"
#: The attempt whose process has exited without ending the run.
LEFT_OPEN_TAG = "grampus.left_open"
