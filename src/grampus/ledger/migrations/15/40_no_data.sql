-- A date whose writer of partitions had no data for the dataset `name`. `task` belongs to the date's
-- own workflow, and `writer` is the path to the task that has `writes`.
CREATE TABLE no_data (
    name TEXT NOT NULL, schedule TEXT NOT NULL, tick INTEGER NOT NULL, writer TEXT NOT NULL,
    task TEXT NOT NULL,
    PRIMARY KEY (name, schedule, tick, writer)
) STRICT, WITHOUT ROWID;

-- The readers that wait for dates (`waiting_runs.py`).
CREATE INDEX work_for_dates ON work (run) WHERE kind = 'wait' AND reason GLOB 'to read *';
