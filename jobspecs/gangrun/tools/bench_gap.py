"""Measures how long a lane's model is idle between two videos, and how soon a cancel is answered. Run `make bench-gap`."""

import itertools
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import diffusers
import transformers

from gangrun.diffusers import tiny_model
from gangrun.testing import Lane

RUNNER = Path(__file__).with_name("gap_runner.py")
VIDEOS = 21
PARAMS = {"prompt": "a boat", "width": 16, "height": 16, "frames": 1, "steps": 2}
ENVIRONMENT = {"OMP_NUM_THREADS": "1", "GANGRUN_DEVICE": "cpu", "HF_HUB_OFFLINE": "1", "TQDM_DISABLE": "1"}
ROW = "{:<48} {:>8} {:>8} {:>9} {:>8} {:>6}"


class Event(NamedTuple):
    name: str
    cpu_ms: float
    wall_ms: float


def save_wan_a14b(directory: Path) -> int:
    """Saves a pipeline with the modules of Wan 2.2 A14B, but narrow ones. Returns its number of tensors."""
    tiny = tiny_model.wan()
    text_config = tiny.text_encoder.config.to_dict() | {"num_layers": 24}
    models = {
        "transformer": diffusers.WanTransformer3DModel.from_config(tiny.transformer.config, num_layers=40),
        "transformer_2": diffusers.WanTransformer3DModel.from_config(tiny.transformer.config, num_layers=40),
        "text_encoder": transformers.UMT5EncoderModel(transformers.UMT5Config.from_dict(text_config)),
        "vae": diffusers.AutoencoderKLWan(base_dim=4),
    }
    tiny_model.wan(**models).save_pretrained(directory)
    return sum(len(model.state_dict()) for model in models.values())


def read_events(path: Path) -> list[Event]:
    lines = map(str.split, path.read_text().splitlines())
    return [Event(name, 1000 * float(cpu), 1000 * float(wall)) for name, cpu, wall in lines]


def measure(title: str, kind: str, source: object, step_caches: Sequence[str] = ("off",)) -> str:
    """Returns a row of the table. The videos use the step caches in turn."""
    orders = (PARAMS | {"step_cache": cache} for cache in itertools.cycle(step_caches))
    with tempfile.NamedTemporaryFile() as file:
        path = Path(file.name)
        with Lane([sys.executable, RUNNER, path, kind, str(source)], env=ENVIRONMENT) as lane:
            for _ in range(VIDEOS):
                lane.run(next(orders))
            gaps = [(end, start) for end, start in itertools.pairwise(read_events(path)) if end.name == "end"]
            lane.cancel(next(orders))
            answered_ms = 1000 * time.monotonic()
            cancel_ms = answered_ms - read_events(path)[-1].wall_ms
            lane.run(next(orders))
    cpu = [start.cpu_ms - end.cpu_ms for end, start in gaps]
    wall = [start.wall_ms - end.wall_ms for end, start in gaps]
    figures = (statistics.median(cpu), max(cpu), statistics.median(wall), cancel_ms)
    return ROW.format(title, *(f"{figure:.1f}" for figure in figures), lane.starts)


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        a14b = Path(directory, "a14b")
        tensors = save_wan_a14b(a14b)
        rows = [
            measure("100 MiB", "weights", 100),
            measure("4 GiB", "weights", 4096),
            measure(f"Wan 2.2 A14B's {tensors} tensors", "tensors", a14b),
            measure(f"gangrun-diffusers, Wan 2.2 A14B's {tensors} tensors", "diffusers", a14b),
            measure("the same with a step cache", "diffusers", a14b, ["first_block"]),
            measure("the same with alternating step caches", "diffusers", a14b, ["first_block", "first_block threshold=0.1"]),
        ]
    print(f"\nMilliseconds, over {VIDEOS - 1} gaps and one cancel:")
    print(ROW.format("model", "CPU p50", "CPU max", "wall p50", "cancel", "loads"))
    print(*rows, sep="\n")


if __name__ == "__main__":
    main()
