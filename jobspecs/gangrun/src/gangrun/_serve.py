"""The entry point, which chooses between a lane, a lane that parks, and a run without a cluster."""

from __future__ import annotations

import contextlib
import functools
import inspect
import os
import sys
from collections.abc import Callable
from typing import Any, NoReturn

from ._executor import Executor, Render
from ._keeper import Keeper
from ._model import Model
from ._parking.loader import Loader
from ._parking.models import Parking, Program
from ._server import Server
from ._settings import DEFAULTS, limit
from ._standalone import command


def serve(load: Callable[..., Any], render: Render, model: str = "", resume_shards: str = "all", *,
          park: Callable[[Any], Any] | None = None, wake: Callable[[Any], Any] | None = None) -> NoReturn:
    """Calls `load()` once, and then `render(loaded, run)` for each gang until the lane closes. Call it from the main thread.

    `render` returns the path of a result inside `run.output_dir`, a dict with `path`, `thumbnail` and `content_type`, or `None`
    on a rank without a result. The global random generators are seeded from the gang's ID before each run.

    `model` identifies the weights. A checkpoint records them and the params, and a run with others refuses it. If `load` takes a
    `Model`, the checkpoint records its version, or else `model`, or else its name.

    `resume_shards` selects what a node downloads to resume: `"all"` shards, those of its `"own"` ranks (all of them if the world
    size has changed), or `"any"` single shard, if every rank saves the same state.

    `wake` and `park` require a `load` that takes a `Model`. `wake(loaded)` replaces the default copy to the GPU, also in a lane
    that does not park. `park(loaded)` is called before the model is dropped, and must release the program's references to it.

    **Stopped runs.** gangrun resets diffusers' step caches between runs. It also records a baseline of the torch modules and
    pipelines that `render` can reach: their attributes and hooks, the variables that those use, and the identity, version counter
    and a sample of each tensor. After a run that is stopped or fails, it compares them with the baseline. If they differ, as with
    a LoRA that is still loaded or a handwritten cache, it logs that and closes the lane.

    To keep the lane warm, undo your changes in a `finally` block. An in-place operation such as `load_state_dict` counts even if
    it is undone, so write through `Tensor.data` instead. A stop also closes the lane if the models have sparse tensors, or if
    containers hold more than `GANGRUN_COMPARE_OBJECTS` (100000) objects. Raise that in the template's `env`, which slows cancels.

    **Successful runs.** What a successful `render` changes in a model stays, so it may initialize lazily. gangrun then checks
    only a few dozen modules. If those have changed, it records a new baseline, which delays the next run by
    [about as long as a cancel takes](performance.md#between-two-videos). A change that this check misses closes the lane at the
    next stop. If it finds other weights or a further active peft adapter, such as a LoRA, the next gang gets the
    warning `model_changed`. `unfuse_lora` does not restore the weights exactly, so it counts too.

    If more than three consecutive runs change attributes or weights, as a handwritten cache does, gangrun records no further
    baseline until a run leaves them unchanged. Until then, a stop closes the lane.

    **What gangrun does not detect.** These can affect later results without a warning, so check for them with `gangrun.testing`:

    - any other change that a successful run should have undone, such as a handwritten cache or a LoRA on only a few layers that
      it has merged;
    - a write to a few elements of a tensor that has over 1,024, if the version counter does not show it: through `Tensor.data` or
      NumPy, in inference mode, or to offloaded weights. A merged LoRA changes nearly all elements, and is detected;
    - a write to weights that are offloaded to a disk;
    - a change to the program's other variables.

    **Offloading.** The default wake skips modules that accelerate or diffusers offload. After a stop, gangrun takes their weights
    off the GPU.
    """
    if resume_shards not in ("all", "own", "any"):
        raise ValueError(f'resume_shards must be "all", "own" or "any", not {resume_shards!r}')
    for setting in DEFAULTS:
        limit(setting)  # an invalid one must fail before the weights are loaded
    path = os.environ.get("GANGD_RUNNER_SOCKET")
    if _takes_model(load):
        program = Program(load, park, wake, model)
        if path and os.environ.get("GANGD_PARKING") == "1":
            sys.exit(_serve_parked(path, program, Executor(render, "", resume_shards, in_lane=True)))
        name, version, directory = (os.environ.get(v, "") for v in ("GANGD_MODEL", "GANGD_MODEL_VERSION", "GANGD_MODEL_DIR"))
        only = Model(name, version, directory)
        load, model = functools.partial(program.load_and_wake, only), program.digest(only)
    elif park or wake:
        raise ValueError("park and wake require a load function with a parameter: load(model)")
    executor = Executor(render, model, resume_shards, in_lane=bool(path))
    sys.exit(Server(Keeper(path), executor).serve(load) if path else command.main(executor, load))


def _serve_parked(path: str, program: Program, executor: Executor) -> int:
    with contextlib.closing(Loader(program.load)) as loader:  # it forks, so it precedes all threads and sockets
        server = Server(Keeper(path), executor)
        with contextlib.closing(Parking(program, loader, server, executor)) as parking:
            return server.serve(parking)


def _takes_model(load: Callable[..., Any]) -> bool:
    """Whether load requires an argument. A decorator may pass it on, or supply it."""
    def accepts(follow_wrapped: bool, *args: Any) -> bool:
        try:
            inspect.signature(load, follow_wrapped=follow_wrapped).bind(*args)
        except (TypeError, ValueError):  # ValueError: a built-in without a signature
            return False
        return True

    return accepts(False, None) and accepts(True, None) and not accepts(True)
