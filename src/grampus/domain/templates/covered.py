"""The names of `tick.covered`, which is where the unbroken successes before a tick end."""

COVERED = "covered"
TICK_COVERED = f"tick.{COVERED}"
COVERED_ADVICE = "`tick.covered` is only known once the run starts: use it in a task"
