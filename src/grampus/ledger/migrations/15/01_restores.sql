-- Users whose logins and tokens wait for an admin's release after a restore, since apply version 15.
-- name: a user, `hook/NAME`, or `group:NAME`, through which no new user can log in meanwhile.
CREATE TABLE held_user (name TEXT PRIMARY KEY) WITHOUT ROWID;
