"""The state in which every run must find the models."""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Iterator
from typing import Any

from .. import _offloading as offloading
from .._errors import describe
from .caches import reset_cache
from .search import Budget, find_models
from .spot_check import Change, Finding, SpotCheck
from .state import ModelState

# A table for each size changes a model in a few consecutive runs. A handwritten cache changes it in every run, so a new baseline
# would delay each of them, and no stop would match it.
MAX_RENEWALS_IN_A_ROW = 3


class Baseline:
    """Describes the models once they are loaded, and again after a successful run has changed them.

    Describing them takes time for each module and tensor, so only a spot check separates two successful runs.
    """

    def __init__(self, loaded: Any = None, render: Any = None) -> None:
        self._loaded = loaded
        self._render = render
        self._changes_in_a_row = 0
        self._unknown_caches: weakref.WeakKeyDictionary[Any, weakref.WeakSet[Any]] = weakref.WeakKeyDictionary()  # by model
        self._renew()

    def accept_run(self) -> bool:
        """Resets the caches after a successful run, and returns whether it is seen to have left other weights or a new adapter.

        Its changes stay, because they may be lazy initialization, or the program may rely on them.
        """
        change, alters_results = self._reset_and_check()
        self._changes_in_a_row = self._changes_in_a_row + 1 if change is Change.VALUES else 0
        if self._changes_in_a_row > MAX_RENEWALS_IN_A_ROW:
            self._is_outdated = True
        elif change is not Change.NONE or self._is_outdated:
            self._renew()
        return alters_results

    def difference(self) -> str:
        """Resets the caches after a run that ended early. Returns why the next run could be affected, or nothing."""
        self._unknown_caches.clear()
        if self._is_outdated:
            return "the previous runs left changes in a model"
        now = self._state if self._state.incomplete else self._inspect()
        if now.incomplete:
            return f"gangrun cannot compare the models: {now.incomplete}"
        if now.values != self._state.values:
            return "it or an earlier run left changes in a model"
        return ""

    def reset_unknown_caches(self, model: Any) -> None:
        """Resets the caches in those parts of a model that are not in the baseline, such as a run's own copy.

        It searches the model only once between two stops, because a complete pipeline call resets any cache that is added later.
        """
        if model not in self._unknown_caches:
            self._unknown_caches[model] = weakref.WeakSet(filter(reset_cache, self._unknown_modules(model)))
            return
        for module in self._unknown_caches[model]:
            reset_cache(module)

    def offload(self) -> None:
        """Takes the offloaded weights that a stopped run was using off the GPU."""
        for module in self._state.hooked.values():
            offloading.offload(module)

    def _unknown_modules(self, model: Any) -> Iterator[Any]:
        pending = [model]
        seen = set()
        for module in pending:
            if id(module) in seen or id(module) in self._state.modules:
                continue
            seen.add(id(module))
            yield module
            pending += module.children()

    def _reset_and_check(self) -> Finding:
        with contextlib.suppress(Exception):  # the complete inspection records the error
            for module in self._state.cached.values():
                reset_cache(module)
            if self._spot_check:
                return self._spot_check.check()
        return Finding(Change.STRUCTURE)

    def _renew(self) -> None:
        self._state = self._inspect()
        self._is_outdated = False
        self._spot_check: SpotCheck | None = None
        with contextlib.suppress(Exception):  # the search has failed in the inspection too
            self._spot_check = SpotCheck(self._loaded, self._render, self._state)

    def _inspect(self) -> ModelState:
        search = Budget()
        try:
            models = find_models(self._loaded, self._render, search)
        except Exception as e:
            state = ModelState([])
            state.incomplete = describe(e)
            return state
        state = ModelState(sorted(models, key=id))
        state.incomplete = state.incomplete or search.exceeded
        return state
