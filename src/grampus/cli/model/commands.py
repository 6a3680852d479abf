"""`grampus model`: manages the versions of models, and the aliases that name them."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.model.guesses import warn_of_guesses, warn_of_models
from grampus.cli.model.lineage import draw_lineage
from grampus.cli.model.rollback import note_rejections, note_undo, rollback, service_text
from grampus.cli.model.score import score
from grampus.cli.model.update import update
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.output import (
    ago,
    escape,
    note,
    print_data,
    print_json,
    print_table,
    short_size,
)
from grampus.domain.definition.canonical_forms import KEEP_ORDER
from grampus.errors import ConditionFailed, Refused, UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import ModelInfo, ModelService, ModelVersion
    from grampus.sdk.client import Client

app = CommandGroup("model")
#: Maximum number of versions that `model show` prints. `-o json` has all.
MAX_VERSIONS_SHOWN = 10
Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of the model.")]
AnyModel = Annotated[
    str,
    typer.Argument(
        metavar="MODEL", help="NAME for the newest version, NAME@ALIAS or NAME@VERSION."
    ),
]
IfVersion = Annotated[
    int | None,
    typer.Option(
        min=0,
        metavar="N",
        help="Change the alias only if it points to version N. With 0, only if it does not exist.",
    ),
]


@app.command()
def add(
    connect: Connect,
    name: Name,
    path: Annotated[
        str,
        typer.Argument(
            metavar="PATH",
            help="A folder, hf://OWNER/REPO, an .onnx, .gguf, .pkl, .joblib or .skops file, or a"
            " function or class as package.module:name.",
        ),
    ],
    alias: Annotated[
        str | None,
        typer.Option(
            metavar="ALIAS", help="Point this alias to the new version, for example candidate."
        ),
    ] = None,
    if_version: IfVersion = None,
    from_run: Annotated[
        str | None,
        typer.Option(
            metavar="RUN[/TASK]",
            help="Take PATH from the files that a task has kept, such as k3v9x2/job.3 for one"
            " element of a sweep. The version gets its modules, packages, commit and metrics.",
        ),
    ] = None,
    metric: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME=NUMBER", help="A metric, such as auc=0.91; may be repeated."),
    ] = None,
    env: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="requirements.txt, pyproject.toml or conda.yaml with the packages that it needs"
            " (default: the run's packages, or what the model has recorded).",
        ),
    ] = None,
    include: Annotated[
        list[str] | None,
        typer.Option(
            metavar="PATTERN",
            help="Other files that it needs, such as weights/*.npy; may be repeated. With"
            " --from-run, they are the task's.",
        ),
    ] = None,
    example: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Training rows as Parquet or CSV, which show the names and types of its columns;"
            " an image or audio file; or a request of the Open Inference Protocol.",
        ),
    ] = None,
    holdout: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Rows on which a worker scores it: a CSV or Parquet table, or an npz file with x"
            " and y.",
        ),
    ] = None,
    target: Annotated[
        str, typer.Option(metavar="COLUMN", help="The holdout's column with the answers.")
    ] = "y",
    columns: Annotated[
        str | None,
        typer.Option(
            metavar="NAME,NAME…",
            help="Names of the input matrix's columns, used to match the columns of a table.",
        ),
    ] = None,
    type_: Annotated[
        list[str] | None,
        typer.Option(
            "--type",
            metavar="NAME=TYPE",
            help="The type of a column that the model does not record: text, number, boolean,"
            " datetime, category or file; may be repeated.",
        ),
    ] = None,
    replaceable: Annotated[
        list[str] | None,
        typer.Option(
            metavar="WEIGHTS",
            help="Weights of an ONNX model that incremental updates may replace; may be repeated.",
        ),
    ] = None,
    task: Annotated[
        str | None,
        typer.Option(
            metavar="TASK",
            help="What a Hugging Face model does, such as text-classification or embeddings"
            " (default: from its configuration).",
        ),
    ] = None,
    base_model: Annotated[
        str | None,
        typer.Option(
            metavar="PATH",
            help="For an adapter such as LoRA: the folder or hf:// address of its base model.",
        ),
    ] = None,
    lenient: Annotated[
        bool,
        typer.Option(
            "--lenient", help="Guess the order and types of unclear columns instead of refusing."
        ),
    ] = False,
    trust_remote_code: Annotated[
        bool,
        typer.Option(
            "--trust-remote-code", help="Let workers run the Python files of a Hugging Face model."
        ),
    ] = False,
    output: Output = Format.text,
) -> None:
    """Add a model version and print its name, such as delay@3.

    If the files are identical to an existing version, you get that version. Your own modules that a
    pickle or callable imports are included. The command neither unpickles the model nor runs its
    code, but with --holdout a worker does.

    \b
    Examples:
      grampus model add delay mlruns/model/ --alias candidate --metric auc=0.91
      grampus model add delay model.onnx
      grampus model add delay model/ --from-run k3v9x2/job.3
      grampus model add minilm hf://sentence-transformers/all-MiniLM-L6-v2
      grampus model add delay pipeline.joblib --example train.parquet
      grampus model add delay serving:Predictor --env requirements.txt
    """
    metrics, types = _metrics(metric or []), _types(type_ or [])
    from grampus.cli.transfer_progress import ProgressLine
    from grampus.sdk.notices import labeled

    with connect() as client, ProgressLine() as progress:
        try:
            added = client.models.add(
                name, path, metrics=metrics, alias=alias, if_version=if_version, requires=env,
                include=include or (), example=example, holdout=holdout, target=target,
                columns=[each.strip() for each in (columns or "").split(",") if each.strip()],
                types=types, replaceable=replaceable or (), task=task, base_model=base_model,
                trust_remote_code=trust_remote_code, from_run=from_run, lenient=lenient,
                on_progress=progress,
            )  # fmt: skip
        except ConditionFailed as error:
            raise _not_as_expected(error, name) from error
    if output is Format.json:
        print_json(added)
    else:
        print_data(str(added))
        what = "" if added.created else "has been there already: "
        note(f"{added}: {what}{added.format}, {short_size(added.size)}, sha256 {added.hash[:12]}")
        if alias is not None:
            note(f"{escape(name)}@{escape(alias)} is version {added.version} now")
    if if_version is not None and alias is None:
        note("note: --if-version is about an alias, and has no effect without --alias")
    for text in added.notes:
        note(labeled(escape(text)))
    if output is Format.text and alias is None:
        note(f"  give it an alias:  grampus model alias {escape(name)} ALIAS {added.version}")


@app.command("list")
def list_(connect: Connect, output: Output = Format.text) -> None:
    """List models by name, with their newest version."""
    with connect() as client:
        found = list(client.models.list())
        if output is Format.json:
            print_json(found)
        elif not found:
            note("there are no models yet; to add one: grampus model add NAME PATH")
        else:
            _print_models(found)
            warn_of_models(client, found)


def _print_models(found: list[ModelInfo]) -> None:
    now = _now()
    rows = [
        (
            each.name,
            str(each.newest.version),
            each.newest.format,
            short_size(each.newest.size),
            ago(each.newest.created, now),
            ", ".join(
                f"{alias.alias}={alias.version}" + " (rejected)" * bool(alias.rejected)
                for alias in each.aliases
            ),
            ", ".join(service_text(each.name, service) for service in each.services),
        )
        for each in found
    ]
    print_table(("NAME", "NEWEST", "FORMAT", "SIZE", "ADDED", "ALIASES", "SERVICES"), rows)
    for each in found:
        note_rejections(each)


@app.command()
def show(connect: Connect, model: AnyModel, output: Output = Format.text) -> None:
    """Show a version, and list all versions of its model.

    Shows its inputs and outputs, the runs, code and data that it comes from, and who serves it.

    \b
    Examples:
      grampus model show delay
      grampus model show delay@prod
    """
    from itertools import islice

    with connect() as client:
        version = client.models.show(model)
        info = client.models.info(version.model)
        limit = None if output is Format.json else MAX_VERSIONS_SHOWN
        versions = list(islice(client.models.versions(version.model), limit))
        columns = _declared_columns(client, version) if output is Format.text else ""
        lineage = client.models.lineage(str(version))
    warn_of_guesses(version)
    if output is Format.json:
        print_json({"version": version, "model": info, "versions": versions, "lineage": lineage})
        return
    _print_version(version, info, columns)
    if lines := draw_lineage(lineage):
        print("  lineage", *(f"  {escape(line)}" for line in lines), sep="\n")
    print()
    now = _now()
    rows = [
        (
            str(each.version),
            _aliases_text(each, info),
            ", ".join(user.name for user in info.services if user.serving == each.version),
            _metrics_text(each),
            ago(each.created, now),
            _origin(each),
        )
        for each in versions
    ]
    print_table(("VERSION", "ALIASES", "SERVED BY", "METRICS", "ADDED", "BY"), rows)
    if info.count > len(versions):
        note(f"  {info.count - len(versions)} older ones: add -o json")
    note_rejections(info)


@app.command()
def alias(
    connect: Connect,
    name: Name,
    alias: Annotated[str, typer.Argument(metavar="ALIAS", help="The alias, such as prod.")],
    version: Annotated[
        str, typer.Argument(metavar="VERSION", help="Number of a version, or another alias.")
    ],
    if_version: IfVersion = None,
) -> None:
    """Point an alias to another version.

    Services that follow the alias roll out that version. Use --if-version to avoid overwriting
    someone else's change: if the alias has moved, nothing changes and the exit code is 4.

    \b
    Examples:
      grampus model alias delay prod 3 --if-version 2
      grampus model alias delay prod candidate
    """
    with connect() as client:
        wanted = int(version) if version.isascii() and version.isdigit() else version
        if isinstance(wanted, str):
            wanted = client.models.show(f"{name}@{wanted}").version
        try:
            before = client.models.alias(name, alias, wanted, if_version=if_version)
        except ConditionFailed as error:
            raise _not_as_expected(error, name) from error
        was = "" if before in (None, wanted) else f"; it was {before}"
        note(f"{escape(name)}@{escape(alias)} is version {wanted}{was}")
        info = client.models.info(name)
    if before is not None and was:
        note_undo(info, alias, before)
    note_rejections(info)


app.command()(rollback)


@app.command()
def get(
    connect: Connect,
    model: AnyModel,
    folder: Annotated[
        Path, typer.Argument(metavar="FOLDER", help="A new or empty folder for its files.")
    ],
) -> None:
    """Download a model's files into a folder."""
    from grampus.cli.transfer_progress import ProgressLine

    with connect() as client, ProgressLine() as progress:
        found = client.models.download(model, folder, progress)
    if found.rejected:
        note(f"warning: {escape(found.rejected)}")
    files = "1 file" if found.files == 1 else f"{found.files} files"
    note(f"{folder}: {files} of {found}, {short_size(found.size)}")


