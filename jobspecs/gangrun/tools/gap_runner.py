"""The program that bench_gap.py measures. It records when a video reaches its model, and when it ends.

    gap_runner.py EVENTS_FILE weights MIB           that many weights, and a render that does nothing
    gap_runner.py EVENTS_FILE tensors DIRECTORY     a saved pipeline, and the same render
    gap_runner.py EVENTS_FILE diffusers DIRECTORY   a saved pipeline in gangrun-diffusers
"""

import atexit
import functools
import gc
import sys
import time
from typing import Any

import torch

import gangrun

TENSOR_MIB = 4
EVENTS_FILE, KIND, SOURCE = sys.argv[1:]


def record(event: str, *_: Any) -> None:
    with open(EVENTS_FILE, "a") as file:
        print(event, time.process_time(), time.monotonic(), file=file)


def load_weights() -> torch.nn.Module:
    count = int(SOURCE) // TENSOR_MIB
    return torch.nn.ParameterList(torch.ones(TENSOR_MIB << 20, dtype=torch.uint8).view(torch.float32) for _ in range(count))


def load_pipeline() -> Any:
    from diffusers import DiffusionPipeline

    return DiffusionPipeline.from_pretrained(SOURCE)


def render_nothing(_: Any, run: gangrun.Run) -> None:
    record("start")
    try:
        for step in (1, 2):
            run.step(step, 2, {})
    finally:
        record("end")


def serve_diffusers() -> None:
    from gangrun.diffusers import render as runner

    def load() -> runner.Loaded:
        loaded = runner.load(gangrun.Model("bench", dir=SOURCE))
        runner.wake(loaded)
        loaded.pipe.text_encoder.register_forward_pre_hook(functools.partial(record, "start"))
        return loaded

    def render(loaded: runner.Loaded, run: gangrun.Run) -> str | None:
        try:
            return runner.render(loaded, run)
        finally:
            record("end")

    atexit.register(gc.unfreeze)  # as in runner.main
    gangrun.serve(load, render)


if KIND == "diffusers":
    serve_diffusers()
else:
    gangrun.serve(load_weights if KIND == "weights" else load_pipeline, render_nothing)
