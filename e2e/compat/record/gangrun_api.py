"""Prints the public API of gangrun, one fact per line. A compatible change only adds lines.

Usage: python3 gangrun_api.py DIRECTORY

DIRECTORY is the package.
"""

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path


def function_facts(name: str, node: ast.FunctionDef) -> Iterator[str]:
    positional = node.args.posonlyargs + node.args.args
    required = len(positional) - len(node.args.defaults)
    keywords = list(zip(node.args.kwonlyargs, node.args.kw_defaults, strict=True))
    is_property = any(ast.unparse(decorator) in ("property", f"{node.name}.setter") for decorator in node.decorator_list)
    if is_property:
        yield name
        return
    yield f"{name} requires ({', '.join([a.arg for a in positional[:required]] + [a.arg for a, d in keywords if d is None])})"
    for position, (argument, default) in enumerate(zip(positional[required:], node.args.defaults, strict=True), required):
        yield f"{name} argument {position} is {argument.arg}={ast.unparse(default)}"
    yield from (f"{name} keyword {a.arg}={ast.unparse(d)}" for a, d in keywords if d is not None)


def class_facts(node: ast.ClassDef) -> Iterator[str]:
    yield from (f"{node.name} extends {ast.unparse(base)}" for base in node.bases)
    fields = [field for field in node.body if isinstance(field, ast.AnnAssign) and ast.unparse(field.target)[0] != "_"]
    for position, field in enumerate(fields):
        default = "=" + ast.unparse(field.value) if field.value else ""
        yield f"{node.name} field {position} is {ast.unparse(field.target)}{default}"
    for method in node.body:
        # Programs construct exceptions, but receive the other objects.
        if isinstance(method, ast.FunctionDef) and (method.name[0] != "_" or method.name == "__init__" and node.bases):
            yield from function_facts(f"{node.name}.{method.name}", method)
    for target in ast.walk(node):
        if isinstance(target, ast.Attribute) and isinstance(target.ctx, ast.Store) and ast.unparse(target.value) == "self":
            if target.attr[0] != "_":
                yield f"{node.name}.{target.attr}"


def facts(module: ast.Module) -> Iterator[str]:
    assigned = {ast.unparse(node.targets[0]): node.value for node in module.body if isinstance(node, ast.Assign)}
    public = ast.literal_eval(assigned["__all__"])
    yield from public
    for node in module.body:
        if isinstance(node, ast.FunctionDef) and node.name in public:
            yield from function_facts(node.name, node)
        elif isinstance(node, ast.ClassDef) and node.name in public:
            yield from class_facts(node)


def main(directory: Path) -> None:
    found = set(facts(ast.parse("\n".join(module.read_text() for module in directory.glob("*.py")))))
    testing = ast.parse("\n".join(module.read_text() for module in directory.glob("testing/*.py")))
    found.update("testing." + fact for fact in facts(testing))
    for module in directory.glob("**/*.py"):
        found.update(re.findall(r'"(--[a-z-]+|GANG(?:RUN|D)_[A-Z_]+)"', module.read_text()))
    print("\n".join(sorted(found)))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
