"""A gangrun program with stages, chunks and a step cache, in the form of diffusers pipelines. Integer results suit every CPU.

Usage: python runner.py undisturbed|save|resume DIR

Runs every case, and prints each one's result and the steps that it computed, as JSON. DIR holds the compressed checkpoints.
"""

import contextlib
import dataclasses
import json
import lzma
import random
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy
import torch
from diffusers.hooks import HookRegistry
from diffusers.hooks.pyramid_attention_broadcast import PyramidAttentionBroadcastHook
from diffusers.utils import BaseOutput
from PIL import Image

import gangrun

STEPS = 3  # of each loop
computed: list[str] = []


@dataclasses.dataclass
class Output(BaseOutput):
    latents: torch.Tensor
    frames: numpy.ndarray
    images: list[Image.Image]


class Scheduler:
    """A multistep solver: each step depends on the previous one."""

    def set_timesteps(self, steps: int) -> None:
        self.timesteps, self.previous = torch.arange(steps), torch.tensor(0)

    def step(self, latents: torch.Tensor) -> torch.Tensor:
        result, self.previous = (3 * latents + self.previous) % 65521, latents
        return result


class Pipeline:
    """Its result depends on every kind of state that a checkpoint holds."""

    def __init__(self) -> None:
        self.scheduler, self._guidance = Scheduler(), 0
        self.attention = torch.nn.Identity()

    @property
    def interrupt(self) -> bool:
        return False

    def __call__(
        self, name: str, latents: torch.Tensor, generator: torch.Generator, callback_on_step_end: Any, n_iter: int = 1
    ) -> Output:
        for chunk in range(n_iter):
            self.scheduler.set_timesteps(STEPS)
            momentum = torch.zeros_like(latents)
            for i, timestep in enumerate(self.scheduler.timesteps):
                if self.interrupt:
                    continue
                computed.append(f"{name} {chunk}.{i}")
                self._guidance += random.getrandbits(8) + int(numpy.random.randint(256)) + int(torch.randint(256, ()))
                momentum = momentum + torch.randint(256, latents.shape, generator=generator)
                latents = self.scheduler.step(self.attention(latents) + momentum + self._guidance)
                callback_on_step_end(self, i, timestep, {"latents": latents})
            latents = latents.flip(0)
        computed.append(f"{name} decode")
        return Output(latents, latents.numpy().T, [Image.fromarray(latents.numpy().astype("uint8"))])


def stages(pipe: Pipeline, run: gangrun.Run, noise: torch.Tensor, generator: torch.Generator) -> Output:
    run.expect_steps(2 * STEPS)
    draft = run.call(pipe, generator, name="draft", latents=noise)
    latents = draft.latents + torch.tensor(draft.frames.T + numpy.asarray(draft.images[0]))
    return run.call(pipe, generator, name="refine", latents=latents)


def chunks(pipe: Pipeline, run: gangrun.Run, noise: torch.Tensor, generator: torch.Generator) -> Output:
    return pipe("chunk", noise, n_iter=3, **run.diffusers(pipe, generator))


def cached(pipe: Pipeline, run: gangrun.Run, noise: torch.Tensor, generator: torch.Generator) -> Output:
    """Every step reuses the first step's attention."""
    hook = PyramidAttentionBroadcastHook((0, 2), STEPS, current_timestep_callback=lambda: 1)
    HookRegistry.check_if_exists_or_initialize(pipe.attention).register_hook(hook, "broadcast")
    return pipe("cached", noise, **run.diffusers(pipe, generator))


# Each case has a program, and the step of its checkpoint.
CASES = {"first-stage": (stages, 2), "second-stage": (stages, 4), "third-chunk": (chunks, 7), "step-cache": (cached, 1)}


def attempt(program: Callable[..., Output], flags: list[str]) -> dict[str, Any]:
    outcome: dict[str, Any] = {}

    def render(pipe: Pipeline, run: gangrun.Run) -> None:
        computed.clear()
        output = program(pipe, run, torch.arange(6).reshape(2, 3), torch.Generator().manual_seed(1))
        outcome.update(result=output.latents.flatten().tolist(), computed=computed.copy())

    sys.argv[1:] = flags
    with contextlib.suppress(SystemExit), contextlib.redirect_stdout(sys.stderr):
        gangrun.serve(lambda model: Pipeline(), render, model="toy")
    return outcome or sys.exit("the run failed")


def main(mode: str, directory: str) -> None:
    outcomes = {}
    for name, (program, step) in CASES.items():
        with tempfile.TemporaryDirectory() as out:
            stored, shard = Path(directory, name + ".gangrun.xz"), Path(out, "shard")
            if mode == "resume":
                shard.write_bytes(lzma.decompress(stored.read_bytes()))
            flags = {"undisturbed": [], "save": ["--checkpoint-at", str(step)], "resume": ["--resume", str(shard)]}
            outcomes[name] = attempt(program, ["--out", out, *flags[mode]])
            if mode == "save":
                stored.write_bytes(lzma.compress(next(Path(out).glob("*.gangrun")).read_bytes()))
    print(json.dumps(outcomes))


if __name__ == "__main__":
    main(*sys.argv[1:])