@app.command()
def delete(
    connect: Connect,
    model: Annotated[
        str,
        typer.Argument(
            metavar="MODEL",
            help="NAME@VERSION, NAME@ALIAS for the alias alone, or NAME for all versions.",
        ),
    ],
    yes: Yes = False,
) -> None:
    """Delete a version, an alias, or a model with all versions.

    You cannot delete a version that an alias, a service or an unfinished run uses. The command then
    names it and exits with 4."""
    from grampus.domain.model import read_reference

    reference = read_reference(model)
    with connect() as client:
        if reference is not None and reference.alias is None:
            if reference.version is None:
                count = client.models.info(reference.model).count
                versions = "its version" if count == 1 else f"all {count} versions"
                confirm(f"Delete the model {model} with {versions}?", yes)
            else:
                confirm(f"Delete {client.models.show(model)}? It cannot be restored.", yes)
        client.models.delete(model)
    note(f"{escape(model)} is deleted")


app.command()(score)
app.command()(update)


def _declared_columns(client: Client, version: ModelVersion) -> str:
    """Returns the columns that an example table or --type has declared, with their types."""
    import msgspec

    from grampus.domain.column_types import COLUMNS_PATH, ColumnTypes, list_columns
    from grampus.domain.model import Manifest

    files = msgspec.convert(version.manifest, Manifest).files if version.manifest else ()
    parts = [part for file in files if file.path == COLUMNS_PATH for part in file.parts]
    try:
        found = msgspec.json.decode(b"".join(client.models.read_parts(parts)), type=ColumnTypes)
    except msgspec.DecodeError:
        return ""  # There is no such file, or a replica reports what is wrong with it.
    return list_columns([f"{each.name} ({each.kind})" for each in found.columns])


