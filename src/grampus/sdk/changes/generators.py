"""Finds the generators of random numbers that a module seeds and a task draws from.

Every task imports the module anew, so every task starts with the same state.
"""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterable, Iterator
from typing import Any

from grampus.sdk.changes.footprint import Footprint, Variable
from grampus.sdk.changes.source import module_tree, path_of
from grampus.tasks.changes.objects import is_generator, is_users_file

_SEEDS = {
    "random.seed": "random",
    "numpy.random.seed": "numpy.random",
    "torch.manual_seed": "torch",
}
_SEEDS_ALL = ("seed_everything", "set_seed", "set_random_seed")
_RESETS = ("seed", "manual_seed", "setstate", "set_state", "jumped", "advance")
_DRAWS = re.compile(
    r"(random|numpy\.random)\.(?!seed|default_rng|[gs]et_?state)[a-z_]+"
    r"|(torch)\.(?:rand(?!om)\w*|normal|bernoulli|multinomial|poisson)"
)


def library_seeds(footprint: Footprint) -> set[str]:
    """Returns the libraries whose global generator the code seeds."""
    names = [call.name for call in footprint.library_calls]
    if any(name.endswith(_SEEDS_ALL) for name in names):
        return set(_SEEDS.values())
    return {_SEEDS[name] for name in names if name in _SEEDS}


def library_draws(footprint: Footprint) -> set[str]:
    """Returns the libraries from whose global generator the code draws."""
    found = set[str]()
    for name, node in footprint.library_calls:
        if (match := _DRAWS.fullmatch(name)) and "generator" not in _keywords(node):
            found.add(match[1] or match[2])
    for each in (each for tree in footprint.code for each in ast.walk(tree)):
        match each:  # pandas and SciPy fall back on NumPy's generator.
            case ast.Call(func=ast.Attribute(attr="sample" | "rvs" as method)):
                given = _keywords(each)
                if method == "rvs" or given & {"n", "frac", "replace"}:
                    found |= set() if given & {"random_state", "seed", None} else {"numpy.random"}
    return found


def inherited_seeds(footprint: Footprint, imported: Footprint) -> set[str]:
    """Returns the libraries whose generator a task finds seeded by an import, and leaves so."""
    seeded = Footprint()
    seeded.library_calls = [call for call in imported.library_calls if _has_seed(call.node)]
    return library_seeds(seeded) - library_seeds(footprint)


def seeded_draws(footprint: Footprint, inherited: set[str]) -> dict[object, Variable | str]:
    """Returns the seeded generators that a task uses as it finds them, by identity. A string names
    a library."""
    found: dict[object, Variable | str] = {
        name: name for name in sorted(inherited & library_draws(footprint))
    }
    for variable in used_as_found(footprint):
        if is_generator(variable.value) and _is_seeded(variable):
            found[id(variable.value)] = variable
    return found


def used_as_found(footprint: Footprint) -> list[Variable]:
    """Returns the globals that the code reads, and neither writes nor seeds."""
    resets = footprint.writes + [each for each in footprint.methods if each.steps[-1] in _RESETS]
    found = {id(each.value): each._replace(steps=()) for each in footprint.reads}
    return [each for each in found.values() if all(v.value is not each.value for v in resets)]


def on_import(namespaces: Iterable[dict[str, Any]]) -> Footprint:
    """Returns the footprint of the calls at the top level of modules and of their imports."""
    footprint, todo, seen = Footprint(), list(namespaces), set[int]()
    for namespace in todo:
        if id(namespace) in seen:
            continue
        seen.add(id(namespace))
        for statement in module_tree(namespace.get("__file__")).body:
            if isinstance(statement, ast.Expr):
                footprint.add(statement, namespace, set())
            todo += [
                vars(sys.modules[name]) for name in _imported(statement) if name in sys.modules
            ]
    return footprint


def _imported(statement: ast.stmt) -> list[str]:
    if isinstance(statement, ast.ImportFrom):
        return [statement.module or ""]
    return [alias.name for alias in statement.names] if isinstance(statement, ast.Import) else []


def _is_seeded(generator: Variable) -> bool:
    for namespace in (generator.namespace, *_users_modules()):
        names = {(name,) for name, each in namespace.items() if each is generator.value}
        for statement in module_tree(names and namespace.get("__file__")).body:
            for target, value in _settings(statement):
                if path_of(target) in names and isinstance(value, ast.Call) and _has_seed(value):
                    return True
    return False


def _settings(statement: ast.stmt) -> Iterable[tuple[ast.expr, ast.expr | None]]:
    """Returns what a statement assigns or seeds, each with the expression that does it."""
    match statement:
        case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)):
            return zip(targets, values, strict=False)
        case (
            ast.Assign([target], value)
            | ast.AnnAssign(target, value=value)
            | ast.Expr(ast.Call(ast.Attribute(target, "seed" | "manual_seed")) as value)
        ):
            return [(target, value)]
    return ()


def _users_modules() -> Iterator[dict[str, Any]]:
    modules = (vars(each) for each in list(sys.modules.values()) if type(each) is type(sys))
    return (each for each in modules if is_users_file(each.get("__file__")))


def _has_seed(call: ast.Call) -> bool:
    """Returns False for `default_rng()`, `seed(None)` and `Random(time.time())`."""
    match [*call.args, *(keyword.value for keyword in call.keywords)]:
        case [] | [ast.Constant(value=None)] | [ast.Call(func=ast.Attribute(attr="urandom"))]:
            return False
        case [ast.Call() as inner]:
            return _has_seed(inner)
    return True


def _keywords(call: ast.Call) -> set[str | None]:
    return {keyword.arg for keyword in call.keywords}
