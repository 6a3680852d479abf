"""What each apply version has changed. Code compares the version of a ledger with these names."""

TRIAL_VERSION = 2  # Runs of definitions that are not published.

SERVICE_VERSION = 3  # Services and endpoints.
NOTE_VERSION = 3  # Notes.

MODEL_VERSION = 4  # Models, and updates of services in steps.
VAULT_VERSION = 4  # Secrets and connections.
SECRET_VERSION = 4  # A result that contains a secret is never retried.
TOPIC_VERSION = 4  # Topics and webhooks.
DEADLINE_VERSION = 4  # Deadlines.
ALERT_VERSION = 4  # Alerts.
HEARTBEAT_VERSION = 4  # Heartbeats.
NOTEBOOK_NEEDS_VERSION = 4  # `TaskReady` contains the needs of notebooks.

FLOW_VERSION = 5  # Rules for tasks, and the origins of runs.
WORK_VERSION = 5  # Decisions of the leader about tasks.
MAP_VERSION = 5  # Tasks with `map`.
WAIT_VERSION = 5  # Tasks that wait for a time or for another workflow.
LOOK_VERSION = 5  # Tasks that check repeatedly whether something is ready.
SUB_RUN_VERSION = 5  # Tasks that start runs.
BACKFILL_VERSION = 5  # Backfills.
FOLLOWING_VERSION = 5  # Schedules after other workflows. Runs of events keep notes and models.
SUCCEEDED_TICKS_VERSION = 5  # Records of the ticks that have succeeded.
LOG_VERSION = 5  # The newest events of topics are stored for listeners.
POOL_VERSION = 5  # Pools.

SUBJECT_VERSION = 6  # Alerts have subjects.
RETRY_NOW_VERSION = 6  # Messages are sent immediately when their channel may work again.
KEY_AGE_VERSION = 6  # The key of an event expires by age, not only when newer ones follow.
CLEAR_REASON_VERSION = 6  # A reason separates the error from why no other attempt follows.

PLACE_VERSION = 7  # A run takes the place of a run that it cancels, instead of staying QUEUED.

ACCESS_VERSION = 8  # Users, tokens and the audit log.
SYNC_VERSION = 8  # Working copies, large notes and the limit for all notes.
REVERSE_VERSION = 8  # Backfills from the newest tick to the oldest.
DELIVERY_VERSION = 8  # Events have their requests, and webhooks record refusals.
DELETION_VERSION = 8  # The deletion of a workflow is recorded.
PUBLISHING_VERSION = 8  # One command publishes several definitions.
ROLLBACK_VERSION = 8  # Rollbacks that hold.
PARTS_VERSION = 8  # A message can arrive in part.
CHAIN_VERSION = 8  # Alerts know what has led to them.
LEASE_VERSION = 8  # Leases grow, late successes count, and outages are not charged.
PARTIAL_VERSION = 8  # Partial outputs.
OUTLINE_VERSION = 8  # All servers can read lists of pickled elements.
LENDING_VERSION = 8  # A run that waits for an earlier tick lends its place.
WINDOW_VERSION = 8  # Runs store the windows that they get from other runs.
MISSING_POOLS_VERSION = 8  # A refusal names all pools that are missing.
FREE_ID_VERSION = 8  # A tick or an event gets another run id if a client has taken its own.
APPROVAL_VERSION = 8  # Tasks that wait for a person's answer.
RESERVATION_VERSION = 8  # Reserved groups of workers, and join tokens that name a group.
LABEL_VERSION = 8  # Tags and owners of workflows, and alert rules for them.
DEPLOYMENT_VERSION = 8  # Sources, pruning, origins of versions, and rollbacks of workflows.
REPAIRED_TICK_VERSION = 8  # The retry of a backfill skips ticks that other runs have repaired.
KEPT_PAUSE_VERSION = 8  # A schedule that replaces a paused one is paused.
GPU_ALERT_VERSION = 8  # Alerts about broken GPUs.

WARNING_VERSION = 9  # Runs have warnings.
KEPT_OUTPUT_VERSION = 9  # An output that can't be kept is not retried. Reused maps keep files.
ANCESTRY_VERSION = (
    9  # Deployments are ordered by the ancestry of their commits, before their times.
)
OWNER_VERSION = 9  # Jobs and invitations end with their owner. The first user turns on `hide_data`.
TIMED_OUT_NOTEBOOK_VERSION = 9  # A notebook that times out is kept as far as it ran.
SITE_VERSION = 9  # Equal IDs of machines and folders don't prove that a worker is gone.
LARGE_VALUE_VERSION = 9  # `blob_ref`, results of up to 64 GiB, lists of references, and `keep`.
EDIT_LOOP_VERSION = 9  # Trials that begin in the middle, and retries of single elements.
DYNAMIC_VERSION = 9  # Dynamic workflows.
EXPERIMENT_VERSION = 9  # The MLflow address, and curves that outlive their runs.
VISIT_VERSION = 9  # Every server passes on the requests of `run exec` and `run open`.
QUOTA_VERSION = 9  # Limits on the slots, GPUs and priority of a team.
SCALING_VERSION = 9  # Services follow their load.
BUCKET_VERSION = 9  # Large blobs can be kept in a bucket.
ELASTIC_VERSION = 9  # Reusable join tokens, ephemeral workers, and workers that drain themselves.
AIRFLOW_VERSION = 9  # Airflow DAGs, with their variables and connections.

