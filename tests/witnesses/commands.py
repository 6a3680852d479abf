"""Lists the commands of the CLI, and records those that succeed.

The fork server loads this file by its path, so it can't import from `tests`.
"""

import typer

from grampus.cli.command_group import LeafCommand


def all_commands():
    from grampus.cli.app import app

    def below(name, command):
        if not hasattr(command, "commands"):
            yield name
        for word, inner in getattr(command, "commands", {}).items():
            yield from below(f"{name} {word}", inner)

    return set(below("grampus", typer.main.get_command(app)))


def name_of(context):
    """Returns the command's own name, even if it was called by an alias."""
    return f"{name_of(context.parent)} {context.command.name}" if context.parent else "grampus"


def record_commands(path):
    """From now on, each command that succeeds in this process appends its name to the file."""
    invoke = LeafCommand.invoke

    def record(context):
        with open(path, "a") as file:
            print(name_of(context), file=file)

    def invoke_and_record(command, context):
        try:
            result = invoke(command, context)
        except (typer.Exit, SystemExit) as end:
            if not (end.code if isinstance(end, SystemExit) else end.exit_code):
                record(context)
            raise
        record(context)
        return result

    LeafCommand.invoke = invoke_and_record
