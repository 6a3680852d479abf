"""What the newest apply version changes. While a cluster can still be at the one before it, code
compares the version of its ledger with these names."""

#: The version of the previous release. Only `migrations/` knows the ones before it.
OLDEST_APPLIED = 15

CONVERTED_VERSION = 16  # Stored definitions have no marks of their age, and some are held.
READ_PARAMS_VERSION = 16  # A rerun knows which tasks have read `context().params`.
REFUSED_EVENTS_VERSION = 16  # A full backlog of kept events refuses senders, and drops nothing.
AFTER_ALERT_VERSION = 16  # A task whose run an alert has started can send any command.
RELEASING_VERSION = 16  # Whatever is deleted lists its blobs as released.
ONCE_VERSION = 16  # A client's write is applied at most once, and not after its deadline.
UNSTARTED_RUNS_VERSION = 16  # A workflow's pause also holds runs that haven't started a task.
PRODUCTION_VERSION = 16  # Neither a started file nor a project's namesake replaces production.

#: The apply version that brings a command, by its tag.
NEW_COMMANDS: dict[str, int] = {
    "apply-to-start": 16,
    "pause-unstarted": 16,
}
#: The apply version that brings a field of an older command, by the command's tag and the field's
#: name. An entry stays after its release, because it decides how the command is encoded.
NEW_FIELDS: dict[str, dict[str, int]] = {
    "annotate-attempt": {"read_params": READ_PARAMS_VERSION},
    "deploy": {"needs": 16},
    "publish-all": {"needs": 16},
    "submit-trial-group": {"needs": 16},
}
