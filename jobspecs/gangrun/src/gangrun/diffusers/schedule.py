"""Keeps the noise schedule of large videos from collapsing.

LTX extrapolates its shift, mu, from the number of tokens without a limit. From about 6 s of 1080p, float32 rounds the shifted
sigmas to 1, and most steps do nothing. The exact schedule converges, because it is then stretched to end at shift_terminal.
"""

import copy

import numpy
from diffusers import DiffusionPipeline, FlowMatchEulerDiscreteScheduler

MAX_FLOAT32_MU = 8  # up to here, the schedule equals diffusers' bit for bit
CONVERGED_MU = 20


class PreciseScheduler(FlowMatchEulerDiscreteScheduler):
    def time_shift(self, mu: float, sigma: float, t: numpy.ndarray) -> numpy.ndarray:
        if mu <= MAX_FLOAT32_MU or self.config.time_shift_type != "exponential":
            return super().time_shift(mu, sigma, t)
        shifted = super().time_shift(min(mu, CONVERGED_MU), sigma, t.astype(numpy.float64))
        if not self.config.shift_terminal and len(numpy.unique(shifted.astype(numpy.float32))) < len(numpy.unique(t)):
            raise ValueError("the video is too large for the model's noise schedule")
        return shifted

    def stretch_shift_to_terminal(self, t: numpy.ndarray) -> numpy.ndarray:
        return t if len(t) == 1 else super().stretch_shift_to_terminal(t)  # it would divide by zero


def keep_precision(pipe: DiffusionPipeline) -> None:
    """The pipeline must be the run's own copy."""
    if type(pipe.scheduler) is FlowMatchEulerDiscreteScheduler and pipe.scheduler.config.use_dynamic_shifting:
        vars(pipe)["scheduler"] = copy.copy(pipe.scheduler)
        pipe.scheduler.__class__ = PreciseScheduler
