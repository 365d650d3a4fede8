"""Saves and restores the state of one denoising loop."""

from __future__ import annotations

import collections
import ctypes
import sys
from types import FrameType
from typing import Any

from .._checkpoint.shard import State
from .._checkpoint.values import Packer
from .._errors import Error
from .._rng import get_rng_state, set_rng_state
from .aliases import View, find_view, mutable_parts, restore_view
from .liveness import live_variables
from .variables import Variables, is_scalar, solver_state


class LoopState:
    """Create it when the loop first reads interrupt. By then the solver's history is empty, and the noise is drawn.

    State is whatever changes from then on in the pipeline's attributes or the loop's variables. A variable that the loop
    creates is state if a later step may read it, such as the embeddings that LTX-2 splits in its first step.
    """

    def __init__(self, pipe: Any, generators: list[Any], frame: FrameType, ignored: list[Any], stale: dict[str, Any]) -> None:
        """stale holds the temporaries of the previous chunk's last step, which are still bound."""
        self.pipe, self.generators, self.frame = pipe, generators, frame
        self.ignored = [*ignored, pipe, pipe.scheduler, *generators]
        self.step_offset = frame.f_lasti
        self.locals = self.track({name: value for name, value in frame.f_locals.items() if stale.get(name, self) is not value})
        self.attributes = self.track(vars(pipe))

    def track(self, variables: Any) -> Variables:
        return Variables(variables, self.ignored)

    def temporaries(self) -> dict[str, Any]:
        return {name: value for name, value in self.frame.f_locals.items()
                if name not in self.locals.before and not is_scalar(value)}

    def save(self, latents: Any, replaced: dict[str, Any]) -> State:
        """replaced holds the callback's results, which the loop has yet to assign. Raises TypeError for unsupported state."""
        variables = {**self.frame.f_locals, **replaced}
        if not any(value is latents for value in variables.values()):
            raise TypeError(f"{type(self.pipe).__name__} does not keep its latents in the function that reads self.interrupt")
        copies, views = self._created(variables)
        variables = {**self.locals.without_new(variables), **copies}
        latents = variables.pop("latents", None)
        return {
            "latents": latents, "solver": solver_state(self.pipe.scheduler), "rng": get_rng_state(),
            "generators": [g.get_state() for g in self.generators],
            "locals": self.locals.save(variables), "attributes": self.attributes.save(vars(self.pipe)), "views": views,
        }

    def _created(self, variables: dict[str, Any]) -> tuple[dict[str, Any], dict[str, View]]:
        """Returns the live variables that the loop has created: those that a copy can replace, and views of older ones.

        The analysis overestimates. If an omitted variable is needed after all, it is unbound, and the checkpoint is refused.
        """
        live = live_variables(self.frame.f_code, self.step_offset)
        created = {name: value for name, value in variables.items() if name in live and name not in self.locals.before}
        older = self.locals.without_new(variables)
        values = (*older.values(), *created.values(), vars(self.pipe), vars(self.pipe.scheduler))
        owners = collections.Counter(part for value in values for part in mutable_parts(value))
        copies = {name: value for name, value in created.items()
                  if all(owners[part] == 1 for part in mutable_parts(value)) and _can_pack(value)}
        return copies, {name: view for name, value in created.items() if (view := find_view(value, older))}

    def restore(self, saved: State) -> None:
        variables = self.frame.f_locals
        state = dict(saved["locals"])
        if saved["latents"] is not None:
            state["latents"] = ("value", saved["latents"])
        code = self.frame.f_code
        if unknown := ", ".join(sorted(state.keys() - {*variables, *code.co_varnames, *code.co_cellvars})):
            raise Error("bad_checkpoint", f"the checkpoint is from a different denoising loop: this one has no {unknown}")
        Variables.restore(variables, state)
        for name, view in saved["views"].items():
            variables[name] = restore_view(view, variables)
        if sys.version_info < (3, 13):  # from then on f_locals writes through (PEP 667)
            ctypes.pythonapi.PyFrame_LocalsToFast(ctypes.py_object(self.frame), ctypes.c_int(0))
        Variables.restore(vars(self.pipe), saved["attributes"])
        vars(self.pipe.scheduler).update(saved["solver"])
        set_rng_state(saved["rng"])
        for generator, state in zip(self.generators, saved["generators"]):
            generator.set_state(state)


def _can_pack(value: Any) -> bool:
    try:
        Packer().pack(value)
    except TypeError:
        return False
    return True
