-- Services, apply version 15. The programs that were published when any port could be open to the
-- network. They count as `exposed`. program: see `exposure.py`.
CREATE TABLE exposed_program (
    service TEXT NOT NULL REFERENCES service (name) ON DELETE CASCADE, program TEXT NOT NULL,
    PRIMARY KEY (service, program)
);
INSERT INTO exposed_program (service, program)
SELECT DISTINCT s.name, json_remove(
    CAST(v.content AS TEXT), '$.service', '$.description', '$.tasks[0].model.version'
)
FROM service s CROSS JOIN workflow_version v ON v.name = s.name AND v.version >= s.first
WHERE NOT v.trial AND json_extract(CAST(v.content AS TEXT), '$.tasks[0].action.type') <> 'serve'
ORDER BY 1, 2;
