-- stored_definitions.py has converted the versions from before 0.8, so nothing tells them apart any more.
INSERT INTO run_warning
SELECT r.id, coalesce((SELECT max(number) + 1 FROM run_warning WHERE run = r.id), 0), -1, '', 0,
    'Grampus was upgraded while it ran. Since then, its tasks fail where they used to warn about a'
    || ' wrong result or a loss', 1
FROM earlier_version e CROSS JOIN run r ON r.workflow = e.name
WHERE r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING') AND r.version <= e.version;
DROP TABLE earlier_version;
