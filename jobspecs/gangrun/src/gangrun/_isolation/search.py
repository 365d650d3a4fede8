"""Finds the models that a program can reach."""

from __future__ import annotations

import argparse
import collections
import contextlib
import functools
import gc
import heapq
import os
import sys
from types import CellType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any

from .._interrupt import is_core
from .._settings import limit

SETTING = "GANGRUN_COMPARE_OBJECTS"


def imported_classes(*names: str) -> tuple[type, ...]:
    """Returns those of the named classes whose modules are imported."""
    found = (getattr(sys.modules.get(module), name, None) for module, _, name in (full.rpartition(".") for full in names))
    return tuple(filter(None, found))


@functools.lru_cache(maxsize=4096)
def origin_of(module: Any) -> str:
    """Returns "runtime" for the modules of Python, torch and gangrun, "library" for other installed ones, or else "program"."""
    package = str(module).partition(".")[0]
    path = getattr(sys.modules.get(package), "__file__", None) or ""
    if is_core(module) or package in ("torch", *sys.builtin_module_names):
        return "runtime"
    if package == "gangrun":  # a shipped runner
        return "program"
    if "site-packages" in path or "dist-packages" in path or package in ("diffusers", "transformers"):
        return "library"
    return "runtime" if path.startswith(os.path.dirname(os.__file__) + os.sep) else "program"


def members_of(value: Any) -> list[Any] | None:
    """Returns what a container, closure or object holds, or None for the runtime's objects."""
    kind = type(value)
    if issubclass(kind, dict):
        return [*dict.keys(value), *dict.values(value)]
    if kind is FunctionType:
        if origin_of(value.__globals__.get("__name__")) == "runtime":
            return [getattr(value, "__wrapped__", None)]  # as under @torch.no_grad()
        return [value.__closure__, value.__defaults__]
    if issubclass(kind, (type, ModuleType)):
        return None
    holders = (list, tuple, set, collections.deque, CellType, MethodType, functools.partial, SimpleNamespace, argparse.Namespace)
    if not issubclass(kind, holders) and origin_of(kind.__module__) == "runtime":
        return None
    if kind.__dictoffset__:
        with contextlib.suppress(Exception):  # a proxy may raise anything
            object.__getattribute__(value, "__dict__")  # Python creates it on first use, which changes the referents
    return gc.get_referents(value) if gc.is_tracked(value) or kind is tuple else None


class Budget:
    """Limits the work of one inspection of the models."""

    def __init__(self, max_objects: int | None = None) -> None:
        self.max_objects = limit(SETTING) if max_objects is None else max_objects
        self.spent = 0
        self.exceeded = ""

    def objects(self, members: list[Any]) -> list[Any]:
        """Returns the members of a container, or nothing if they are too many."""
        if self.spent + len(members) > self.max_objects:
            self.exceeded = f"the program's state exceeds {SETTING} ({self.max_objects})"
            return []
        self.spent += len(members)
        return members


def find_models(loaded: Any, render: Any, budget: Budget) -> list[Any]:
    """Returns the outermost torch modules and pipelines that the program's values and variables lead to."""
    kinds = imported_classes("torch.nn.Module", "diffusers.pipelines.pipeline_utils.DiffusionPipeline")
    own = str(getattr(getattr(render, "func", render), "__module__", "")).partition(".")[0]
    # The members of small containers come first, so that a data set cannot use up the budget before the models are found.
    models, pending, seen = [], [(1, 0, 0, loaded), (1, 0, 1, render)] if kinds else [], set()
    while pending:
        fan_out, _, _, value = heapq.heappop(pending)
        if id(value) in seen:
            continue
        seen.add(id(value))
        if issubclass(type(value), kinds):
            models.append(value)
        else:
            members = members_of(value) or []
            if issubclass(type(value), (FunctionType, ModuleType, type)):
                scope = value.__globals__ if type(value) is FunctionType else object.__getattribute__(value, "__dict__")
                module = str(scope.get("__module__") or scope.get("__name__", "builtins"))
                if origin_of(module) == "program" or module.partition(".")[0] == own and not is_core(module):
                    members += [scope] if type(scope) is dict else scope.values()
            elif type(value) is type(origin_of):  # an lru_cache
                members = gc.get_referents(value)
            members = budget.objects(list(filter(gc.is_tracked, members)))
            if type(value) is not dict or "__builtins__" not in value:  # a module's variables are not a data set
                fan_out *= len(members)
            for i, member in enumerate(members):
                heapq.heappush(pending, (fan_out, len(seen), i, member))
    return models
