-- Health conditions, present and recent. See `Condition` and `Record` in domain/health/.
CREATE TABLE health_condition (
    kind TEXT NOT NULL, subject TEXT NOT NULL, cause TEXT NOT NULL, remedy TEXT NOT NULL,
    severity TEXT NOT NULL, since INTEGER NOT NULL, evidence TEXT NOT NULL,
    present INTEGER NOT NULL, incident TEXT NOT NULL, incidents INTEGER NOT NULL,
    PRIMARY KEY (kind, subject)
) WITHOUT ROWID;
CREATE INDEX health_condition_incident ON health_condition (incident);