def _print_version(version: ModelVersion, info: ModelInfo, columns: str) -> None:
    """Prints the known fields of a version, one a line."""
    manifest = version.manifest or {}
    signature = manifest.get("signature") or {}
    files = f"{version.files} file{'' if version.files == 1 else 's'}"
    services = [
        _user_text(version, each)
        for each in info.services
        if version.version in (each.version, each.serving)
    ]
    fields = {
        "format": f"{version.format}, {files}, {short_size(version.size)}",
        "aliases": _aliases_text(version, info),
        "metrics": _metrics_text(version),
        "holdout": version.holdout,
        "takes": _tensors(signature.get("inputs")),
        "columns": columns,
        "lenient": "yes" if version.lenient else "",
        "returns": _tensors(signature.get("outputs")),
        "needs": ", ".join(line for line in manifest.get("requires", ()) if line != KEEP_ORDER),
        "opens": manifest.get("entry", ""),
        "added": f"{ago(version.created, _now())} by {_origin(version)}",
        "made from": f"{version.model}@{version.base}" if version.base else "",
        "services": ", ".join(services),
        "sha256": version.hash,
    }
    print(version)
    for label, text in fields.items():
        if text:
            print(f"  {label:<10} {escape(text)}")


def _aliases_text(version: ModelVersion, info: ModelInfo) -> str:
    rejected = {each.alias for each in info.aliases if each.rejected}
    return ", ".join(each + " (rejected)" * (each in rejected) for each in version.aliases)


