"""Parses, checks and compiles the templates that need Jinja2. It is imported only for such
templates.

The language is a small part of Jinja: expressions, `{% if %}`, `{% for %}` and `{% raw %}`.
`sandbox` defines the functions of expressions, and `references` the fields and the conversion of
values to text.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from typing import Any

import jinja2
from jinja2 import nodes
from jinja2.environment import TemplateExpression

from grampus.domain.scalars.database_values import TYPES
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.templates.expressions.date_filters import DATE_FILTERS, LIST_FILTERS
from grampus.domain.templates.expressions.dolphinscheduler.values import DOLPHIN_FILTERS
from grampus.domain.templates.expressions.sandbox import (
    AROUND_PIECE,
    ENVIRONMENT,
    FILTERS,
    check_length,
    to_native,
)
from grampus.domain.templates.expressions.strict_conditions import OPERATORS, make_strict
from grampus.domain.templates.references import (
    EVENT,
    EVENT_ADVICE,
    IS_CONDITION,
    ITEM,
    LITERAL,
    NO_FILE,
    ROOTS,
    SECRET_ROOTS,
    WARN,
    Raw,
    References,
    ReferenceSets,
    TemplateError,
)
from grampus.domain.templates.shell_quoting import ShellText, UnquotableError
from grampus.domain.templates.zip_lists import ZIP

_STATEMENTS = (nodes.Output, nodes.If, nodes.For)
#: Names that have a special meaning in Jinja.
_RESERVED_NAMES = frozenset({"self", "super", "caller", "varargs", "kwargs"})
#: Maximum depth of nested loops that Python compiles.
_LOOPS_LIMIT = 20
#: Names that loop variables must not have. `secrets`, `connections` and `item` were added later, so
#: variables with these names take precedence over them.
_FIXED_NAMES = tuple(name for name in ROOTS if name not in (*SECRET_ROOTS, ITEM))
#: Maximum depth of nested expressions and branches that Python compiles.
_DEPTH_LIMIT = 200
#: Jinja replaces each \r by \n. To keep \r, it is first replaced by one of these characters, which
#: also count as spaces.
_RETURN_STAND_INS = (
    "\u2028\u2029\u1680\u205f\x1c\x1d\x1e\x1f\u2000\u2001\u2002\u2003\u2004\u2005\u2006"
)
_AIRFLOW_NAMES = {
    "ds": "`tick.date`, or `tick.start.date` as in Airflow 2",
    "data_interval_start": "`tick.start`",
    "data_interval_end": "`tick.end`",
    "run_id": "`run.id`",
}


def error_at(message: str, node: nodes.Node) -> TemplateError:
    return TemplateError(message, line=node.lineno)


def replace_returns(text: str) -> tuple[str, str]:
    """Returns `text` with a stand-in for each \\r, and that stand-in."""
    if "\r" not in text:
        return text, "\r"
    stand_in = next((char for char in _RETURN_STAND_INS if char not in text), None)
    if stand_in is None:
        raise TemplateError("there are too many kinds of spaces in this text")
    return text.replace("\r", stand_in), stand_in


def parse(text: str) -> nodes.Template:
    """Returns the checked syntax tree of `text`. Raises TemplateError for syntax outside of the
    language."""
    source, stand_in = replace_returns(text)
    try:
        tree = ENVIRONMENT.parse(source)
    except jinja2.TemplateSyntaxError as error:
        reason = (error.message or "syntax error").rstrip(".")
        if "comment tag" in reason:
            reason = "`{#` opens a comment that is never closed"
        elif reason.endswith("got '='"):
            raise TemplateError("`=` compares nothing: write `==`", line=error.lineno) from None
        raise TemplateError(f"{reason}; {LITERAL}", line=error.lineno) from None
    except (RecursionError, MemoryError):
        raise TemplateError("the expression is nested too deeply") from None
    except ValueError as error:  # a number with thousands of digits
        raise TemplateError(f"{error}") from None
    for node, _ in walk_nodes(tree):
        _check_node(node)
        if isinstance(node, nodes.Output):
            node.nodes = _merge_texts(node.nodes)
        if isinstance(node, nodes.Concat):
            node.nodes = [_filtered(part, "string") for part in node.nodes]
        if isinstance(node, nodes.Compare) and len(node.ops) == 1:
            _use_test(node)
        if stand_in != "\r" and isinstance(node, nodes.TemplateData):
            node.data = node.data.replace(stand_in, "\r")
        if stand_in != "\r" and isinstance(node, nodes.Const) and isinstance(node.value, str):
            node.value = node.value.replace(stand_in, "\r")
    return tree


def walk_nodes(tree: nodes.Template, limit: int = _DEPTH_LIMIT) -> Iterator[tuple[nodes.Node, int]]:
    """Yields all nodes, parents first, with the number of loops around each.

    Raises TemplateError if they are nested more deeply than Python can compile.
    """
    todo: list[tuple[nodes.Node, int, int]] = [(tree, 0, 0)]
    while todo:
        node, depth, loops = todo.pop()
        if depth > limit or loops > _LOOPS_LIMIT:
            raise error_at("the expression is nested too deeply", node)
        yield node, loops
        inner = loops + isinstance(node, nodes.For)
        todo.extend((child, depth + 1, inner) for child in node.iter_child_nodes())


def _check_node(node: nodes.Node) -> None:
    if isinstance(node, nodes.Stmt) and not isinstance(node, _STATEMENTS):
        kind = type(node).__name__.lower()
        raise error_at(f"`{kind}` is not part of templates: only if, for and raw are", node)
    if isinstance(node, nodes.Filter) and node.name not in FILTERS:
        if node.name == ZIP:
            raise error_at("`zip` is a function: write zip(first, second)", node)
        raise error_at(f"there is no filter `{node.name}`{did_you_mean(node.name, FILTERS)}", node)
    if isinstance(node, nodes.Test) and node.name not in ENVIRONMENT.tests:
        raise error_at(f"there is no test `{node.name}`", node)
    if isinstance(node, nodes.Name) and node.name in _RESERVED_NAMES:
        raise error_at(f"unknown name `{node.name}`; known are {', '.join(ROOTS)}", node)
    if isinstance(node, nodes.Name) and node.ctx == "store" and node.name in _FIXED_NAMES:
        raise error_at(f"`{node.name}` cannot be the name of a loop variable", node)


def _filtered(node: nodes.Expr, name: str) -> nodes.Expr:
    return nodes.Filter(node, name, [], [], None, None, lineno=node.lineno)


def _use_test(node: nodes.Compare) -> None:
    """Replaces a comparison by the test with the name of its operator (`comparison`)."""
    [operand] = node.ops
    name = OPERATORS.get(operand.op, "in")
    test = nodes.Test(node.expr, name, [operand.expr], [], None, None, lineno=node.lineno)
    node.expr = nodes.Not(test, lineno=node.lineno) if operand.op == "notin" else test
    node.ops = []


def _merge_texts(parts: list[nodes.Expr]) -> list[nodes.Expr]:
    """Merges adjacent texts, as `{% raw %}` leaves them."""
    done: list[nodes.Expr] = []
    for part in parts:
        last = done[-1] if done else None
        if isinstance(part, nodes.TemplateData) and isinstance(last, nodes.TemplateData):
            last.data += part.data
        else:
            done.append(part)
    return done


@lru_cache(maxsize=2048)
def references(text: str) -> References:
    """Returns the references in `text` (`template.references`)."""
    found = ReferenceSets()
    _collect(parse(text), frozenset({"range", "loop"}), found)
    return found.result()


def _collect(node: nodes.Node, known: frozenset[str], found: ReferenceSets) -> None:
    if isinstance(node, nodes.For):
        _collect(node.iter, known, found)
        names = {
            n.name
            for n in [node.target, *node.target.find_all(nodes.Name)]
            if isinstance(n, nodes.Name)
        }
        inner = known | names
        for child in [*([node.test] if node.test else []), *node.body]:
            _collect(child, inner, found)
        for child in node.else_:
            _collect(child, known, found)
        return
    if is_either(node) and "either" not in known:
        try:
            found.add_either([] if node.kwargs else map(path_of, node.args))  # type: ignore[attr-defined]
        except TemplateError as error:
            raise error_at(error.message, node) from None
        return
    if isinstance(node, nodes.Call) and path_of(node.node) == (ZIP,) and ZIP not in known:
        found.add_newer(ZIP)
        for child in node.iter_child_nodes(exclude=("node",)):
            _collect(child, known, found)
        return
    _check_secret_use(node, known)
    _add_newer_filters(node, found)
    as_file = isinstance(node, nodes.Filter) and node.name == "file"
    has_default = isinstance(node, nodes.Filter) and node.name in ("default", "d")
    target: nodes.Node = node.node if as_file or has_default else node  # type: ignore[attr-defined]
    path = path_of(target)
    if has_default and path is not None:
        for child in node.iter_child_nodes():
            if child is not target:
                _collect(child, known, found)
    if isinstance(node, nodes.Test) and node.name in ("defined", "undefined"):
        tested = path_of(node.node)
        if tested is not None and tested[0] not in known:
            found.add_test(tested)
    if as_file and (path is None or path[0] in known):
        raise error_at(NO_FILE, node)
    if path is not None:
        root = path[0]
        if root in known:
            return
        if root == EVENT:
            raise error_at(EVENT_ADVICE, node)
        if root not in ROOTS:
            ours = _AIRFLOW_NAMES.get(str(root))
            hint = f" (here it is {ours})" if ours else did_you_mean(str(root), [*ROOTS, *known])
            known_names = f"known are {', '.join(ROOTS)}"
            raise error_at(f"unknown name `{root}`{hint}; {known_names}; {LITERAL}", node)
        try:
            found.add_path(path, as_file, may_miss=has_default)
        except TemplateError as error:
            raise error_at(error.message, node) from None
        return
    if isinstance(node, nodes.Getitem) and isinstance(node.node, nodes.Name):
        if node.node.name in ROOTS and node.node.name not in known:
            raise error_at(f"write the name after `{node.node.name}.`: it cannot be computed", node)
    for child in node.iter_child_nodes():
        _collect(child, known, found)


def _add_newer_filters(node: nodes.Node, found: ReferenceSets) -> None:
    if not isinstance(node, nodes.Filter):
        return
    # `map` has the name of a filter as an argument.
    named = node.args[:1] if node.name == "map" else []
    names = [node.name, *(arg.value for arg in named if isinstance(arg, nodes.Const))]
    for name in names:
        if name in (*DATE_FILTERS, *LIST_FILTERS, *DOLPHIN_FILTERS):
            found.add_newer(name)


def is_either(node: nodes.Node) -> bool:
    """Returns True for the call `either(...)`."""
    return isinstance(node, nodes.Call) and getattr(node.node, "name", None) == "either"


def _check_secret_use(node: nodes.Node, known: frozenset[str]) -> None:
    """Refuses `secrets.crm-token`, which would be a subtraction, and `secrets.get("crm_token")`."""
    path = None
    if isinstance(node, nodes.Sub | nodes.Call):
        path = path_of(node.left if isinstance(node, nodes.Sub) else node.node)
    if path is None or path[0] not in SECRET_ROOTS or path[0] in known:
        return
    if isinstance(node, nodes.Sub):
        text = f"`-` is a minus: names in `{path[0]}` have letters, digits and _"
        raise error_at(text, node)
    fields = "" if path[0] == "secrets" else ".url"
    raise error_at(f"write {path[0]}.NAME{fields}, and filters for its text: `| trim`", node)


def path_of(node: nodes.Node) -> tuple[str | int, ...] | None:
    """Returns `params.a["b"][0]` as ("params", "a", "b", 0); None for any other expression."""
    if isinstance(node, nodes.Name):
        return (node.name,)
    if isinstance(node, nodes.Getattr):
        head, key = path_of(node.node), node.attr
    elif isinstance(node, nodes.Getitem) and isinstance(node.arg, nodes.Const):
        head, key = path_of(node.node), node.arg.value
    else:
        return None
    return None if head is None else (*head, key)


def check_quoting(text: str) -> None:
    """Raises TemplateError if a value in a shell command cannot be quoted."""
    _add_quoting(parse(text))


def unmarked_lines(text: str) -> list[int]:
    """Returns the lines of inserted expressions that do not end with `| raw`."""
    return [
        child.lineno
        for output in parse(text).find_all(nodes.Output)
        for child in output.nodes
        if not isinstance(child, nodes.TemplateData)
        and not (isinstance(child, nodes.Filter) and child.name == "raw")
    ]


def _add_quoting(tree: nodes.Template) -> nodes.Template:
    """Adds to every inserted expression the filter that quotes it for its position in the
    command."""
    _walk_shell(tree.body, ShellText())
    tree.set_environment(ENVIRONMENT)
    return tree


def _walk_shell(body: list[nodes.Node], shell: ShellText) -> None:
    for node in body:
        try:
            if isinstance(node, nodes.Output):
                _walk_output(node, shell)
            elif isinstance(node, nodes.If):
                start = shell.copy()
                _walk_shell(node.body, shell)
                for branch in node.elif_:
                    other = start.copy()
                    _walk_shell(branch.body, other)
                    shell.join(other)
                other = start.copy()
                _walk_shell(node.else_, other)
                shell.join(other)
            elif isinstance(node, nodes.For):
                start = shell.copy()
                _walk_shell(node.body, shell)
                shell.join(start)
                other = start.copy()
                _walk_shell(node.else_, other)
                shell.join(other)
        except UnquotableError as error:
            raise error_at(str(error), node) from None


def _walk_output(node: nodes.Output, shell: ShellText) -> None:
    for index, child in enumerate(node.nodes):
        if isinstance(child, nodes.TemplateData):
            child.data = shell.feed(child.data)
        elif isinstance(child, nodes.Filter) and child.name == "raw":
            shell.insert_raw()
        else:
            node.nodes[index] = _filtered(child, f"quote {shell.insert()}")


def _tree(text: str, is_condition: bool) -> nodes.Template:
    tree = parse(text)
    make_strict(tree, is_condition)
    tree.set_environment(ENVIRONMENT)
    return tree


@lru_cache(maxsize=256)
def _compiled(text: str, quoted: bool, is_condition: bool) -> jinja2.Template:
    tree = _tree(text, is_condition)
    if quoted:
        tree = _add_quoting(tree)
    return ENVIRONMENT.from_string(tree)


@lru_cache(maxsize=256)
def _expression(text: str, is_condition: bool) -> Callable[..., Any] | None:
    """Returns the only expression of `text`; None if there is other text around it."""
    only = only_expression(_tree(text, is_condition))
    if only is None or not text.startswith("{{"):
        return None
    return _as_function(only)


@lru_cache(maxsize=256)
def compile_parts(text: str, is_condition: bool = False) -> Callable[..., Any]:
    """Returns the function behind `evaluate_parts`. Raises TemplateError."""
    parts: list[nodes.Expr] = []
    for node in _tree(text, is_condition).body:
        if not isinstance(node, nodes.Output):
            advice = "insert a list for several names, or write {{ a if condition else b }}"
            raise TemplateError(f"`{{% %}}` can't be used here: {advice}")
        for part in node.nodes:
            if isinstance(part, nodes.TemplateData):
                part = _filtered(nodes.Const(part.data, lineno=part.lineno), "raw")
            parts.append(part)
    return _as_function(nodes.List(parts, lineno=1))


def _as_function(expression: nodes.Node) -> Callable[..., Any]:
    result = nodes.Assign(nodes.Name("result", "store"), expression, lineno=1)
    tree = nodes.Template([result], lineno=1)
    tree.set_environment(ENVIRONMENT)
    return TemplateExpression(ENVIRONMENT.from_string(tree), undefined_to_none=False)


def is_expression(text: str) -> bool:
    """Returns True if `text` is one expression (`template.is_expression`)."""
    return text.startswith("{{") and only_expression(parse(text)) is not None


def only_expression(tree: nodes.Template) -> nodes.Node | None:
    """Returns the only expression of a template; None if there is anything else in it."""
    body = tree.body
    if len(body) != 1 or not isinstance(body[0], nodes.Output) or len(body[0].nodes) != 1:
        return None
    [only] = body[0].nodes
    return None if isinstance(only, nodes.TemplateData) else only


def render(text: str, scope: Mapping[str, Any], quote: bool) -> str:
    """Returns `text` with its values. Raises TemplateError."""
    return _render(lambda: _compiled(text, quote, IS_CONDITION in scope), scope)


def _render(make: Callable[[], jinja2.Template], scope: Mapping[str, Any]) -> str:
    parts, size = [], 0
    try:
        for part in make().generate(scope):
            size += len(part)
            check_length(size)
            parts.append(part)
    except Exception as error:
        raise _as_template_error(error) from error
    return "".join(parts)


def render_placeholders(text: str, scope: Mapping[str, Any]) -> str:
    """See `template.render_placeholders`. Call it after `render`, which checks the length."""
    tree = _add_quoting(_tree(text, IS_CONDITION in scope))
    for node in tree.find_all(nodes.Filter):
        if node.name.startswith("quote "):
            node.name = "as placeholder"
    try:
        return ENVIRONMENT.from_string(tree).render({**scope, WARN: None})
    except Exception as error:
        raise _as_template_error(error) from error


def render_pieces(text: str, scope: Mapping[str, Any]) -> list[str]:
    """See `template.render_pieces`."""
    tree = _tree(text, is_condition=False)
    for output in tree.find_all(nodes.Output):
        for index, child in enumerate(output.nodes):
            is_encoded = isinstance(child, nodes.Filter) and child.name in ("raw", "urlencode")
            if not (is_encoded or isinstance(child, nodes.TemplateData)):
                output.nodes[index] = _filtered(child, "as piece")
    tree.set_environment(ENVIRONMENT)
    pieces = _render(lambda: ENVIRONMENT.from_string(tree), scope).split(AROUND_PIECE)
    return [each if n % 2 else Raw(each) for n, each in enumerate(pieces) if each or n % 2]


def evaluate(text: str, scope: Mapping[str, Any]) -> Any:
    """Returns the value of the only expression of `text`. If `text` contains anything else, returns
    the rendered text. Raises TemplateError."""
    try:
        expression = _expression(text, IS_CONDITION in scope)
        if expression is None:
            return render(text, scope, False)
        value = to_native(expression(scope))
    except Exception as error:
        raise _as_template_error(error) from error
    return str.__str__(value) if isinstance(value, str) and type(value) not in TYPES else value


def evaluate_parts(text: str, scope: Mapping[str, Any]) -> list[Any]:
    """See `template.evaluate_parts`."""
    try:
        return list(to_native(compile_parts(text, IS_CONDITION in scope)(scope)))
    except Exception as error:
        raise _as_template_error(error) from error


def _as_template_error(error: Exception) -> TemplateError:
    """Converts any exception to a TemplateError, because an expression can raise all exceptions of
    Python."""
    if isinstance(error, TemplateError):
        return error
    if isinstance(error, jinja2.TemplateError):
        return TemplateError(error.message or type(error).__name__)
    return TemplateError(f"{type(error).__name__}: {error}")
