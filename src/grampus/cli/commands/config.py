"""`grampus config`: shows the settings and the source of each."""

from __future__ import annotations

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.options import Connect, DataFolder, Format, Output

app = CommandGroup("config")


@app.command()
def show(ctx: typer.Context, data: DataFolder = None, output: Output = Format.text) -> None:
    """Show every setting with its value and its source.

    The source is the default, a settings file, an environment variable or an option; later ones
    take precedence."""
    from grampus.cli.output import note, print_json, print_table
    from grampus.config import MOVE_SETTING, explain, load_config

    config = load_config({**Connect(ctx).flags, "data": data})
    for text in config.misplaced:
        note(f"warning: {text}: {MOVE_SETTING}")
    rows = explain(config)
    if output is Format.json:
        print_json(rows)
        return
    shown = []
    for row in rows:
        value = ",".join(row.value) if isinstance(row.value, list) else row.value
        value = str(value).lower() if isinstance(value, bool) else value
        shown.append((row.name, "" if value is None else str(value), row.source))
    print_table(("SETTING", "VALUE", "SOURCE"), shown)
