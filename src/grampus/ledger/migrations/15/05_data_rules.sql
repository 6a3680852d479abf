-- Every workflow follows the five rules of data. The links to partitions that the earlier rules have
-- left, such as `#sales/day=5`, become those of named_partitions.py, so late rows outdate their dates
-- too. They have a date in `first` and `last`, where the others have ANY_DATE, -4611686018427387904.
-- This only touches the links to partitions, and only those of the earlier rules.

-- Nothing outdates a reader of `@latest`, or one whose pattern is the same for several dates.
CREATE TABLE untracked (workflow TEXT, via TEXT, prefix TEXT, used TEXT);
INSERT INTO untracked
SELECT w.name, t.value ->> 'name', '#' || substr(r.key, 1, length(r.key) - 7) || '/', NULL
FROM workflow w CROSS JOIN workflow_version v USING (name, version)
CROSS JOIN json_each(CAST(v.content AS TEXT), '$.tasks') t CROSS JOIN json_each(t.value, '$.reads') r
WHERE instr(v.content, CAST('@latest' AS BLOB)) AND r.key GLOB '*@latest';
INSERT INTO untracked
SELECT DISTINCT substr(name, 1, instr(name || '/', '/') - 1), via, NULL, used FROM tick_link
WHERE used GLOB '#*[*]*' AND first > -4611686018427387904
GROUP BY name, via, used HAVING count(DISTINCT tick) > 1 OR used GLOB '#*/[*]' AND used NOT GLOB '*/*/*';
CREATE INDEX untracked_by_reader ON untracked (workflow, via);

DELETE FROM tick_link AS l
WHERE used > '#' AND used < '$' AND last = first AND first > -4611686018427387904 AND stale <= 0
AND EXISTS (
    SELECT 1 FROM untracked u WHERE u.workflow = substr(l.name, 1, instr(l.name || '/', '/') - 1)
    AND u.via = l.via AND (u.used = l.used OR instr(l.used, u.prefix) = 1)
);
DELETE FROM run_link AS l
WHERE used > '#' AND used < '$' AND last = first AND first > -4611686018427387904
AND EXISTS (
    SELECT 1 FROM run r CROSS JOIN untracked u ON u.workflow = r.workflow
    WHERE r.id = l.run AND u.via = l.via AND (u.used = l.used OR instr(l.used, u.prefix) = 1)
);
DROP TABLE untracked;

-- The other links, each with its dataset, its selector, and the result of `with_single_stars` and
-- `shape_of`. The recursion takes one level after another.
CREATE TABLE converted (
    used TEXT PRIMARY KEY, name TEXT, selector TEXT, single TEXT, shape TEXT
) WITHOUT ROWID;
INSERT INTO converted
WITH RECURSIVE levels (used, level, rest, single, shape) AS (
    SELECT used, NULL, substr(used, instr(used, '/') + 1) || '/',
        substr(used, 1, instr(used, '/') - 1), ''
    FROM (
        SELECT used FROM tick_link
        WHERE used > '#' AND used < '$' AND last = first AND first > -4611686018427387904
        UNION SELECT used FROM run_link
        WHERE used > '#' AND used < '$' AND last = first AND first > -4611686018427387904
    )
    UNION ALL SELECT used, iif(rest = '', NULL, substr(rest, 1, instr(rest, '/') - 1)),
        substr(rest, instr(rest, '/') + 1),
        -- The rtrim leaves a level up to its last star.
        single || CASE WHEN level IS NULL THEN '' WHEN NOT instr(level, '*') THEN '/' || level
            ELSE '/' || substr(level, 1, instr(level, '*'))
                || substr(level, length(rtrim(level, replace(level, '*', ''))) + 1) END,
        shape || CASE WHEN level IS NULL THEN '' WHEN NOT instr(level, '*') THEN ',null'
            ELSE ',' || json_array(
                instr(level, '*') - 1, length(level) - length(rtrim(level, replace(level, '*', '')))
            ) END
    FROM levels WHERE rest != '' OR level IS NOT NULL
)
SELECT used, substr(used, 2, instr(used, '/') - 2), substr(used, instr(used, '/') + 1), single,
    '[' || substr(shape, 2) || ']'
FROM levels WHERE rest = '' AND level IS NULL;
INSERT OR IGNORE INTO pattern_shape SELECT name, shape FROM converted WHERE instr(selector, '*');

-- The earlier rules worked out at a run's success what it had missed. -2 is MISSED.
UPDATE run_link AS l SET seen = -2
WHERE used > '#' AND used < '$' AND last = first AND first > -4611686018427387904 AND seen >= 0
AND EXISTS (
    SELECT 1 FROM converted c
    CROSS JOIN dataset_partition p INDEXED BY sqlite_autoindex_dataset_partition_1
    ON p.name = c.name AND p.line = ''
    AND p.part >= substr(c.selector, 1, instr(c.selector || '*', '*') - 1)
    AND p.part < substr(c.selector, 1, instr(c.selector || '*', '*') - 1) || char(0x10ffff)
    WHERE c.used = l.used AND p.first > l.seen AND p.outdates AND p.top != l.run
    AND p.part || '/' GLOB replace(replace(c.selector, '[', '[[]'), '?', '[?]') || '/*'
    AND (coalesce(p.concerns, 0) <= l.first OR l.run IN (SELECT id FROM run WHERE ended IS NULL))
);

-- A selector can have had two links, which become one. It is stale if either was.
INSERT OR REPLACE INTO tick_link
SELECT l.name, tick, schedule, via, single, -4611686018427387904, -4611686018427387904, max(stale)
FROM converted c CROSS JOIN tick_link l ON l.used = c.used
WHERE last = first AND first > -4611686018427387904 GROUP BY l.name, tick, schedule, via, single;
DELETE FROM tick_link
WHERE used > '#' AND used < '$' AND last = first AND first > -4611686018427387904;
INSERT OR REPLACE INTO run_link
SELECT run, via, single, -4611686018427387904, -4611686018427387904, min(seen), ''
FROM converted c CROSS JOIN run_link l ON l.used = c.used
WHERE last = first AND first > -4611686018427387904 GROUP BY run, via, single;
DELETE FROM run_link
WHERE used > '#' AND used < '$' AND last = first AND first > -4611686018427387904;
DROP TABLE converted;

-- Only the lineage of a run that has succeeded still uses its viewpoints.
DELETE FROM partition_view WHERE (SELECT state FROM run WHERE id = run) != 'SUCCEEDED';

-- Runs in flight, if they read partitions, or may have been started to reload a date.
INSERT INTO run_warning
SELECT r.id, coalesce((SELECT max(number) + 1 FROM run_warning WHERE run = r.id), 0), -1, '', 0,
    'Grampus was upgraded while it ran. Since then, its tasks get the newest state of partitions,'
    || ' and a run without --tick reloads no date', 1
FROM run r CROSS JOIN workflow_version v ON v.name = r.workflow AND v.version = r.version
WHERE r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')
AND EXISTS (
    SELECT 1 FROM dataset_user d WHERE d.run = r.id AND (
        instr(v.content, CAST('"reads":' AS BLOB))
        AND EXISTS (SELECT 1 FROM partitioned_version WHERE name = d.name)
        OR NOT EXISTS (SELECT 1 FROM run_tick WHERE run = r.id)
        AND EXISTS (SELECT 1 FROM tick_version WHERE used = r.workflow AND +name = d.name)
    )
) AND CAST(v.content AS TEXT) ->> 'data_rules' IS NULL;
