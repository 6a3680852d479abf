"""Compiles a module so that its calls, f-strings, `is` and the like go through `hooks`.

For ordinary values, rewritten code does exactly what the original does. It has the same variables
and line numbers, so it can replace the code of an existing function.
"""

from __future__ import annotations

import ast
import functools
import warnings
from collections import defaultdict
from collections.abc import Iterator
from types import CodeType, ModuleType
from typing import Any, NamedTuple

from grampus.tasks.expressions import FUNCTIONS, METHOD_NAMES

#: A constant that stands for the hooks until the code is compiled, so that they need no variable.
_HOOKS = "\0grampus hooks"
_PURE_NAMES = METHOD_NAMES | {name.rpartition(".")[2] for name in FUNCTIONS} | {"isinstance"}
_COMPARISONS = {ast.Is: "is_", ast.IsNot: "is_not", ast.In: "in_", ast.NotIn: "not_in"}
_SYMBOLS = {
    ast.Add: "+", ast.Sub: "-", ast.Mult: "*", ast.Div: "/", ast.FloorDiv: "//", ast.Mod: "%",
    ast.Pow: "**", ast.MatMult: "@", ast.BitAnd: "&", ast.BitOr: "|", ast.BitXor: "^",
}  # fmt: skip


class Block(NamedTuple):
    """The body of a `try`, `finally` or `with`."""

    keyword: str
    statement_line: int
    lines: range


class Rewritten(NamedTuple):
    #: The new code for each original. Code that was compiled from another text isn't found.
    codes: dict[CodeType, CodeType]
    blocks: list[Block]


@functools.lru_cache(maxsize=64)
def rewrite(source: str, file: str, hooks: ModuleType, flags: int | None = None) -> Rewritten:
    """With `flags`, each statement is compiled by itself, as in a notebook's cell."""
    rewriter, codes = _Rewriter(), dict[CodeType, CodeType]()
    try:
        with warnings.catch_warnings(action="ignore"):  # The import has shown them.
            module = ast.parse(source)
            units = [module] if flags is None else [ast.Module([x], []) for x in module.body]
            for unit in units:
                original = compile(unit, file, "exec", flags or 0, dont_inherit=True)
                tree = ast.fix_missing_locations(rewriter.visit(unit))
                changed = compile(tree, file, "exec", flags or 0, dont_inherit=True)
                codes.update(_pairs(original, _with_hooks(changed, hooks)))
    except (SyntaxError, RecursionError):
        return Rewritten({}, [])
    return Rewritten(codes, rewriter.blocks)


def _with_hooks(constant: Any, hooks: ModuleType) -> Any:
    if isinstance(constant, CodeType):
        inner = tuple(_with_hooks(each, hooks) for each in constant.co_consts)
        return constant.replace(co_consts=inner)
    return hooks if isinstance(constant, str) and constant == _HOOKS else constant


def _pairs(original: CodeType, changed: CodeType) -> Iterator[tuple[CodeType, CodeType]]:
    yield original, changed
    counterparts = _inner_codes(changed)
    for key, codes in _inner_codes(original).items():
        if len(codes) == len(counterparts[key]):
            for pair in zip(codes, counterparts[key], strict=True):
                yield from _pairs(*pair)


def _inner_codes(code: CodeType) -> dict[tuple[str, int], list[CodeType]]:
    found = defaultdict(list)
    for each in code.co_consts:
        if isinstance(each, CodeType):
            found[each.co_name, each.co_firstlineno].append(each)
    return found


def _hook(name: str, at: ast.expr, *args: Any) -> ast.expr:
    function = ast.Attribute(ast.Constant(_HOOKS), name, ast.Load())
    given = [each if isinstance(each, ast.expr) else ast.Constant(each) for each in args]
    call = ast.copy_location(ast.Call(function, given, []), at)
    # Python attributes a method call to the line on which the method's name ends.
    call.end_lineno, call.end_col_offset = call.lineno, call.col_offset
    return call


def _observe_dataset_keys(call: ast.Call) -> None:
    for keyword in call.keywords:
        if keyword.arg in ("reads", "writes") and isinstance(entries := keyword.value, ast.Dict):
            entries.keys = [key and _hook("dataset_key", key, key) for key in entries.keys]


def _looks_pure(*branches: ast.expr) -> bool:
    """Returns True if tracing may evaluate branches that Python might skip."""
    for node in (node for branch in branches for node in ast.walk(branch)):
        if isinstance(node, ast.NamedExpr | ast.Await | ast.Yield | ast.YieldFrom):
            return False
        if isinstance(node, ast.Call):
            if getattr(node.func, "id", getattr(node.func, "attr", "")) not in _PURE_NAMES:
                return False
    return True


def _is_plain_chain(node: ast.Compare) -> bool:
    has_identity = any(isinstance(op, ast.Is | ast.IsNot) for op in node.ops)
    return not has_identity and _looks_pure(*node.comparators[1:])


def _shape(target: ast.expr) -> Any:
    """Describes the target of an assignment: `a, (b, *c)` is `("", ("", "*"))`."""
    if isinstance(target, ast.Tuple | ast.List):
        return tuple(map(_shape, target.elts))
    return "*" if isinstance(target, ast.Starred) else ""


def _operand(node: ast.expr) -> ast.expr:
    return node if isinstance(node, ast.Constant) else _hook("operand", node, node)


def _observe_operands(node: ast.expr) -> None:
    match node:
        case ast.Attribute() | ast.Subscript():
            node.value = _operand(node.value)
        case ast.BinOp():
            node.left, node.right = _operand(node.left), _operand(node.right)
        case ast.Compare():
            node.left, *node.comparators = map(_operand, (node.left, *node.comparators))