def _user_text(version: ModelVersion, user: ModelService) -> str:
    facts = [f"follows {user.alias}"] if user.alias else []
    if user.serving not in (None, version.version):
        facts.append(f"serves {version.model}@{user.serving}")
    return f"{user.name} ({', '.join(facts)})" if facts else user.name


def _tensors(tensors: Any) -> str:
    return ", ".join(
        f"{each['name']} {each['datatype']} {list(each['shape'])}" for each in tensors or ()
    )


def _metrics_text(version: ModelVersion) -> str:
    return ", ".join(f"{name}={value:g}" for name, value in sorted(version.metrics.items()))


def _origin(version: ModelVersion) -> str:
    made = version.origin
    if made is None:
        return version.author
    again = f", attempt {made.attempt}" if made.attempt > 1 else ""
    return f"{made.workflow}.{made.task} (run {made.run}{again})"


def _metrics(texts: list[str]) -> dict[str, float]:
    """Returns the values of `--metric`. Raises UsageError."""
    found: dict[str, float] = {}
    for text in texts:
        name, _, value = text.partition("=")
        if name.strip() in found:
            raise UsageError(f"--metric {name.strip()} is given twice")
        try:
            found[name.strip()] = float(value)
        except ValueError:
            name = ""
        if not name.strip():
            raise UsageError(f"--metric takes NAME=NUMBER, such as auc=0.91, not {text!r}")
    return found


def _types(texts: list[str]) -> dict[str, str]:
    """Returns the values of `--type`. Raises UsageError."""
    found: dict[str, str] = {}
    for text in texts:
        name, _, kind = (each.strip() for each in text.rpartition("="))
        if not name or not kind:
            raise UsageError(f"--type takes NAME=TYPE, such as zip=text, not {text!r}")
        if name in found:
            raise UsageError(f"--type {name} is given twice")
        found[name] = kind
    return found


def _not_as_expected(error: ConditionFailed, name: str) -> Refused:
    note(f"  see where it points:  grampus model show {escape(name)}")
    return Refused(str(error))


def _now() -> int:
    from grampus.clock import SystemClock

    return SystemClock().now()
