"""The apply versions in which workers learned to run certain tasks.

Every worker that may connect knows all of them. They remain because `apply` stores what a task
needs in `TaskReady.definitions`, and has to store the same as the previous release.
"""

#: The first version that workers report in `Register.definitions`.
FIRST_STATED_VERSION = 5
#: Templates can give a default for the output of a task that has none.
MISSING_OUTPUTS_VERSION = 5
#: `Notebook.folder`.
FOLDER_VERSION = 8
#: Tasks with booked resources.
BOOKING_VERSION = 8
#: Partial outputs.
PARTIAL_VERSION = 8
#: Results of up to 64 GiB, and lists of references.
LARGE_VALUE_VERSION = 9
#: Modules in which a task has `keep` or `cache`.
DATA_OPTION_VERSION = 9
#: Drivers that give up their places while they wait.
PARKING_VERSION = 10
#: The large files of a job are blobs of their own.
SPLIT_VERSION = 10
#: A try of an Airflow task can go on in another attempt.
DEFERRAL_VERSION = 11
#: Modules in which a task has `reads` or `writes`.
DATASET_VERSION = 11
#: `NAME@latest` in such a module.
LATEST_VERSION = 12
#: Datasets in format 2.
COMPRESSION_VERSION = 12
#: Partitions, other options of datasets, and engines.
PARTITION_VERSION = 13
#: `reuse: run`.
PROCESS_VERSION = 13
#: The five rules of data.
DATA_RULES_VERSION = 14
#: The window of a follower with `per` is its period. Workers of 0.7 don't know this one.
PERIOD_VERSION = 15
