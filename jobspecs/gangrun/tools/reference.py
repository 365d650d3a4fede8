"""Builds docs/reference/gangrun.md from the public docstrings."""

import ast
from collections.abc import Iterator
from pathlib import Path


def signature(function: ast.FunctionDef) -> str:
    for argument in ast.walk(function.args):
        if isinstance(argument, ast.arg):
            argument.annotation = None
    function.args.args = [argument for argument in function.args.args if argument.arg != "self"]
    return f"({ast.unparse(function.args)})"


def section(node: ast.FunctionDef | ast.ClassDef, level: int, prefix: str = "") -> Iterator[str]:
    yield f"{'#' * level} {prefix}{node.name}"
    methods = [member for member in node.body if isinstance(member, ast.FunctionDef)]
    if isinstance(node, ast.FunctionDef) and "property" not in map(ast.unparse, node.decorator_list):
        yield f"`{node.name}{signature(node)}`"
    elif node.name in ("Error", "Lane"):  # programs receive the other objects
        yield from (f"`{node.name}{signature(method)}`" for method in methods if method.name == "__init__")
    if not (text := ast.get_docstring(node)):
        raise SystemExit(f"{node.name} has no docstring")
    yield text
    for method in methods:
        if not method.name.startswith("_") and f"{method.name}.setter" not in map(ast.unparse, method.decorator_list):
            yield from section(method, level + 1, f"{node.name}.")


def package(directory: Path, name: str, level: int) -> Iterator[str]:
    modules = {path.stem: ast.parse(path.read_text()) for path in directory.glob("*.py")}
    yield from (f"{'#' * level} {name}", ast.get_docstring(modules["__init__"]) or "")
    assigned = {ast.unparse(node.targets[0]): node.value for node in modules["__init__"].body if isinstance(node, ast.Assign)}
    defined = {node.name: node for module in modules.values() for node in module.body
               if isinstance(node, ast.FunctionDef | ast.ClassDef)}
    for public in ast.literal_eval(assigned["__all__"]):
        yield from section(defined[public], level + 1)


def page(sources: Path) -> str:
    return "\n\n".join([*package(sources, "gangrun", 1), *package(sources / "testing", "gangrun.testing", 2)]) + "\n"
