-- The window (`domain.schedules.window`) of each run that has it from another run, since apply
-- version 8. Its end is `run.tick`. The row outlasts the other run and the versions of its workflow.
CREATE TABLE run_window (
    run TEXT PRIMARY KEY, tz TEXT NOT NULL, start INTEGER, schedule TEXT NOT NULL
) WITHOUT ROWID;
