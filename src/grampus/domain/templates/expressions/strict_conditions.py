"""Rewrites the conditions in a template, so that they use the functions of `strict_values`.

A condition is all of `when` and `where`. In other templates it is the test of an `if`, a
comparison, a `not`, a filter such as `select`, or a `range`, which decides how often something
happens. Everything else keeps Jinja's rules.
"""

from __future__ import annotations

from collections.abc import Container

from jinja2 import nodes
from jinja2.visitor import NodeTransformer

from grampus.domain.templates.expressions.strict_values import FILTERS, TESTS

#: The filters that keep some elements, with the position of the argument that names their test.
_SELECTING = {"select": 0, "reject": 0, "selectattr": 1, "rejectattr": 1}
OPERATORS = {"eq": "==", "ne": "!=", "gt": ">", "gteq": ">=", "lt": "<", "lteq": "<="}


def strict_name(name: str) -> str:
    """Returns the name of a strict filter or test. The space keeps users from writing it."""
    return f"strict {name}"


def has_condition(tree: nodes.Template) -> bool:
    return any(_is_condition(node) or _test_of(node) for node in tree.find_all(nodes.Node))


def make_strict(tree: nodes.Template, is_condition: bool) -> None:
    """`is_condition`: the whole template is one, and not only parts of it."""
    _Rewriter(is_condition).visit(tree, is_condition)


def _is_condition(node: nodes.Node) -> bool:
    if isinstance(node, nodes.Filter):
        return node.name in _SELECTING
    if isinstance(node, nodes.Test):
        return node.name in TESTS
    if isinstance(node, nodes.Call):
        return isinstance(node.node, nodes.Name) and node.node.name == "range"
    return isinstance(node, nodes.Not | nodes.Compare)


def _test_of(node: nodes.Node) -> nodes.Node | None:
    return node.test if isinstance(node, nodes.If | nodes.CondExpr | nodes.For) else None


def _checked(node: nodes.Node, check: str) -> nodes.Filter:
    return nodes.Filter(node, strict_name(check), [], [], None, None, lineno=node.lineno)


def _rename_argument(node: nodes.Filter, at: int, known: Container[str]) -> None:
    """Makes the filter or test strict that an argument names, as in `map('int')`."""
    match node.args[at : at + 1]:
        case [nodes.Const(value=str(name)) as argument] if name in known:
            argument.value = strict_name(name)


def _as_tests(node: nodes.Compare) -> nodes.Expr:
    """Returns `a < b < c` as `a < b and b < c`. `parse` has replaced single comparisons."""
    result, left = None, node.expr
    for operand in node.ops:
        name = strict_name(OPERATORS.get(operand.op, "in"))
        test: nodes.Expr = nodes.Test(left, name, [operand.expr], [], None, None, lineno=1)
        test = nodes.Not(test, lineno=1) if operand.op == "notin" else test
        result, left = test if result is None else nodes.And(result, test, lineno=1), operand.expr
    return result or left


class _Rewriter(NodeTransformer):
    def __init__(self, is_condition: bool) -> None:
        self._truth = "truth" if is_condition else "truth or presence"
        self._tests: set[int] = set()

    def visit(self, node: nodes.Node, inside: bool = False) -> nodes.Node:
        """`inside`: whether `node` is a part of a condition."""
        inside = inside or id(node) in self._tests or _is_condition(node)
        if (test := _test_of(node)) is not None:
            self._tests.add(id(test))
        self.generic_visit(node, inside)
        if (test := _test_of(node)) is not None:
            node.test = _checked(test, self._truth)  # type: ignore[attr-defined]
        return self._strict(node) if inside else node

    def _strict(self, node: nodes.Node) -> nodes.Node:
        match node:
            case nodes.And() | nodes.Or():
                node.left, node.right = (_checked(n, self._truth) for n in (node.left, node.right))
            case nodes.Add() | nodes.Mul() | nodes.Sub() | nodes.Div() | nodes.FloorDiv():
                node.left, node.right = (_checked(n, "summand") for n in (node.left, node.right))
            case nodes.Filter(name="round" | "abs", node=nodes.Node() as value):
                node.node = _checked(value, "summand")
            case nodes.Test(name="even" | "odd" | "divisibleby"):
                node.node = _checked(node.node, "summand")
            case nodes.Not():
                node.node = _checked(node.node, self._truth)
            case nodes.Compare():
                return _as_tests(node)
            case nodes.Test(name=name) if name in TESTS:
                node.name = strict_name(name)
            case nodes.Filter(name=name) if name in FILTERS:
                node.name = strict_name(name)
            case nodes.Filter(name="map"):
                _rename_argument(node, 0, FILTERS)
            case nodes.Filter(name=name) if name in _SELECTING:
                _rename_argument(node, _SELECTING[name], TESTS)
                if len(node.args) == _SELECTING[name]:
                    node.args.append(nodes.Const(strict_name(self._truth), lineno=node.lineno))
        return node
