-- A task looks for the files of the tasks before it, among outcomes that mostly have none.
CREATE INDEX outcome_with_files ON outcome (run, task) WHERE hash IS NOT NULL;
