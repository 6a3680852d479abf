"""Names the commands of `grampus`: their groups, their sections in the help, and their aliases."""

from __future__ import annotations

from typing import NamedTuple


class Noun(NamedTuple):
    """A command group: its module below `grampus.cli`, and its line in `grampus --help`."""

    module: str
    help: str


#: The commands outside the groups, each with the module below `grampus.cli` that has a function of
#: its name. A module that parses its arguments in its own way also has a `COMMAND_CLASS`.
COMMANDS = {
    "up": "commands.up",
    "init": "project.init",
    "deploy": "project.deploy",
    "console": "console.command",
    "submit": "submit.command",
    "workbench": "workbench.command",
    "login": "login.commands",
    "logout": "login.commands",
    "whoami": "access.whoami",
    "setup": "setup.command",
    "doctor": "doctor.command",
}
GROUPS = {
    "import": Noun("commands.importing", "Import cron, DolphinScheduler, dbt or Airflow settings."),
    "workflow": Noun("commands.workflow", "Validate, publish, inspect and pause workflows."),
    "run": Noun("run.commands", "Start, inspect and retry runs, and read their logs."),
    "schedule": Noun("commands.schedule", "List, pause and resume schedules."),
    "backfill": Noun("backfill.commands", "Run a workflow for past dates."),
    "event": Noun("commands.event", "Publish and watch events that trigger workflows."),
    "webhook": Noun("commands.hook", "Let other services trigger workflows over HTTP."),
    "alert": Noun("commands.alert", "Get notified when runs fail, succeed or are late."),
    "secret": Noun("commands.secret", "Store passwords and tokens for tasks."),
    "connection": Noun("commands.connection", "Manage connections to databases, APIs and chat."),
    "variable": Noun("commands.variable", "Manage the variables and connections of Airflow DAGs."),
    "packages": Noun("commands.packages", "Show and refresh the pinned versions of packages."),
    "dataset": Noun("commands.dataset", "Manage the folders that last from run to run."),
    "pool": Noun("commands.pool", "Limit how many tasks use a database or API at once."),
    "spark": Noun("commands.spark", "Run Spark jobs that stop with their task."),
    "notebook": Noun("note.commands", "Save, restore, run and schedule notebooks."),
    "kernel": Noun("commands.interpreter", "List, inspect and stop notebook kernels."),
    "experiment": Noun("commands.experiment", "Search logged runs, and connect MLflow."),
    "model": Noun("model.commands", "Register model versions, promote them and score data."),
    "service": Noun("service.commands", "Deploy model APIs, dashboards and other servers."),
    "worker": Noun("commands.worker", "Start, list, drain and remove workers."),
    "server": Noun("commands.server", "Start a cluster server."),
    "cluster": Noun("cluster.commands", "Check, change, back up and restore a cluster."),
    "user": Noun("access.user", "Manage users and their roles."),
    "quota": Noun("commands.quota", "Limit the slots, GPUs and priority of a team."),
    "token": Noun("access.token", "Create and revoke API tokens."),
    "audit": Noun("access.audit", "See who changed what."),
    "kv": Noun("kv.commands", "Read, write and watch keys, and hold locks."),
    "config": Noun("commands.config", "Show the settings and where they come from."),
}
#: The sections of `grampus --help`. Every command is in exactly one of them.
SECTIONS = {
    "Get started": "init up console login logout whoami import",
    "Workflows": "deploy workflow run schedule backfill event webhook alert secret connection"
    " variable packages dataset pool spark",
    "Machine learning": "submit workbench notebook kernel experiment model service",
    "Operate": "setup doctor worker server cluster user quota token audit kv config",
}
#: The sections of the commands of large groups, and of the options of large commands.
COMMAND_SECTIONS = {
    "run": {
        "Start": "start wait",
        "Inspect": "list show logs explain result files metrics models elements history"
        " rendered-inputs",
        "Debug": "debug exec open ssh-setup",
        "Stop and repair": "retry cancel pause resume set delete",
        "Approve": "approvals approve decline",
        "Recover": "declare-lost",
    },
    "schedule": {
        "Inspect": "list next ticks dates",
        "Control": "pause resume replay discard",
        "Recover": "trust-clock",
    },
    "cluster": {
        "Inspect": "status members expiry check diagnostics",
        "Back up and configure": "snapshot storage isolation",
        "Add and remove nodes": "token tokens revoke remove",
        "Maintain": "transfer wait-to-stop drill renew-ca",
        "Recover": "replace restore recover held",
    },
}
OPTION_SECTIONS = {
    "submit": {
        "Job": "--name --description --detach --each --max-parallel",
        "Code and packages": "--folder --no-folder --include --exclude --requires --python --image"
        " --mount --env --secret --cwd --spark",
        "Resources": "--gpu --gpu-type --gpu-memory --cpu --memory --max-memory --no-enforce"
        " --nodes --engine --label --group --slots --pool --priority",
        "Datasets": "--reads --read-only --writes --shared",
        "Results": "--mlflow --files --max-kept",
        "Failures and restarts": "--retry --timeout --stall --grace --checkpoints --resume"
        " --preemptible --lease --max-lost",
    },
}
#: Commands that people look for under another name. These are only suggested, and never run.
SUGGESTIONS = {
    "backup": "cluster snapshot",
    "job": "submit",
    "jobs": "run list",
    "alert unmute": "alert mute --for 0",
    "cluster backup": "cluster snapshot",
    "kv list": "kv range",
    "kv ls": "kv range",
    "kv show": "kv get",
    "run compare": "run metrics",
    "run diff": "run metrics",
    "run output": "run result",
    "user delete": "user disable",
    "user remove": "user disable",
    "variable show": "variable get",
    "workflow deploy": "deploy",
    "workflow run": "run start",
    "workflow start": "run start",
    "workflow trigger": "run start",
}
#: The same for any group: words that people try, and the commands that they may mean. The first of
#: those that the group has is suggested.
MEANINGS = {
    "set": "put",
    "put": "add set",
    "upload": "put add",
    "download": "get",
    "add create new": "add create put apply start set",
    "deploy publish": "apply send",
    "run trigger submit": "start",
    "ls": "list",
    "get show describe info inspect status state stats": "show status list",
    "stop": "cancel pause",
    "cancel kill abort terminate": "cancel stop",
    "disable suspend": "pause",
    "enable continue": "resume",
    "rerun restart": "retry",
    "delete remove rm del drop": "delete remove revoke",
}
#: Other names that work too, by group. The help and the completion leave them out.
ALIASES = {
    "": {"hook": "webhook", "interpreter": "kernel", "note": "notebook"},
    "run": {"questions": "approvals", "story": "history"},
    "service": {"story": "history", "update": "rollout"},
}
#: Aliases in every group that has the command.
SYNONYMS = {"delete": "remove", "remove": "delete", "unpause": "resume"}
