-- Rejections, apply version 15. Until now, only its reason said whether `finish` overrides one.
UPDATE service SET preflight = iif(
    instr(rejected, 'If the change is deliberate, run `grampus service rollout ' || name || ' finish`'),
    'reject-different', 'reject-failed'
)
WHERE instr(rejected, '`grampus service rollout ' || name || ' finish`');