DIRECT_VERSION = 10  # Workers use the bucket directly, so objects can be unverified.
PACKAGE_VERSION = 10  # The first resolution of `requires` is recorded, and later workers follow it.
SAMPLES_VERSION = 10  # The cache keeps no result of equal calls that returned different ones.
BOUND_CALL_VERSION = 10  # A called workflow runs in the version that came with its caller.
LATER_USES_VERSION = 10  # A dynamic call says which of its arguments are used afterward.
RETIRING_VERSION = 10  # Replicas finish their requests. A change of their range restarts none.
PROBATION_VERSION = 10  # A version that passed its steps on too few requests can be rolled back.
TROUBLE_ALERT_VERSION = 10  # Alerts about workers that can't run tasks.
WARDEN_VERSION = 10  # The first losses of a task to a dead warden don't count toward `max_lost`.
ERRORS_VERSION = 10  # A service whose callers get errors has failed.
PARKING_VERSION = 10  # Waiting drivers give up their places, and cleanup gets its full time.
SPLIT_VERSION = 10  # The large files of a job or a task with `mlflow` are blobs of their own.
ELEMENT_PARAMS_VERSION = 10  # The experiment run of an element has its fields as params.
LINEAGE_VERSION = 10  # The runs, promotions and services of each version of a model.
RERUN_VERSION = 10  # Reruns match calls by function and arguments, in every kind of workflow.
DAG_RULES_VERSION = 10  # DAGs catch up after a pause, and their run ids and dates are unique.
RESTORE_VERSION = 10  # A restore warns about the work that may run twice, and can hold it.
EXPIRY_VERSION = 10  # Alerts about expiry and old snapshots, and renewals of the authority.
TEMPLATE_WARNING_VERSION = 11  # Runs get the warnings of the templates that the leader renders.
SWEEP_PARAMS_VERSION = 11  # Every kind of trial passes its values on to its experiment.
CATCH_UP_VERSION = 11  # `overlap` drops none of the ticks that `missed` asks for.
INTERPRETER_VERSION = 11  # Interpreters go by load, and have no key while their worker is silent.
HOLDER_VERSION = 11  # Changing a lock's key revokes its holder. Sessions record their user.
DISCOVERY_VERSION = 11  # The keys of services have an address, and servers tell who is listening.
PREFLIGHT_VERSION = 11  # A new version of a model service is tried before it gets requests.
HEALTH_VERSION = 11  # Health conditions are recorded, and raise the alerts about the cluster.
GROUP_PINS_VERSION = 11  # Each worker group has its own pins of packages.
SOURCE_HISTORY_VERSION = 11  # A whole deployment can be rolled back.
HOME_VERSION = 11  # Airflow projects have a lasting home.
DATASET_VERSION = 11  # Datasets.
LINK_VERSION = 11  # Ticks record what they have used, and can be outdated.
READMISSION_VERSION = 11  # Endpoints don't keep a silent worker's name from a new folder.
ASSET_VERSION = 11  # The events of Airflow's assets start DAGs.
DEFERRAL_VERSION = 11  # A try of an Airflow task can go on in another attempt.
UNSERVABLE_VERSION = 11  # A new model that can't be loaded fails its service at the first start.
SAME_BYTES_VERSION = 12  # A deployment compares two versions by their bytes, where it can.
COMPRESSION_VERSION = 12  # Datasets can be stored in format 2, which earlier workers can't read.
ISOLATION_VERSION = 12  # Workers can isolate teams.
MOVED_CALL_VERSION = 12  # In a rerun, identical calls keep their order when another one moves.
DATASET_FLOW_VERSION = 12  # A task gets the version that the writers before it have left.
DATE_VERSION = 12  # Periods, accepted dates, renames and prunes. Workflows fail by date.
FINDINGS_VERSION = 12  # A preflight's findings and holdout scores are recorded.

RELOAD_VERSION = 13  # A reader gets the reloads of its date, and its run has one snapshot.
REPLACED_DRAFT_VERSION = 13  # Drafts that a rerun replaces stay until they expire.
UNDO_VERSION = 13  # One command takes back all datasets of a run.
FILE_DATE_VERSION = 13  # A deployed file is dated by the deployment that last changed it.
COVERAGE_VERSION = 13  # Windows meet across a change of schedule, and runs know their coverage.
REPEATED_STEPS_VERSION = 13  # A model that refuses requests on probation repeats its steps.
FAILED_ELEMENT_VERSION = 13  # A map that tolerates failed elements warns.
LIVE_WARNING_VERSION = 13  # A model that goes live with a warning raises an alert.
PROCESS_VERSION = 13  # Attempts record which steps came before them in their process.
BATCH_VERSION = 13  # One attempt can run several elements of a map.
COLUMN_VERSION = 13  # The large buffers of a result are blobs of their own.
PARTITION_VERSION = 13  # Datasets can have partitions.
RATE_VERSION = 13  # A pool can have a rate, and an attempt can ask for a delay before the next.
KEPT_EVENT_VERSION = 13  # Events without a run stay for a replay, and can have groups.

DATA_RULES_VERSION = 14  # Workflows can follow the data rules of `format: 3`.
LATER_RUN_VERSION = 14  # A retry warns if its date or group has succeeded since.
UNUSED_VERSION = 14  # A single notebook server sleeps while nobody uses it.
EXPORT_VERSION = 14  # A run can convert a result to a table file.
LOOK_AHEAD_VERSION = 14  # A repair can list dates that it may outdate through partitions.
PAUSE_END_VERSION = 14  # A pause can end by itself, and cover all schedules of a project.
HELD_USER_VERSION = 15  # A restore holds users too.
EXPOSURE_VERSION = 15  # A revision is rejected if the network can reach its port.
PRIVATE_RUN_VERSION = 15  # The metrics of a private run don't become a row of an experiment.
CHOICE_VERSION = 15  # With users, a secret that nobody chose names for reaches only earlier ones.
SHARE_VERSION = 15  # Keys belong to teams, and each user has a share of the keys and sessions.
PRIVATE_LINEAGE_VERSION = 15  # Lineage remembers that a run was private.
