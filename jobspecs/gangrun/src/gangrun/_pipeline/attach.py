"""Connects a pipeline to a run, and undoes that when the run ends."""

from __future__ import annotations

import copy
import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

from .._attempt import Attempt
from .._isolation.baseline import Baseline
from .._isolation.search import imported_classes

ATTRIBUTE = "_gangrun"  # of an attached pipeline: the function that decides whether it skips a step


def attach(attempt: Attempt, baseline: Baseline, pipe: Any, skips: Callable[[FrameType], bool]) -> None:
    """Makes the pipeline call skips with its loop's frame before each step. The caches in the baseline are already reset."""
    _override_interrupt(pipe)
    if ATTRIBUTE not in vars(pipe):
        attempt.cleanup.callback(vars(pipe).pop, ATTRIBUTE, None)
    kinds = imported_classes("diffusers.models.modeling_utils.ModelMixin")
    models: list[Any] = [part for part in vars(pipe).values() if isinstance(part, kinds)]
    for model in models:
        baseline.reset_unknown_caches(model)
    configs = CallConfigs(models)
    attempt.cleanup.callback(configs.restore)

    def before_step(frame: FrameType, interrupted: bool) -> bool:
        configs.before_step()
        if interrupted:
            return True
        skipped = skips(frame)
        attempt.has_skipped_steps |= skipped
        return skipped

    vars(pipe)[ATTRIBUTE] = before_step


def copy_scheduler(attempt: Attempt, pipe: Any) -> None:
    """The solver works on a copy, so that the next gang finds it as it was loaded."""
    original, pipe.scheduler = pipe.scheduler, copy.deepcopy(pipe.scheduler)
    attempt.cleanup.callback(setattr, pipe, "scheduler", original)


class CallConfigs:
    """Undoes what a pipeline call stores in its models' configuration before its loop, such as SkyReels' causal_block_size."""

    def __init__(self, models: list[Any]) -> None:
        self.models = models
        self.before = self.read()
        self.in_loop: list[Any] = []

    def read(self) -> list[Any]:
        return [vars(model).get("_internal_dict") for model in self.models]

    def before_step(self) -> None:
        self.in_loop = self.in_loop or self.read()

    def restore(self) -> None:
        for model, before, in_loop, now in zip(self.models, self.before, self.in_loop, self.read()):
            if before and in_loop is not before:  # a later change is the program's
                later = {key: value for key, value in now.items() if key not in in_loop or value is not in_loop[key]}
                model._internal_dict = type(before)({**before, **later}) if later else before


def _override_interrupt(pipe: Any) -> None:
    """Gives the pipeline a subclass of its own, because a property cannot be overridden on an instance."""
    loaded = type(pipe)
    if hasattr(loaded, "_gangrun_asks"):
        return
    if not isinstance(getattr(loaded, "interrupt", None), property):
        raise TypeError(f"{loaded.__name__} has no interrupt property, so its loop cannot be resumed: "
                        "call run.step directly")

    def interrupt(self: Any) -> Any:
        before_step, interrupted = vars(self).get(ATTRIBUTE), loaded.interrupt.fget(self)
        return before_step(sys._getframe(1), interrupted) if before_step else interrupted

    pipe.__class__ = type(loaded.__name__, (loaded,), {
        "__module__": loaded.__module__, "__doc__": loaded.__doc__, "interrupt": property(interrupt), "_gangrun_asks": True,
    })
