-- Since apply version 9. `meta` has `hides_data` if the first user was added under this version.

-- The user who created a token or an invitation; '' if that is unknown.
ALTER TABLE api_token ADD COLUMN creator TEXT NOT NULL DEFAULT '';

-- The patterns of which a user used to be an author. last_save: when they last saved a note with
-- that role, in wall milliseconds.
CREATE TABLE former_author (
    person TEXT NOT NULL, pattern TEXT NOT NULL, last_save INTEGER NOT NULL,
    PRIMARY KEY (person, pattern)
) WITHOUT ROWID;
