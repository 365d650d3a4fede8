"""Skips a completed pipeline call when a run resumes."""

from __future__ import annotations

from typing import Any, NamedTuple

from .._checkpoint.shard import freeze, thaw
from .._rng import get_rng_state, set_rng_state
from . import outputs
from .attach import ATTRIBUTE
from .variables import Variables, is_scalar


class SavedCall(NamedTuple):
    description: str
    loops: int  # of the run, up to the end of the call
    state: bytes


class Call:
    """Saves and restores the output of one run.call, and its effects on the pipeline and the random generators."""

    def __init__(self, pipe: Any, generators: list[Any], kwargs: dict[str, Any]) -> None:
        self.pipe, self.generators, self.kwargs = pipe, generators, kwargs

    def describe(self) -> str:
        """Includes the components' configurations, because a call that changes one cannot be skipped."""
        configs = {name: sorted((key, repr(value)) for key, value in config.items() if not key.startswith("_"))
                   for name, component in vars(self.pipe).items()
                   if isinstance(config := getattr(component, "config", None), dict)}
        scalars = {name: value for name, value in self.kwargs.items() if is_scalar(value)}
        return repr((type(self.pipe).__name__, sorted(scalars.items()), sorted(configs.items())))

    def track(self, run: object) -> None:
        ignored = [run, self.pipe, vars(self.pipe).get(ATTRIBUTE), *self.generators]
        self.attributes, self.arguments = Variables(vars(self.pipe), ignored), Variables(self.kwargs, ignored)

    def save(self, output: Any, max_bytes: int) -> bytes:
        """Raises TypeError if the call cannot be skipped."""
        if self.arguments.changed(self.kwargs):
            raise TypeError("the call modifies its arguments")
        encoded = outputs.Encoder(max_bytes).encode(output)
        # A scalar may be unchanged only because the previous gang has set it.
        scalars = {name: ("value", value) for name, value in vars(self.pipe).items() if is_scalar(value)}
        state = freeze({
            "output": encoded, "attributes": {**scalars, **self.attributes.save(vars(self.pipe))},
            "rng": get_rng_state(), "generators": [generator.get_state() for generator in self.generators],
        })
        if len(state) > max_bytes:
            raise TypeError("the output is too large")
        return state

    def restore(self, saved: SavedCall) -> Any:
        """Returns the output. Raises TypeError, before any change, if the call cannot be skipped."""
        if saved.description != self.describe():
            raise TypeError("the call has other arguments or another configuration")
        state = thaw(saved.state)
        output = outputs.decode(state["output"])
        Variables.restore(vars(self.pipe), state["attributes"])
        set_rng_state(state["rng"])
        for generator, generator_state in zip(self.generators, state["generators"]):
            generator.set_state(generator_state)
        return output
