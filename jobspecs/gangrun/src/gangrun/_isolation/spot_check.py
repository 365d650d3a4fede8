"""Notices that a successful run has changed the models, at a cost that does not depend on their size."""

from __future__ import annotations

import collections
import enum
import random
import weakref
from typing import Any, NamedTuple

from .search import Budget, find_models
from .state import ModelState

MODULES_PER_CLASS = 2  # as many as a pipeline has experts
WEIGHTED_MODULES = 24  # chosen at random; a LoRA changes about half of a transformer's
MAX_TENSORS = 64
MAX_OBJECTS = 2000  # in containers


class Change(enum.Enum):
    NONE = enum.auto()
    VALUES = enum.auto()  # of attributes or tensors
    STRUCTURE = enum.auto()  # the modules, or which of them have caches


class Finding(NamedTuple):
    change: Change
    # Weights have other values, or a further adapter is active. Unlike other changes, that is not lazy initialization.
    alters_results: bool = False


class SpotCheck:
    """Compares a fixed selection of modules with their state at the previous check.

    It shows a model that was loaded or replaced, a LoRA, a step cache and most lazy initialization. If it misses a change, the
    next stop finds it and closes the lane.
    """

    def __init__(self, loaded: Any, render: Any, complete: ModelState) -> None:
        self._loaded = loaded
        self._render = render
        self._offloaded = complete.offloaded
        self._selection = [weakref.ref(module) for module in _select(list(complete.modules.values()))]
        self._previous = self._describe()

    def check(self) -> Finding:
        before = self._previous
        now = self._describe()
        self._previous = now
        has_other_weights = any(now.weights.get(name, sample) != sample for name, sample in before.weights.items())
        alters_results = has_other_weights or not now.adapters <= before.adapters
        if now.structure != before.structure:
            return Finding(Change.STRUCTURE, alters_results)
        return Finding(Change.NONE if now.values == before.values else Change.VALUES, alters_results)

    def _describe(self) -> _PartialState:
        selected = [reference() for reference in self._selection]
        outermost = find_models(self._loaded, self._render, Budget(MAX_OBJECTS))
        return _PartialState([*selected, *sorted(outermost, key=id)], self._offloaded)


def _select(modules: list[Any]) -> list[Any]:
    """Returns some modules that have weights, and the outermost ones of each class."""
    weighted = [module for module in modules if vars(module).get("_parameters")]
    selected = random.Random(0).sample(weighted, min(len(weighted), WEIGHTED_MODULES))
    counts: collections.Counter[type] = collections.Counter()
    for module in modules:
        counts[type(module)] += 1
        if counts[type(module)] <= MODULES_PER_CLASS:
            selected.append(module)
    return selected


def _active_adapters(model: Any) -> list[str]:
    """Asks only the first of peft's layers, because a model switches them all together."""
    for layer in model.modules():
        if "_disable_adapters" in vars(layer):
            return [] if layer.disable_adapters else list(layer.active_adapters)
    return []


class _PartialState(ModelState):
    """Describes the given modules and pipelines, and only the identity of other modules."""

    def __init__(self, models: list[Any], offloaded: dict[int, bool]) -> None:
        self._selected = set(map(id, models))
        self._known_offloaded = offloaded
        self._others: set[int] = set()
        self._names: dict[int, tuple[int, str]] = {}  # the module and name of each parameter, by its ID
        self.weights: dict[object, int] = {}  # their samples, by module, name, dtype and shape
        self.adapters: set[str] = set()  # the names of peft's that are active
        super().__init__(models, Budget(MAX_OBJECTS))
        self.structure = (set(self.modules), set(self.cached), self._others)

    def visit_module(self, module: Any) -> list[Any]:
        if id(module) not in self._selected:
            self._others.add(id(module))
            self.values.append(id(module))
            return []
        if id(module) in self._known_offloaded:
            self.offloaded[id(module)] = self._known_offloaded[id(module)]
        attributes = vars(module)
        for name, parameter in attributes.get("_parameters", {}).items():
            self._names[id(parameter)] = id(module), name
        if attributes.get("peft_config"):
            self.adapters.update(_active_adapters(module))
        return super().visit_module(module)

    def checksum(self, tensor: Any) -> int:
        sample = super().checksum(tensor)
        if sample and id(tensor) in self._names:  # 0 means that its memory is freed
            self.weights[self._names[id(tensor)], tensor.dtype, tuple(tensor.shape)] = sample
        return sample

    def mark_offloaded(self, module: Any, holds_weights: bool) -> None:
        self.offloaded[id(module)] = holds_weights  # visit_module marks the selected submodules

    def read_tensors(self) -> None:
        del self.tensors[MAX_TENSORS:]
        super().read_tensors()
