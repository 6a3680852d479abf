-- Tags and owners, since apply version 8.

-- Those of the newest published version of each workflow. They stay after its deletion, as its runs
-- do. kind: `tag` or `owner`.
CREATE TABLE workflow_label (
    kind TEXT NOT NULL, label TEXT NOT NULL, workflow TEXT NOT NULL,
    PRIMARY KEY (kind, label, workflow)
) WITHOUT ROWID;
CREATE INDEX workflow_label_by_workflow ON workflow_label (workflow, kind, label);

-- What a workflow needs for the rule to apply, sorted and separated by commas.
ALTER TABLE alert_rule ADD COLUMN tags TEXT NOT NULL DEFAULT '';
ALTER TABLE alert_rule ADD COLUMN owners TEXT NOT NULL DEFAULT '';
