"""Finds the secrets and connections that a task uses.

Names are written as in templates: `secrets.crm_token`, `connections.warehouse.url`.
"""

from __future__ import annotations

from grampus.domain.graph import Templated, likely_templates
from grampus.domain.secrets.secret import SecretNames
from grampus.domain.templates.references import SECRET_ROOTS, ReferenceSets, TemplateError
from grampus.domain.templates.template import may_contain, references_in
from grampus.domain.workflow import Http, Notebook, Python, Sql, Task


def secret_names(task: Task) -> SecretNames:
    """Returns the secrets and fields of connections that `task` uses. Invalid templates are
    ignored."""
    if not (task.env or task.secrets or task.connections or isinstance(task.action, Http | Sql)):
        return SecretNames()  # It has no field for which `may_have_secrets` holds.
    found = ReferenceSets()
    for part in likely_templates(task):
        if may_have_secrets(part) and any(may_contain(part.value, root) for root in SECRET_ROOTS):
            try:
                found.add(references_in(part.value))
            except TemplateError:
                continue
    used = found.result()
    names = {*used.secrets, *(f"secrets.{name}" for name in task.secrets)}
    names.update(f"connections.{name}.url" for name in task.connections)
    optional = tuple(f"connections.{name}.header" for name in task.connections)
    if isinstance(task.action, Http) and task.action.connection is not None:
        connection = f"connections.{task.action.connection}"
        names.add(f"{connection}.url")
        optional = (f"{connection}.header",)
    defaulted = tuple(name for name in used.defaulted if name not in used.files)
    is_bundled = isinstance(task.action, Notebook) and task.action.file is not None
    for_notes = () if is_bundled else cell_items(task)
    return SecretNames(tuple(sorted(names)), used.files, optional, defaulted, for_notes)


def cell_items(task: Task) -> tuple[str, ...]:
    """Returns the items that a notebook task or an interpreter passes to its cells, as `secrets.a`
    and `connections.b`."""
    if isinstance(task.action, Python):
        return ()
    secrets = (f"secrets.{name}" for name in task.secrets)
    return (*secrets, *(f"connections.{name}" for name in task.connections))


def may_have_secrets(part: Templated) -> bool:
    """Returns True if values of secrets may be inserted into a field. Names of tasks, commands and
    params are excluded, because they are stored or shown."""
    return part.field.startswith(("env.", "http.")) or part.field == "sql.url"
