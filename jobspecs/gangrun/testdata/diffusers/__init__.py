"""An imitation of what render.py uses of diffusers: a small sampler that is called in the same way.

What the real ones do, and what makes resuming hard, is here too: the solver keeps its history in attributes, some of which
only a step makes; set_timesteps empties it; the loop takes the timesteps once, and counts its steps from the first; noise is
drawn from the generator before and during the loop, and from the process's own random numbers. Numbers are tensors where
torch is installed, else lists.
"""

import hashlib
import random
import sys
import time

import torch


def mix(*terms):
    """The weighted sum of tensors, or of lists."""
    if isinstance(terms[0][1], list):
        return [sum(w * x for (w, _), x in zip(terms, column)) for column in zip(*(v for _, v in terms))]
    return sum(w * v for w, v in terms)


class Scheduler:
    """A solver of second order, with noise."""

    order = 1

    def __init__(self):
        self._internal_dict = {"kind": object()}  # the configuration is no state
        self.timesteps = self.sigmas = self._step_index = self._begin_index = None
        self.model_outputs, self.timestep_list, self.lower_order_nums, self.last_sample = [None, None], [None, None], 0, None

    def set_timesteps(self, steps, device=None):
        self.timesteps = torch.tensor([1000 - 1000 * i // steps for i in range(steps)])
        self.sigmas = [1 - i / steps for i in range(steps + 1)]
        self.model_outputs, self.lower_order_nums, self.last_sample = [None, None], 0, None
        self._step_index = self._begin_index = None

    def set_begin_index(self, index=0):
        self._begin_index = index

    def step(self, output, timestep, sample, generator=None, return_dict=True):
        if self._step_index is None:
            self._step_index = self._begin_index
        if self.last_sample is not None:  # the corrector
            sample = mix((0.9, sample), (0.1, self.last_sample), (0.01 * self.this_order, output))
        self.model_outputs = [self.model_outputs[1], output]
        self.timestep_list = [self.timestep_list[1], timestep]
        self.this_order = min(2, self.lower_order_nums + 1, len(self.timesteps) - self._step_index)
        h = self.sigmas[self._step_index] - self.sigmas[self._step_index + 1]
        slope = output if self.this_order == 1 else mix((1.5, output), (-0.5, self.model_outputs[0]))
        self.last_sample = sample
        self.lower_order_nums = min(2, self.lower_order_nums + 1)
        self._step_index += 1
        noise = torch.randn(len(sample), generator=generator)
        return (mix((1, sample), (-h, slope), (0.05 * h, noise), (0.01 * h * random.random(), noise)),)


class Transformer:
    """A model that can be told by the prompt to be slow, or to fail."""

    def __init__(self):
        self.ranks = 1

    def enable_parallelism(self, *, config):
        self.ranks = config.ulysses_degree

    def __call__(self, latents, timestep, prompt, number):
        if f"sleep in step {number}" in prompt:
            say("asleep")
            time.sleep(3600)
        if f"compute in step {number}" in prompt:
            say("asleep")
            while True:
                latents = mix((1, latents))
        if f"swallow in step {number}" in prompt:
            try:
                say("asleep")
                time.sleep(3600)
            except BaseException:
                say("swallowed")
            time.sleep(3600)
        if f"exhaust memory in step {number}" in prompt:
            raise torch.OutOfMemoryError("no room for 720p")
        if f"break the GPU in step {number}" in prompt:
            raise RuntimeError("CUDA error: an illegal memory access was encountered")
        if f"lose a peer in step {number}" in prompt:
            raise ConnectionResetError("rank 1 is gone")
        if f"overflow in step {number}" in prompt:
            return mix((float("inf"), latents))
        weight = int.from_bytes(hashlib.sha256(prompt.encode()).digest()[:2], "big") / 65536
        return mix((0.5 + weight, latents), (float(timestep) / 1000, latents))


def say(word):
    print(word, file=sys.stderr, flush=True)


class ContextParallelConfig:
    def __init__(self, ulysses_degree):
        self.ulysses_degree = ulysses_degree


class Output:
    def __init__(self, frames):
        self.frames = frames


class DiffusionPipeline:
    @classmethod
    def from_pretrained(cls, model, torch_dtype):
        if model == "missing":
            raise OSError("there is no model missing")
        return WanImageToVideoPipeline() if "I2V" in model else WanPipeline()


class WanPipeline:
    def __init__(self):
        self.transformer, self.transformer_2, self.scheduler = Transformer(), None, Scheduler()

    def to(self, device):
        return self

    @property
    def interrupt(self):
        return self._interrupt

    def __call__(self, prompt, negative_prompt, width, height, num_frames, num_inference_steps, guidance_scale, output_type,
                 generator=None, latents=None, callback_on_step_end=None):
        self._interrupt = False
        self.scheduler.set_timesteps(num_inference_steps, device="cuda")
        timesteps = self.scheduler.timesteps
        if latents is None:
            latents = torch.randn(num_frames, generator=generator)
        self.scheduler.set_begin_index(0)
        for i, t in enumerate(timesteps):
            if self.interrupt:
                continue
            output = self.transformer(latents, t, prompt, i + 1)
            latents = self.scheduler.step(output, t, latents, generator=generator, return_dict=False)[0]
            if callback_on_step_end is not None:
                outputs = callback_on_step_end(self, i, t, {"latents": latents})
                latents = outputs.pop("latents", latents)
        return Output([latents])


class WanImageToVideoPipeline(WanPipeline):
    def __call__(self, image, prompt, **arguments):
        return super().__call__(f"{prompt}, from {image}", **arguments)