def _update(node: ast.AugAssign) -> list[ast.stmt]:
    """Returns the statements that replace one such as `a += b`."""
    target = node.target
    node.value = _hook("updating", node.value, node.value)
    statements = [node, ast.Expr(_hook("updated", target, _SYMBOLS[type(node.op)]))]
    if isinstance(target, ast.Name):
        statements.insert(0, ast.Expr(_hook("operand", target, ast.Name(target.id, ast.Load()))))
    return [ast.copy_location(each, node) for each in statements]


class _Rewriter(ast.NodeTransformer):
    def __init__(self) -> None:
        self.blocks: list[Block] = []
        self._choices = 0
        #: Expressions that decide a statement, and so can't be recorded.
        self._tests: set[ast.AST] = set()

    def visit(self, node: ast.AST) -> Any:
        match node:
            case ast.pattern() | ast.arg() | ast.Constant() | ast.Name():
                return node
            case ast.AnnAssign():  # Annotations may be kept as text.
                node.value = node.value and self.visit(node.value)
                return node
            case ast.AugAssign() if type(node.op) in _SYMBOLS:
                self.generic_visit(node)
                return _update(node)
            case ast.If() | ast.While() | ast.Assert():
                self._tests.add(node.test)
            case ast.BoolOp() | ast.UnaryOp() if node in self._tests:
                self._tests.update(ast.iter_child_nodes(node))
                return self.generic_visit(node)
            case ast.Compare(ops=[_, _, *_]) if node not in self._tests and _is_plain_chain(node):
                self.generic_visit(node)
                return self._chain(node)
            case ast.IfExp() if _looks_pure(node.body, node.orelse):
                self.generic_visit(node)
                return self._choice("if", node.test, {True: node.body, False: node.orelse})
            case ast.BoolOp() if _looks_pure(*node.values[1:]):
                self.generic_visit(node)
                is_and = isinstance(node.op, ast.And)
                *tests, rest = node.values
                for test in reversed(tests):
                    rest = self._choice("and" if is_and else "or", test, {is_and: rest})
                return rest
        self.generic_visit(node)
        return self._expression(node) if isinstance(node, ast.expr) else self._statement(node)

    def _chain(self, node: ast.Compare) -> ast.expr:
        self._choices += 1
        site, left, pairs = self._choices, node.left, []
        for op, right in zip(node.ops, node.comparators, strict=True):
            pair = ast.Compare(left, [op], [_hook("keep", right, site, right)])
            pairs.append(self._expression(ast.copy_location(pair, node)))
            left = _hook("kept", right, site)
        rest = pairs.pop()
        for test in reversed(pairs):
            rest = self._choice("and", test, {True: rest})
        return _hook("end_chain", node, site, rest)

    def _choice(self, word: str, test: ast.expr, branches: dict[bool, ast.expr]) -> ast.expr:
        self._choices += 1
        site = self._choices
        guarded = [
            ast.IfExp(_hook("takes", test, site, answer), branch, ast.Constant(None))
            for answer, branch in branches.items()
        ]
        return _hook("choose", test, site, word, _hook("ask", test, site, test), *guarded)

    def _expression(self, node: ast.expr) -> ast.expr:
        _observe_operands(node)
        match node:
            case ast.Call():
                node.func = _hook("callee", node.func, node.func)
                _observe_dataset_keys(node)
            case ast.Compare(ops=[op]) if type(op) in _COMPARISONS:
                return _hook(_COMPARISONS[type(op)], node, node.left, *node.comparators)
            case ast.Compare() if any(isinstance(op, ast.Is | ast.IsNot) for op in node.ops):
                node.left, *node.comparators = (
                    _hook("inspected", each, each, "a chained comparison")
                    for each in (node.left, *node.comparators)
                )
            case ast.UnaryOp(op=ast.Not()):
                return _hook("not_", node, node.operand)
            case ast.BinOp(op=ast.Mod()):
                return _hook("modulo", node, node.left, node.right)
            case ast.Subscript(ctx=ast.Load()):
                return _hook("item", node, node.value, node.slice)
            case ast.Attribute() if node.attr.startswith("_"):
                node.value = _hook("inspected", node, node.value, f"`.{node.attr}`")
            case ast.FormattedValue():
                return _hook("formatted", node, node.value, node.conversion, node.format_spec or "")
            case ast.JoinedStr():
                return _hook("text", node, *node.values)
        return node

    def _statement(self, node: ast.AST) -> ast.AST:
        match node:
            case ast.Assign(targets=[ast.Tuple() | ast.List() as target]):
                node.value = _hook("unpack", target, node.value, _shape(target))
            case ast.For() | ast.comprehension(is_async=0) if _shape(node.target):
                node.iter = _hook("unpack_each", node.iter, node.iter, _shape(node.target))
            case ast.Expr(value=ast.Call()):
                node.value = _hook("discarded", node.value, node.value)
            case ast.Match():
                node.subject = _hook("subject", node.subject, node.subject)
            case ast.Try() | ast.TryStar():
                self._add_block("try", node, node.body)
                self._add_block("finally", node, node.finalbody)
            case ast.With():
                self._add_block("with", node, node.body)
                for each in node.items:
                    manager = each.context_expr
                    each.context_expr = _hook("entered", manager, manager, node.lineno)
        return node

    def _add_block(self, keyword: str, statement: ast.stmt, body: list[ast.stmt]) -> None:
        if body:
            lines = range(body[0].lineno, (body[-1].end_lineno or body[-1].lineno) + 1)
            self.blocks.append(Block(keyword, statement.lineno, lines))
