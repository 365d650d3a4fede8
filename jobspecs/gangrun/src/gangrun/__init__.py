"""gangrun turns a Python program into a gangd runner, which loads its weights once and then serves one gang after another.

    import gangrun

    def load():  # once per process
        return WanPipeline.from_pretrained(MODEL, torch_dtype=torch.bfloat16, device_map="cuda")

    def render(pipe, run):  # once per gang
        generator = torch.Generator().manual_seed(run.params.get("seed", 0))
        frames = pipe(run.params["prompt"], **run.diffusers(pipe, generator)).frames[0]
        return export_to_video(frames, os.path.join(run.output_dir, "video.mp4"))

    gangrun.serve(load, render, model=MODEL)

`"cuda"` is the rank's own GPU if torch is imported before `serve` is called. `Run.diffusers` adds progress, checkpoints and
cancellation to a diffusers pipeline, and `Run.step` adds them to a loop of your own. The CUDA and NCCL code has never run on a
GPU.

gangrun needs only the standard library of CPython 3.9 or newer. Install this directory (`share/gangd/jobspecs/wan`) with pip,
or copy `gangrun*.py` beside your script. `gangrun.py` alone is enough unless `load` takes a `Model`, or a run has several
stages or chunks.

When you start the program without a cluster, directly or under `torchrun`, it renders one gang and prints what it would report.
`-h` lists the flags. One of them finds state that is missing from checkpoints:

    python runner.py --params '{"prompt": "a cat", "steps": 20}' --out /tmp/check --verify-resume

This renders three times on one rank: undisturbed, with a checkpoint halfway (or at `--checkpoint-at STEP`), and resumed. If the
last stage or chunk begins after the halfway point, it also resumes there. It compares each step's CRC and the output file, and
prints one of these verdicts:

- `exact`: the resumed run equals the undisturbed run. Only this verdict exits with 0.
- `refused`: no checkpoint can be written.
- `differs`: state is missing from the checkpoint. Do not give such gangs a `checkpoint` block.
- `nondeterministic`: two uninterrupted runs already differ.
- `failed`: a run failed, or produced nothing to compare.
"""

from __future__ import annotations

import argparse
import array
import collections
import concurrent.futures
import contextlib
import copy
import ctypes
import datetime
import dis
import functools
import gc
import hashlib
import heapq
import importlib.util
import inspect
import json
import math
import mimetypes
import os
import random
import signal
import socket
import struct
import sys
import threading
import time
import traceback
import weakref
import zlib
from collections.abc import Iterator
from types import CellType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any, Callable, NamedTuple

__all__ = ["Cancelled", "Error", "Model", "Run", "get_rng_state", "serve", "set_rng_state"]

PROTOCOL = 1
MAX_LINE = 1 << 20  # bytes of a message, with its newline
MAX_MESSAGE = 16 << 10  # characters of an error's message
CONNECT_SECONDS = 5
SEND_SECONDS = 10  # a keeper that reads nothing for so long is taken for dead
LEAVE_SECONDS = 5  # how long a run may take to end once the keeper is gone
NUDGE_SECONDS = 0.05  # between two attempts to end a cancelled run
CLEANUP_NUDGES = 2  # the attempts that a run may skip because it is handling an exception
GROUP_TIMEOUT = datetime.timedelta(minutes=30)  # of a rendezvous or a collective; longer than gangd's default step_timeout
RENDEZVOUS_POLL_SECONDS = 0.005
STORE_CONNECT_SECONDS = 0.25  # for the first attempt to connect to rank 0's store
ABANDONED_CONNECT_SECONDS = 3  # added to the wait for such an attempt of a stopped run
NCCL_STARTUP_SECONDS = 15  # for NCCL to connect, which cannot be interrupted; the keeper waits so long for an early cancel
ABORT_SECONDS = 0.25  # for the main thread of a cancelled run to abort NCCL itself
UNSAFE_ABORT_SECONDS = 1.5  # the same while it is inside NCCL; less than the 2 s after which the keeper may close the lane
MAX_PENDING_WAITS = 4096  # pairs of CUDA events that the GPU has not reached; further waits count as work
FINGERPRINT_DEPTH = 4  # levels of containers and objects that are searched for changed state
CHECKSUM_WORDS = 127  # 64-bit sums in a tensor's checksum; prime, so that moved rows fall into other sums
COMPARE_LIMITS = {"GANGRUN_COMPARE_MIB": 1024, "GANGRUN_COMPARE_OBJECTS": 100_000}  # a cancel waits for the comparison


class Error(Exception):
    """Ends a run with an error class (`kind`) and a message. The gang fails, unless `retryable` is true.

    - A class that begins with `bad_`, such as `bad_params`, blames the request and keeps the lane warm.
    - `bad_model`, raised by `load`, means that the model is missing or invalid. The gang fails as soon as a second node or
      attempt reports the same.
    - `corrupt`, with `retryable=True`, quarantines the GPU of the rank `culprit`. `disputed` means that either this rank or
      `culprit` is wrong. For both, gangd discards the attempt's checkpoints after `good_step`, the last step known to be correct.

    gangrun itself reports `cancelled`, `out_of_memory` (retryable if another gang has run in the process), `peer_lost`
    (retryable), `device_failed` (retryable, and the process exits), `not_finite`, `bad_checkpoint`, `load`, `draining`, `busy`
    and `internal`.
    """

    _blame: dict[str, int] = {}

    def __init__(self, kind, message, retryable=False, *, culprit=None, good_step=0):
        super().__init__(message)
        self.kind, self.retryable = kind, retryable
        self._blame = {name: value for name, value in (("rank", culprit), ("good_step", good_step or None)) if value is not None}


class Cancelled(BaseException):
    """Raised in the main thread when gangd stops the run. It is not an `Exception`, so `except Exception` does not catch it.

    A thread that is blocked in native code cannot raise it, and queued CUDA kernels still finish. If a rank does not stop in
    time, which is 0.7 s after a cancellation, its lane closes and the next gang loads the weights again. gangrun therefore polls
    while it waits for a GPU or a rendezvous. If the thread is handling another exception, `Cancelled` comes about 0.1 s later,
    so that `finally` blocks can finish.
    """


class ProtocolError(Exception):
    """The keeper sent what this file does not understand."""


class Model(NamedTuple):
    """The weights to load. If `load` takes this argument, a lane whose template sets `park_memory` can park models in host RAM.

        def load(model):  # once per model and lane
            return WanPipeline.from_pretrained(model.dir, torch_dtype=torch.bfloat16, device_map=model.device_map)

    - `name` is the gang's model, without a version. Tenants choose it, so never use it as a path or a Hub name.
    - `dir` and `version` are the files and their digest. Both are empty unless the model is in gangd's registry.
    - `in_ram` means that the weights must stay in host RAM. If it is false, as in a lane that does not park, each rank calls
      `load` and may use its GPU.

    Without a cluster, these come from `GANGD_MODEL`, `GANGD_MODEL_DIR` and `GANGD_MODEL_VERSION`.

    With `in_ram`, `load` runs once for all ranks, in a process that was forked when `serve` began and that has one torch thread
    and no GPU. **Only its result reaches the ranks**, so set global state, such as `torch.backends` flags, before `serve` or in
    `wake`. The model then goes through these steps:

    1. Load. gangrun moves the result's tensors into one file in shared memory, and pickles the rest. Tied weights, buffers,
       hooks, strides and alignment are preserved.
    2. Wake. Each rank unpickles a new instance on a private mapping of that file, and copies the parameters and buffers of all
       torch modules to its GPU. On the CPU, it computes on the mapping.
    3. Park. The instance is dropped with all changes that runs made to it, and CUDA's cache is emptied. A rank that still maps an
       evicted model exits after its current run.

    A background load has a lower priority, and cannot affect a run's results. The last 16 KiB of its output are printed when the
    model is first woken, which keeps them out of an unrelated gang's log.

    A model that exceeds the free part of `park_memory` is refused before it is read, if its safetensors headers show that.
    Otherwise the loading process is killed once it uses 512 MiB more, so leave that much of the task's `memory` free.

    If the result cannot be pickled, for example because it holds a lambda, gangrun logs the cause and each rank calls `load`
    itself. Every copy then counts towards `park_memory`, and the model cannot be loaded in the background. Apply `torch.compile`
    and similar wrappers in `wake`.
    """

    name: str  # chosen by the tenant: never use it as a path
    version: str = ""  # version and dir are empty unless gangd provides the files
    dir: str = ""
    in_ram: bool = False  # the weights must stay in host RAM; otherwise they may go straight to the GPU

    @property
    def device_map(self) -> str | None:
        """The `device_map` for `from_pretrained`: `"cuda"` if the weights may go straight to a GPU, or else `None`."""
        torch = sys.modules.get("torch")
        return "cuda" if not self.in_ram and torch and torch.cuda.is_available() else None


def serve(load, render, model="", resume_shards="all", *, park=None, wake=None):
    """Calls `load()` once, and then `render(loaded, run)` for each gang until the lane closes. Call it from the main thread.

    `render` returns the path of a result inside `run.output_dir`, a dict with `path`, `thumbnail` and `content_type`, or `None`
    on a rank without a result. The global random generators are seeded from the gang's ID before each run.

    `model` identifies the weights. A checkpoint records them and the params, and a run with others refuses it. If `load` takes a
    `Model`, the checkpoint records its version, or else `model`, or else its name.

    `resume_shards` selects what a node downloads to resume: `"all"` shards, those of its `"own"` ranks (all of them if the world
    size has changed), or `"any"` single shard, if every rank saves the same state.

    `wake` and `park` require a `load` that takes a `Model`. `wake(loaded)` replaces the default copy to the GPU, also in a lane
    that does not park. `park(loaded)` is called before the model is dropped, and must release the program's references to it.

    **Stopped runs.** gangrun resets diffusers' step caches between runs. After a run that is stopped or fails, it also compares
    the torch modules and pipelines that `render` can reach with their state before the run: their attributes and hooks, the
    variables that those use, and a checksum of each tensor. If they differ, as with a LoRA that is still loaded, a handwritten
    cache or accelerate's offloading, it logs that and closes the lane. To keep the lane warm, undo your changes in a `finally`
    block. An in-place operation such as `load_state_dict` counts even if it is undone, so write through `Tensor.data` instead.
    What a successful `render` changes stays, as do the program's other variables.

    A stop also closes the lane if the comparison is incomplete: with sparse tensors, with more than `GANGRUN_COMPARE_MIB`
    (1024) of tensors in host memory, or with more than `GANGRUN_COMPARE_OBJECTS` (100000) objects in containers. Set these in the
    template's `env`. Higher limits delay every start and cancel.
    """
    if resume_shards not in ("all", "own", "any"):
        raise ValueError(f'resume_shards must be "all", "own" or "any", not {resume_shards!r}')
    path = os.environ.get("GANGD_RUNNER_SOCKET")
    parking = None
    if _takes_model(load):
        import gangrun_parking

        program = gangrun_parking.Program(load, park, wake)
        if path and os.environ.get("GANGD_PARKING") == "1":
            parking = gangrun_parking.Parking(program)
        else:
            only = Model(*(os.environ.get(name, "") for name in ("GANGD_MODEL", "GANGD_MODEL_VERSION", "GANGD_MODEL_DIR")))
            load, model = lambda: program.load_and_wake(only), _digest(only, model)
    elif park or wake:
        raise ValueError("park and wake require a load function with a parameter: load(model)")
    with contextlib.closing(parking) if parking else contextlib.nullcontext():
        server = _Server(_Keeper(path) if path else _Terminal(), load, render, model, resume_shards, parking)
        sys.exit(server.serve() if path else server.once(_order_by_hand()))


def _takes_model(load: Callable[..., Any]) -> bool:
    """Whether load requires an argument. A decorator may pass it on, or supply it."""
    def accepts(follow_wrapped: bool, *args: Any) -> bool:
        try:
            inspect.signature(load, follow_wrapped=follow_wrapped).bind(*args)
        except (TypeError, ValueError):  # ValueError: a built-in without a signature
            return False
        return True

    return accepts(False, None) and accepts(True, None) and not accepts(True)


def _digest(model: Model, default: str) -> str:
    return model.version or default or model.name


def _load_failure(error: Exception) -> tuple[str, str]:
    """Returns the class and the message for an exception of load."""
    if isinstance(error, Error) and error.kind == "bad_model":
        return error.kind, str(error)
    traceback.print_exc()
    return "load", _words(error)


class Run:
    """One attempt of a gang, as seen by one rank.

    - `params` holds the gang's params, as a dict.
    - `inputs` maps the names of the gang's input files, such as `image`, to their paths.
    - `gang`, `attempt`, `rank` and `world` identify the rank. `RANK`, `MASTER_ADDR` and torchrun's other variables are in the
      environment.
    - `output_dir` is the directory for results.
    """

    def __init__(self, server, order):
        self.gang, self.attempt = order["gang"], order["attempt"]
        self.rank, self.world = order["rank"], order["world"]
        self.params = order.get("params") or {}
        self.inputs = order.get("inputs") or {}  # paths of the gang's files, by their names
        self.output_dir, self.checkpoint_dir = order["output_dir"], order["checkpoint_dir"]
        self.env = order.get("env") or {}
        self.cancelled = False
        self._skipped_nudges = 0
        self._server = server
        self._resume = order.get("resume")
        self._resumed = None
        self._done = self._resume["step"] if self._resume else 0  # steps
        self._ordered = None  # (step, hold) of the newest checkpoint order
        self._taken = 0  # the newest step of which there is a shard, or will be
        self._writer = None  # the thread that writes the newest shard
        self._timer = _StepTimer()
        self._sends_warnings = bool(order.get("warnings"))  # an older keeper would reject the message
        self._spoiled = False  # the last step left numbers that are not finite
        self._afterwards = []  # what is to be called when the run is over, last first
        self._stages = None  # the gangrun_stages.Stages, once a pipeline is used
        self._group = None  # the _ProcessGroup, once the program has asked for one
        self._layout = (self.rank, self.world, order.get("peers"))

    def stage(self, name):
        """Reports that a stage begins: `load`, `encode_text`, `denoise`, `decode`, `write`, or a name of your own."""
        self._timer.restart()
        self._send("stage", stage=name)

    def warn(self, kind: str, message: str, culprit: int | None = None) -> None:
        """Reports a problem to the gang's log and to operators, and continues. The arguments are those of `Error`."""
        self._go_on()  # an aborted collective leaves garbage
        print(f"gangrun: warning: {kind}: {message}", file=sys.stderr, flush=True)
        if self._sends_warnings:
            blame = {} if culprit is None else {"rank": culprit}
            self._send("warning", **{"class": kind}, message=message[:MAX_MESSAGE], **blame)

    def step(self, i, n, state, check=None):
        """Reports that step `i` of `n` is complete, counting from 1, and writes a checkpoint if gangd has ordered one.

            x = run.resumed["x"] if run.resumed else noise(run.params["seed"])
            for i in range(run.resumed_step, 40):
                x = model(x, i)
                run.step(i + 1, 40, {"x": x}, check=x)

        `state` is a dict of everything that later steps depend on, or a function that returns one. It may hold tensors, arrays,
        bytes, numbers and strings, and lists, tuples and dicts of them. It is copied before the call returns, and written in the
        background. Reading a checkpoint executes no code from it.

        `check`, usually the latents, must be finite and equal on all ranks.
        """
        finite, crc = self._examine(check)
        self._go_on()  # an aborted collective leaves garbage, which must not be reported as a wrong result
        millis = 1000 * self._timer.worked()
        with self._server.changed:
            self._done = i
            due = self._ordered is not None and self._ordered[0] == i
            if due:
                self._taken = i
            self._send("step", i=i, n=n, ms=round(millis, 3), crc=crc, finite=finite)
        # With one step more, gangd hears from all ranks whose numbers went first, and goes on without that GPU.
        if not finite and (self._spoiled or i == n):
            raise Error("not_finite", f"rank {self.rank} has non-finite values after step {i}")
        self._spoiled = not finite
        if due:
            self._checkpoint(i, state)
            self._hold(i)
        self._go_on()
        self._timer.restart()

    @contextlib.contextmanager
    def waiting(self, fraction: float = 1.0) -> Iterator[None]:
        """A context manager that excludes a block, such as a barrier before a reduction, from the rank's step time.

        A collective takes equally long on all ranks, so straggler detection depends on this. A `fraction` below 1 excludes only
        that part of the time, for a rank that has more work than its peers. With CUDA, the block is timed by events on the
        current stream, which adds no synchronization.
        """
        if not 0 <= fraction <= 1:
            raise ValueError(f"fraction must be from 0 to 1, not {fraction!r}")
        with self._timer.waiting(fraction):
            yield

    def init_process_group(self, backend: str | None = None, timeout: datetime.timedelta = GROUP_TIMEOUT) -> None:
        """Creates torch.distributed's default process group from the ranks of this run. Every rank must call it.

        The default backend is `"nccl"` if CUDA is available, or else `"gloo"`, and the default timeout is 30 minutes. Further
        calls in the same run do nothing.

        The next gang may have other peers and another world size, so keep nothing that refers to the group, such as a DDP wrapper
        or a device mesh, after `render` returns. Connecting NCCL takes seconds, so gangrun reuses the group after a success if the
        next gang has the same processes as the same ranks. It destroys the group after a stop or an error, and if the run has
        created subgroups.

        A group that `render` creates directly through torch.distributed is destroyed before the next run. Between gangs that fit
        in one lane, it stays until the program creates another. In such a process an uncaught exception is retryable, because the
        model may still refer to the old group. If a program cannot undo its parallelism, give its gangs `reuse = "never"`.

        With NCCL:

        - Connecting cannot be interrupted, so a stop before the first step may take 17 s.
        - The main thread aborts the communicator of a stopped run. If it is blocked, another thread does so after 0.25 s, or after
          1.5 s if it is blocked inside torch.distributed. NCCL does not guarantee that the latter is safe. If it hangs or crashes,
          the lane closes.
        - gangrun sets `TORCH_NCCL_ASYNC_ERROR_HANDLING=0`, because the watchdog would kill ranks that lose a peer.
        - `TORCH_NCCL_WAIT_TIMEOUT_DUMP_MILSEC` defaults to 100, because the watchdog otherwise sleeps for a minute after an error.
          Raise it if you need flight recorder dumps.
        """
        if self._group is None:
            if _has_process_group():
                raise RuntimeError("a process group already exists: call run.init_process_group instead of torch.distributed's")
            self._group = _ProcessGroup(self, backend, timeout)
            self._group.open()

    def wait(self, work: Any) -> None:
        """Waits for a collective that was started with `async_op=True`. The wait does not count as step time.

        Unlike a blocking gloo call, it can be cancelled while a peer is unresponsive, which keeps the lane warm.
        """
        if self._group is None:
            raise RuntimeError("call run.init_process_group before run.wait")
        with self.waiting():
            self._group.wait(work)

    @property
    def resumed(self):
        """The state that was passed to `step` for the checkpoint from which this run resumes, or `None`.

        It is this rank's state if the node has that shard, or else another rank's. If the ranks hold different parts and the world
        size may change, assemble the state from `shards()`.
        """
        if self._resume and self._resumed is None:
            shards = self._resume["shards"]
            own = [s for s in shards if s["rank"] == self.rank] or [shards[self.rank % len(shards)]]
            self._resumed = self._read(own[0])
        return self._resumed

    @property
    def resumed_step(self):
        """The number of steps that were complete when the run began."""
        return self._resume["step"] if self._resume else 0

    def shards(self):
        """Yields the downloaded states of the checkpoint, in rank order."""
        for shard in sorted(self._resume["shards"] if self._resume else [], key=lambda s: s["rank"]):
            yield self._read(shard)

    def diffusers(self, pipe, generator=None):
        """Returns the arguments with which a diffusers pipeline reports progress, writes checkpoints, resumes and stops.

        The pipeline needs `callback_on_step_end` and an `interrupt` property. `generator` is the `torch.Generator` that it draws
        from, or a list of them. Each run gets its own copy of the scheduler.

        A resumed pipeline prepares as usual and skips the completed steps. gangrun then restores the scheduler, the random
        generators, and the loop variables and pipeline attributes that those steps changed. At the same world size on the same
        hardware, the result is identical. This is tested on the CPU with Wan, CogVideoX, LTX, SkyReels V2 and FramePack.

        If some state cannot be saved, gangrun logs the cause and writes no checkpoint, so a stopped gang starts over. That
        applies to:

        - step caches, such as FirstBlockCache and MagCache, and public attributes of a model that change between steps;
        - schedulers that hold objects, such as the noise tree of `DPMSolverSDEScheduler`;
        - a generator that the loop draws from and that was not passed here;
        - a callback object whose attributes change between steps;
        - completed stages or chunks whose states, which are kept in host RAM, exceed `GANGRUN_MAX_HISTORY_MIB` (default 4096).

        gangrun cannot see state in globals, closures or a model's submodules. Use `--verify-resume` to find it.
        """
        # A state that the program gave to run.step after the pipeline is the program's to restore. The pipeline only skips.
        resumes_own_state = not self._afterwards and self.resumed and {"solver", "gangrun_loops"}.isdisjoint(self.resumed)
        if self._afterwards or (importlib.util.find_spec("gangrun_stages") and not resumes_own_state):
            return self._get_stages().arguments(pipe, generator)
        return _Sampling(self, pipe, generator).arguments()

    def call(self, pipe: Any, generator: Any = None, **kwargs: Any) -> Any:
        """Returns `pipe(**kwargs, **run.diffusers(pipe, generator))`, for runs that have several stages or chunks.

            run.expect_steps(30 + 4)
            draft = run.call(pipe, generator, prompt=prompt, width=384, height=256, num_inference_steps=30,
                             output_type="latent").frames
            latents = run.call(upsampler, generator, latents=draft, output_type="latent").frames
            frames = run.call(pipe, generator, prompt=prompt, width=768, height=512, latents=latents,
                              num_inference_steps=10, denoise_strength=0.4).frames[0]

        Steps are numbered through all calls, so do not call `step` before or between them. A `callback_on_step_end` in `kwargs`
        runs before gangrun's. The pipeline may be one without a scheduler, such as an upsampler. A pipeline that loops over chunks
        itself needs only one call.

        A resumed `render` runs from its start, and completed denoising loops skip all their steps. The code between them,
        including text encoding and decoding, is repeated and must be deterministic. On one rank, a completed call is not repeated
        if its output could be saved, up to 256 MiB for the run.
        """
        return self._get_stages().call(pipe, generator, kwargs)

    def expect_steps(self, total: int) -> None:
        """Declares the number of steps of all stages and chunks together.

        Otherwise each call looks like the last: progress falls back when the next begins, and gangd cannot order a checkpoint in
        between. For SkyReels V2 Diffusion Forcing and FramePack, gangrun estimates the total from the number of chunks.
        """
        if not isinstance(total, int) or total < 1:
            raise ValueError(f"total must be a positive integer, not {total!r}")
        self._get_stages().expected = total

    def _get_stages(self) -> Any:
        if self._stages is None:
            if not importlib.util.find_spec("gangrun_stages"):
                raise RuntimeError("run.call, run.expect_steps and a second run.diffusers need gangrun_stages.py beside gangrun.py")
            import gangrun_stages

            self._stages = gangrun_stages.Stages(self)
            self._afterwards.append(vars(self._stages).clear)
        return self._stages

    def _read(self, shard):
        header, state = _read_shard(shard)
        for name, want in self._identity().items():
            if header.get(name) != want:
                raise _bad(shard["path"], f"was written with a different {name}: {header.get(name)!r}, not {want!r}")
        if header["step"] != self._resume["step"]:
            raise _bad(shard["path"], f"is from step {header['step']}, but the checkpoint is from step {self._resume['step']}")
        return state

    def _identity(self):
        """What must be the same for a state to be of use."""
        params = hashlib.sha256(json.dumps(self.params, sort_keys=True).encode()).hexdigest()
        return {"model": self._server.model, "sha256 of params": params}

    def _send(self, kind, **fields):
        self._server.send(kind, gang=self.gang, attempt=self.attempt, **fields)

    def _go_on(self):
        if self.cancelled:
            raise Cancelled

    def _examine(self, value):
        """Whether value is finite, and its CRC. A wait for a GPU is a poll: a thread that CUDA blocks cannot be ended."""
        if value is None:
            return True, 0
        torch = sys.modules.get("torch")
        if torch and isinstance(value, torch.Tensor):
            if value.is_cuda:
                reached = torch.cuda.Event()
                reached.record(torch.cuda.current_stream(value.device))
                while not reached.query():
                    self._go_on()
                    time.sleep(0.0005)
            finite = bool(torch.isfinite(value).all())
        else:
            finite = _is_finite(value)
        packer = _Packer(with_strides=False)  # a peer may have another memory layout, or an older gangrun
        tree = packer.pack(value)
        crc = zlib.crc32(json.dumps(tree).encode())
        for _, data in packer.blobs:
            crc = zlib.crc32(data, crc)
        return finite, crc

    def _order_checkpoint(self, step, hold):
        """Takes the keeper's order. A rank that is past the step says so, and gangd names a later one. An order that comes
        again, of a step whose shard is there or on its way, only changes whether the rank holds."""
        with self._server.changed:
            too_late = self._done >= step and step != self._taken
            self._ordered = None if too_late else (step, hold)
            self._server.changed.notify_all()
            if too_late:
                self._send("checkpoint", i=self._done)

    def _hold(self, i):
        """Waits as long as the newest order asks to hold at step i."""
        with self._server.changed:
            while self._ordered == (i, True) and not self.cancelled:
                self._server.changed.wait()

    def _checkpoint(self, i, state):
        """Copies the state, and has it written. One shard is written at a time."""
        self._await_writer()
        header = {"step": i, "rank": self.rank, "world": self.world, **self._identity()}
        try:
            parts, size = _pack_shard(header, state() if callable(state) else state)
        except TypeError as e:
            self._without_shard(i, e)
            return
        path = os.path.join(self.checkpoint_dir, f"attempt-{self.attempt}-step-{i:04d}-rank-{self.rank:03d}.gangrun")
        self._writer = threading.Thread(target=self._write, args=(i, path, parts, size), daemon=True)
        self._writer.start()

    def _await_writer(self):
        while self._writer and self._writer.is_alive():
            self._go_on()
            self._writer.join(0.05)
        self._go_on()

    def _write(self, i, path, parts, size):
        try:
            digest = _write_synced(path, parts)
        except OSError as e:
            self._without_shard(i, e)
            return
        with self._server.changed:
            if self._server.current is self and not self.cancelled:
                self._send("checkpoint", i=i, path=os.path.abspath(path), sha256=digest, bytes=size)
                return
        with contextlib.suppress(FileNotFoundError):  # the keeper deletes the directory of an ended run
            os.unlink(path)  # nobody will hear of it

    def _without_shard(self, i, error):
        """The run goes on: it is gangd that decides what a checkpoint is worth."""
        with self._server.changed:
            if self._taken == i:
                self._taken = 0
            if self._server.current is self:  # else the line would be in the next gang's log
                print(f"gangrun: gang {self.gang}: no checkpoint of step {i}: {_words(error)}", file=sys.stderr, flush=True)
                self._send("checkpoint", i=self._done)


class _StepTimer:
    """Measures how long a rank works on a step, without its waits for peers.

    With CUDA the host runs ahead, and it is the GPU that waits. Events on its stream time each wait, and are read only once the
    GPU has passed them, so nothing synchronizes. A wait that is still pending at the end of a step counts for a later one.
    """

    def __init__(self) -> None:
        self.pending: collections.deque[tuple[Any, Any, float]] = collections.deque()  # each wait's events, and its fraction
        self.in_wait = False
        self.began, self.waited = time.monotonic(), 0.0

    def restart(self) -> None:
        self.collect()
        self.began, self.waited = time.monotonic(), 0.0

    def worked(self) -> float:
        self.collect()
        return max(0.0, time.monotonic() - self.began - self.waited)

    def collect(self) -> None:
        while self.pending and self.pending[0][1].query():
            before, after, fraction = self.pending.popleft()
            self.waited += fraction * before.elapsed_time(after) / 1000

    @contextlib.contextmanager
    def waiting(self, fraction: float) -> Iterator[None]:
        torch: Any = sys.modules.get("torch")
        on_gpu = torch and torch.cuda.is_initialized()
        if self.in_wait or on_gpu and torch.cuda.is_current_stream_capturing():  # a CUDA graph's events cannot be timed
            yield
            return
        self.in_wait = True
        try:
            with self.on_stream(torch.cuda, fraction) if on_gpu else self.on_host(fraction):
                yield
        finally:
            self.in_wait = False

    @contextlib.contextmanager
    def on_host(self, fraction: float) -> Iterator[None]:
        began = time.monotonic()
        try:
            yield
        finally:
            self.waited += fraction * (time.monotonic() - began)

    @contextlib.contextmanager
    def on_stream(self, cuda: Any, fraction: float) -> Iterator[None]:
        stream = cuda.current_stream()
        before, after = cuda.Event(enable_timing=True), cuda.Event(enable_timing=True)
        before.record(stream)
        yield
        after.record(stream)
        self.collect()
        if len(self.pending) < MAX_PENDING_WAITS:
            self.pending.append((before, after, fraction))


class _ProcessGroup:
    """The default process group of torch.distributed, for the duration of one run."""

    def __init__(self, run: Run, backend: str | None, timeout: datetime.timedelta) -> None:
        import torch.distributed

        self.dist, self.run, self.timeout = torch.distributed, run, timeout
        self.backend = backend or ("nccl" if torch.cuda.is_available() else "gloo")
        self.nccl = "nccl" in self.backend
        self.device = torch.device("cuda", torch.cuda.current_device()) if self.nccl else None
        self.excepthook = sys.excepthook  # torch wraps it again for every group
        self.abort_lock = threading.Lock()
        self.aborted = False
        self.blocked_since: float | None = None  # when unblock first found a group
        self.name = f"{run.gang}/{run.attempt}"  # of the run that connected it
        self.join_connection: Callable[[], None] = lambda: None  # waits for the latest thread of connect

    def open(self) -> None:
        if self.nccl and isinstance(self.run._server.keeper, _Keeper):
            # By default the NCCL watchdog kills the process when a peer dies. gangd cancels the run instead: see abort.
            os.environ["TORCH_NCCL_ASYNC_ERROR_HANDLING"] = "0"
            # After an error the watchdog sleeps four times this long, 60 s by default, and destroy_process_group joins it.
            os.environ.setdefault("TORCH_NCCL_WAIT_TIMEOUT_DUMP_MILSEC", "100")
        kept = self.run._server.kept
        offer = kept.name_if(self.backend, self.timeout)
        store = self.rendezvous(offer) if self.run.world > 1 else self.dist.HashStore()
        if offer and (self.run.world == 1 or store.add(f"kept/{offer}", 0) == self.run.world):
            self.name, self.excepthook = offer, kept.restore().excepthook
        else:
            kept.discard()
            self.excepthook = sys.excepthook
            self.dist.init_process_group(self.backend, store=store, rank=self.run.rank, world_size=self.run.world,
                                         timeout=self.timeout, device_id=self.device)
        self.wait(self.dist.barrier(async_op=True))  # rank 0 must keep the store until all ranks are connected

    def rendezvous(self, offer: str = "") -> Any:
        """Returns the store once all ranks have reached it, and have counted themselves as holders of the kept group that
        they offer. It polls, because torch's own rendezvous cannot be cancelled."""
        host, port = os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])
        is_server = self.run.rank == 0 and os.environ.get("TORCHELASTIC_USE_AGENT_STORE") != "True"  # else torchrun is
        if is_server:
            store = self.dist.TCPStore(host, port, is_master=True, timeout=self.timeout, wait_for_workers=False)
        else:
            store = self.connect(host, port)
        store = self.dist.PrefixStore(f"{self.run.gang}/{self.run.attempt}", store)
        store.add(f"kept/{offer}", 1)
        store.add("joined", 1)
        # Connecting cannot be interrupted, and hangs without a peer. So the first rank to decide does so for all.
        try:
            self.poll(lambda: store.add("joined", 0) >= self.run.world, f"not all {self.run.world} ranks joined")
        except Cancelled:
            with contextlib.suppress(RuntimeError):  # rank 0 has closed the store
                if store.compare_set("decision", "", "leave") == b"connect":
                    return store
            raise
        if store.compare_set("decision", "", "connect") != b"connect":
            raise Error("peer_lost", "a rank was stopped before all had joined", retryable=True)
        return store

    def connect(self, host: str, port: int) -> Any:
        """Returns a client of rank 0's store. If rank 0 has just left, torch retries until its timeout and cannot be
        interrupted. So it connects in a thread, with a timeout that starts short and doubles for a slow network."""
        def attempt(result: concurrent.futures.Future[Any], timeout: datetime.timedelta) -> None:
            try:
                result.set_result(self.dist.TCPStore(host, port, is_master=False, timeout=timeout, wait_for_workers=False))
            except Exception as e:
                result.set_exception(e)

        limit = datetime.timedelta(seconds=STORE_CONNECT_SECONDS)
        while True:
            self.poll(lambda: _is_listening(host, port), f"rank 0 did not listen on {host}:{port}")
            result: concurrent.futures.Future[Any] = concurrent.futures.Future()
            thread = threading.Thread(target=attempt, args=(result, limit))  # a daemon thread would abort the process at exit
            thread.start()
            # With its retries, torch takes up to three times the timeout.
            self.join_connection = functools.partial(thread.join, 4 * limit.total_seconds() + ABANDONED_CONNECT_SECONDS)
            self.poll(result.done, f"rank 0 did not answer on {host}:{port}")
            try:
                store = result.result()
            except RuntimeError:
                self.run._go_on()
                limit *= 2
                if limit > self.timeout:
                    raise
            else:
                store.set_timeout(self.timeout)
                return store

    def poll(self, done: Callable[[], bool], failure: str) -> None:
        deadline = time.monotonic() + self.timeout.total_seconds()
        while not done():
            self.run._go_on()
            if time.monotonic() > deadline:
                raise Error("peer_lost", f"{failure} within {self.timeout} (timeout of init_process_group)", retryable=True)
            time.sleep(RENDEZVOUS_POLL_SECONDS)

    def wait(self, work: Any) -> None:
        while not self.nccl and not work.is_completed():  # NCCL's wait only orders CUDA streams
            self.run._go_on()
            with contextlib.suppress(RuntimeError):  # a timeout, or a failure that the last wait raises again
                work.wait(datetime.timedelta(seconds=NUDGE_SECONDS))
        work.wait()

    def unblock(self) -> None:
        """Releases the main thread of a cancelled run if it does not get to abort by itself. Another thread calls it repeatedly.

        NCCL can be aborted safely only while no thread is inside it. Its non-blocking mode, which guarantees that, hangs in
        NCCL 2.26 (pytorch/pytorch#153960). So an unsafe abort is the last resort, when the lane would otherwise be closed.
        """
        if not self.nccl or self.dist.group.WORLD is None:
            return
        now = time.monotonic()
        if self.blocked_since is None:
            self.blocked_since = now
        module = sys._current_frames()[threading.main_thread().ident or 0].f_globals.get("__name__", "")
        if now - self.blocked_since >= (UNSAFE_ABORT_SECONDS if module.startswith("torch.distributed") else ABORT_SECONDS):
            self.abort()

    def abort(self) -> None:
        """Ends the NCCL kernels that wait for a peer, which releases a main thread blocked in CUDA."""
        with self.abort_lock:
            group = self.dist.group.WORLD
            if self.nccl and group is not None and not self.aborted:
                self.aborted = True
                group.abort()

    def close(self, succeeded: bool) -> None:
        if not succeeded:
            self.abort()
        if not self.dist.is_initialized():
            # torch names groups by a counter that a failed init advances and only a destroy resets. Ranks whose counters
            # differ never find each other.
            self.dist.init_process_group("gloo", store=self.dist.HashStore(), rank=0, world_size=1)
        last_reference = [self.dist.group.WORLD]
        self.dist.destroy_process_group()
        sys.excepthook = self.excepthook
        with self.abort_lock:
            self.aborted = True  # a late cancel must not reach the group of the next run
        if not succeeded:
            # gloo's destructor waits for pending collectives: until their timeout, if a peer is unresponsive.
            destructor = threading.Thread(target=last_reference.clear, daemon=True)
            destructor.start()
            destructor.join(NUDGE_SECONDS)


class _KeptGroup:
    """Holds the process group of a successful run for the next one, because connecting NCCL takes seconds.

    Meanwhile torch.distributed has no default group, so a run that does not ask for one cannot reach the earlier peers.
    """

    def __init__(self) -> None:
        self.group: _ProcessGroup | None = None
        self.world: Any = None  # torch's object
        self.patches = contextlib.ExitStack()

    def keep(self, group: _ProcessGroup) -> None:
        """Takes the group of a run that has succeeded. Subgroups would accumulate, so a group that has any is destroyed."""
        # get_pg_count omits the groups of split_group, which device meshes use with NCCL.
        is_alone = group.dist.get_pg_count() == len(group.dist.distributed_c10d._world.pg_map) == 1
        with group.abort_lock:
            if not group.aborted and group.dist.is_initialized() and is_alone:
                group.aborted = True  # a late cancel must not reach the next run
                group.run._resumed = None
                self.group, self.world, group.dist.group.WORLD = group, group.dist.group.WORLD, None
                return
        group.close(succeeded=True)

    def name_if(self, backend: str, timeout: datetime.timedelta) -> str:
        """Names the group if there is one with these settings."""
        return self.group.name if self.group and (self.group.backend, self.group.timeout) == (backend, timeout) else ""

    def restore(self) -> _ProcessGroup:
        """Makes it the default group again."""
        group, self.group = self.group, None
        assert group
        group.dist.group.WORLD, self.world, group.aborted = self.world, None, False
        return group

    def discard(self) -> None:
        if self.group:
            self.restore().close(succeeded=False)  # its peers may be gone

    def before(self, run: Run) -> None:
        if self.group and self.group.run._layout != run._layout:
            self.discard()
        if not self.group:
            return
        # torch names groups by a counter, so a group that the program creates beside this one would not find new peers.
        dist, init = vars(self.group.dist), self.group.dist.init_process_group

        def discard_and_init(*args: Any, **kwargs: Any) -> Any:
            self.discard()
            return init(*args, **kwargs)

        dist["init_process_group"] = discard_and_init
        self.patches.callback(dist.update, init_process_group=init)

    def after_run(self) -> None:
        """Forgets the group if the program has created or destroyed one by itself: torch destroys all groups together."""
        self.patches.close()
        if self.group and (_has_process_group() or self.group.dist.get_pg_count() != 1):
            self.group = self.world = None


def _has_process_group() -> bool:
    dist = sys.modules.get("torch.distributed")
    return bool(dist and dist.is_available() and dist.is_initialized())


class _LeftoverGroup:
    """A default process group that render created through torch.distributed, and did not destroy."""

    def __init__(self, run: Run) -> None:
        self.dist = sys.modules["torch.distributed"]
        self.group = _ProcessGroup(run, str(self.dist.get_backend()), GROUP_TIMEOUT)
        self.init = self.dist.init_process_group

    def prepare(self, run: Run) -> None:
        """Destroys the group if the run may have other peers. Within one lane it stays valid, and the program may rely on it:
        there it is destroyed only when the program creates another."""
        if not run.world == self.group.run.world == int(os.environ.get("LOCAL_WORLD_SIZE") or 1):
            self.group.close(succeeded=False)
            return
        vars(self.dist)["init_process_group"] = self.replace

    def replace(self, *args: Any, **kwargs: Any) -> Any:
        self.restore()
        if _has_process_group():
            self.group.close(succeeded=False)
        return self.init(*args, **kwargs)

    def restore(self) -> None:
        vars(self.dist)["init_process_group"] = self.init


def _is_listening(host: str, port: int) -> bool:
    try:
        socket.create_connection((host, port), timeout=0.5).close()
    except OSError:
        return False
    return True


class _Sampling:
    """Leads one denoising loop of a diffusers pipeline.

    A pipeline asks itself before each step whether it was interrupted, and then leaves the step out (`if self.interrupt:
    continue`). So the steps that a checkpoint has are left out, and all indexes stay as they are in an undisturbed run. The
    first time it asks, all is prepared: set_timesteps, which empties the solver's history, was called, and the noise was
    drawn. Whatever changes from then on, in the loop's local variables or in the pipeline's attributes, is state. It is saved,
    and restored at the last skipped step. If any of it cannot be saved, no checkpoint is written.
    """

    def __init__(self, run, pipe, generator):
        self.run, self.pipe, self.generator = run, pipe, generator
        self.asked = 0
        self.frame = None  # of the denoising loop
        self.locals = self.attributes = None  # _Variables, as they were before the first step
        self.latents_only = False  # the shard is from a gangrun that saved no other variable of the loop
        self.unverified = None  # _Variables, before the first step after such a shard
        self.skipped = run.resumed_step  # steps of this loop

    def arguments(self):
        _copy_scheduler(self.run, self.pipe)
        _attach(self.run, self.pipe, self)
        self.run._afterwards.append(vars(self).clear)  # the frame refers back to this object, and holds GPU memory
        arguments = {"callback_on_step_end": self.after_step}
        if self.generator is not None:
            arguments["generator"] = self.generator
        self.run.stage("encode_text")
        if self.run.resumed:  # reading it here refuses a bad shard before any work is done
            self.latents_only = "locals" not in self.run.resumed
            if "gangrun_loops" in self.run.resumed:
                raise Error("bad_checkpoint", "the checkpoint has several stages, which need gangrun_stages.py beside gangrun.py")
        return arguments

    def leave_out(self, frame):
        self.run._go_on()
        if self.asked == 0:
            self.begin(frame, frame.f_locals)
        self.asked += 1
        if self.asked == self.skipped:
            self.resume()
        elif self.latents_only and self.asked == self.skipped + 1:
            self.unverified = self.track(frame.f_locals)
        return self.asked <= self.skipped

    def begin(self, frame: Any, variables: Any) -> None:
        self.frame = frame
        self.steps = getattr(self.pipe, "_num_timesteps", None) or len(self.pipe.scheduler.timesteps)
        self.locals, self.attributes = self.track(variables), self.track(vars(self.pipe))
        self.run.stage("denoise")

    def track(self, variables: Any) -> _Variables:
        return _Variables(variables, ignored=[self.pipe._gangrun, self.run, self.pipe, self.pipe.scheduler, *self.generators()])

    def verify_latents_only(self) -> None:
        """Refuses the shard if the step after it shows that the loop has more state than the shard held."""
        missing = set(self.unverified.changed(self.unverified.without_new(self.frame.f_locals))) - {"latents"}
        self.unverified = None
        if missing:
            raise Error("bad_checkpoint", f"the checkpoint is from an older gangrun and lacks {', '.join(sorted(missing))}")

    def verify_step(self, index: int) -> None:
        if index + 1 != self.asked:
            raise RuntimeError(f"step {index + 1} of {type(self.pipe).__name__} finished after {self.asked} reads of interrupt: "
                               "unsupported denoising loop; call run.step directly, or for chunks install gangrun_stages.py")
        if self.unverified:
            self.verify_latents_only()

    def after_step(self, pipe, index, timestep, tensors):
        self.verify_step(index)
        self.run.step(self.asked, self.steps, lambda: self.state(tensors["latents"]), check=tensors["latents"])
        if self.asked == self.steps:
            self.run.stage("decode")
        return {}

    def state(self, latents, replaced=None):
        variables = {**self.frame.f_locals, **(replaced or {})}
        if not any(value is latents for value in variables.values()):
            raise TypeError(f"{type(self.pipe).__name__} does not keep its latents in the function that reads self.interrupt")
        _refuse_step_caches(self.pipe)
        variables = self.locals.without_new(variables)
        latents = variables.pop("latents", None)
        return {
            "latents": latents, "solver": _solver_state(self.pipe.scheduler), "rng": get_rng_state(),
            "generators": [g.get_state() for g in self.generators()],
            "locals": self.locals.save(variables), "attributes": self.attributes.save(vars(self.pipe)),
        }

    def resume(self) -> None:
        self.restore(self.run.resumed)
        self.run._resumed = None  # so that its memory is free during the run
        if self.asked == self.steps:
            self.run.stage("decode")

    def restore(self, saved):
        variables = self.frame.f_locals
        state = dict(saved.get("locals", {}))
        if saved["latents"] is not None:
            state["latents"] = ("value", saved["latents"])
        unknown = sorted(name for name in state if name not in variables and name not in self.frame.f_code.co_varnames)
        if unknown:
            raise Error("bad_checkpoint", f"the checkpoint is from a different denoising loop: this one has no {', '.join(unknown)}")
        _Variables.restore(variables, state)
        if sys.version_info < (3, 13):  # from then on f_locals writes through (PEP 667)
            ctypes.pythonapi.PyFrame_LocalsToFast(ctypes.py_object(self.frame), ctypes.c_int(0))
        _Variables.restore(vars(self.pipe), saved.get("attributes", {}))
        vars(self.pipe.scheduler).update(saved["solver"])
        set_rng_state(saved["rng"])
        for generator, state in zip(self.generators(), saved["generators"]):
            generator.set_state(state)

    def generators(self):
        if self.generator is None:
            return []
        return self.generator if isinstance(self.generator, list) else [self.generator]


class _Variables:
    """Finds, saves and restores the variables of a namespace that changed after this object was created."""

    def __init__(self, variables: Any, ignored: list[Any]) -> None:
        self.ignored = {id(value) for value in ignored}
        self.originals: list[Any] = []  # kept alive, so that no new object gets the id of one
        self.before = {name: self.fingerprint(value, self.originals) for name, value in dict(variables).items()}

    def fingerprint(self, value: Any, seen: list[Any], depth: int = FINGERPRINT_DEPTH) -> Any:
        """Returns a value that differs once its argument is replaced or modified in place. It reads no tensor data."""
        seen.append(value)
        torch, numpy = sys.modules.get("torch"), sys.modules.get("numpy")
        is_progress_bar = any(c.__module__.startswith("tqdm") for c in type(value).__mro__)
        if depth == 0 or id(value) in self.ignored or is_progress_bar or isinstance(value, (type, ModuleType)):
            return id(value)
        if value is None or isinstance(value, (bool, int, float, str)):
            return repr(value)
        if torch and isinstance(value, torch.Tensor):
            if not value.is_inference():
                return id(value), value._version
            # An inference tensor has no version counter, so one that is a variable itself counts as changed.
            return object() if depth == FINGERPRINT_DEPTH else id(value)
        if numpy and isinstance(value, numpy.ndarray):
            return id(value), zlib.crc32(value.tobytes())
        if torch and isinstance(value, torch.Generator):
            return value.get_state().tolist()
        if isinstance(value, (list, tuple, set, collections.deque)):
            members = dict(enumerate(value))
        elif isinstance(value, dict):
            members = value
        elif hasattr(value, "named_modules"):  # the private attributes of a model are its weights and hooks
            members = {name: member for name, member in vars(value).items() if not name.startswith("_")}
        else:
            members = getattr(value, "__dict__", {})
        return id(value), {name: self.fingerprint(member, seen, depth - 1) for name, member in members.items()}

    def without_new(self, variables: Any) -> dict[str, Any]:
        """Drops the variables that did not exist at first. In a loop, those are the temporaries of one step."""
        return {name: value for name, value in variables.items() if name in self.before}

    def changed(self, variables: dict[str, Any]) -> dict[str, Any]:
        return {name: value for name, value in variables.items() if self.fingerprint(value, []) != self.before.get(name)}

    def save(self, variables: Any) -> dict[str, tuple[str, Any]]:
        return {name: self.tagged(value) for name, value in self.changed(variables).items()}

    @staticmethod
    def tagged(value: Any) -> tuple[str, Any]:
        if hasattr(value, "set_timesteps"):
            return "solver", _solver_state(value)
        if type(value) is list and value and all(hasattr(member, "set_timesteps") for member in value):  # one for each frame
            return "solvers", [_solver_state(member) for member in value]
        return "value", value

    @staticmethod
    def restore(variables: Any, saved: dict[str, tuple[str, Any]]) -> None:
        for name, (kind, value) in saved.items():
            if kind == "solver":
                vars(variables[name]).update(value)
            elif kind == "solvers":
                if len(variables[name]) != len(value):
                    raise Error("bad_checkpoint", f"the checkpoint has {len(value)} {name}, not {len(variables[name])}")
                for solver, state in zip(variables[name], value):
                    vars(solver).update(state)
            else:
                variables[name] = value


def _solver_state(scheduler: Any) -> dict[str, Any]:
    """Everything but the configuration, because solvers differ in what a step changes."""
    return {name: value for name, value in vars(scheduler).items() if name != "_internal_dict"}


def _refuse_step_caches(pipe: Any) -> None:
    """Raises TypeError if a diffusers hook, such as FirstBlockCache, carries results from one step to the next."""
    for component, model in vars(pipe).items():
        for _, module in model.named_modules() if hasattr(model, "named_modules") else ():
            registry = getattr(module, "_diffusers_hook", None)
            for name, hook in registry.hooks.items() if registry else ():
                if hook._is_stateful:
                    raise TypeError(f"the step cache {name} of {component} cannot be saved")


def _copy_scheduler(run: Run, pipe: Any) -> None:
    """The solver works on a copy, so that the next gang finds it as it was loaded."""
    original, pipe.scheduler = pipe.scheduler, copy.deepcopy(pipe.scheduler)
    run._afterwards.append(lambda: setattr(pipe, "scheduler", original))


class _CallConfigs:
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


def _attach(run: Run, pipe: Any, sampling: Any) -> None:
    """Has the pipeline call sampling.leave_out before each step, until the run ends."""
    _let_ask(pipe)
    if "_gangrun" not in vars(pipe):
        run._afterwards.append(lambda: vars(pipe).pop("_gangrun", None))
    models = [part for part in vars(pipe).values() if isinstance(part, _classes("diffusers.models.modeling_utils.ModelMixin"))]
    _reset_caches(module for model in models if id(model) not in run._server.models.visited for module in model.modules())
    sampling.configs = _CallConfigs(models)
    run._afterwards.append(sampling.configs.restore)
    vars(pipe)["_gangrun"] = sampling


def _let_ask(pipe):
    """Gives the pipeline a class of its own, whose `interrupt` asks the _Sampling of the call, too."""
    loaded = type(pipe)
    if hasattr(loaded, "_gangrun_asks"):
        return
    if not isinstance(getattr(loaded, "interrupt", None), property):
        raise TypeError(f"{loaded.__name__} has no interrupt property, so its loop cannot be resumed: "
                        "call run.step directly")

    def interrupt(self):
        sampling = self.__dict__.get("_gangrun")
        if sampling is not None:
            sampling.configs.before_step()
        return loaded.interrupt.fget(self) or (sampling is not None and sampling.leave_out(sys._getframe(1)))

    pipe.__class__ = type(loaded.__name__, (loaded,), {
        "__module__": loaded.__module__, "__doc__": loaded.__doc__, "interrupt": property(interrupt), "_gangrun_asks": True,
    })


def get_rng_state():
    """Returns the states of the global random generators: Python's, and those of numpy and torch if they are imported.

    Add it to the state of a loop that draws from them.
    """
    state = {"python": random.getstate()}
    numpy, torch = sys.modules.get("numpy"), sys.modules.get("torch")
    if numpy:
        state["numpy"] = numpy.random.get_state()
    if torch:
        state["torch"] = torch.get_rng_state()
        if torch.cuda.is_initialized():
            state["cuda"] = torch.cuda.get_rng_state()
    return state


def set_rng_state(state):
    """Restores the states that `get_rng_state` returned."""
    random.setstate(state["python"])
    if "numpy" in state:
        sys.modules["numpy"].random.set_state(state["numpy"])
    if "torch" in state:
        sys.modules["torch"].set_rng_state(state["torch"])
    if "cuda" in state:
        sys.modules["torch"].cuda.set_rng_state(state["cuda"])


def _seed(gang):
    """Has the process's own random numbers begin anew, by the gang's name: the same on each rank, in each attempt, and in a
    process that rendered before as in a new one."""
    seed = int.from_bytes(hashlib.sha256(gang.encode()).digest()[:4], "big")
    random.seed(seed)
    numpy, torch = sys.modules.get("numpy"), sys.modules.get("torch")
    if numpy:
        numpy.random.seed(seed)
    if torch:
        torch.manual_seed(seed)


def _classes(*names: str) -> tuple[type, ...]:
    """Returns those of the named classes whose modules are imported."""
    found = (getattr(sys.modules.get(module), name, None) for module, _, name in (full.rpartition(".") for full in names))
    return tuple(filter(None, found))


@functools.lru_cache(maxsize=4096)
def _origin(module: Any) -> str:
    """Returns "runtime" for the modules of Python, torch and gangrun, "library" for other installed ones, or else "program"."""
    package = str(module).partition(".")[0]
    path = getattr(sys.modules.get(package), "__file__", None) or ""
    if package in ("torch", "gangrun", *sys.builtin_module_names) or package.startswith("gangrun_"):
        return "runtime"
    if "site-packages" in path or "dist-packages" in path or package in ("diffusers", "transformers"):
        return "library"
    return "runtime" if path.startswith(os.path.dirname(os.__file__) + os.sep) else "program"


def _members(value: Any) -> list[Any] | None:
    """Returns what a container, closure or object holds, or None for the runtime's objects."""
    kind = type(value)
    if issubclass(kind, dict):
        return [*dict.keys(value), *dict.values(value)]
    if kind is FunctionType:
        if _origin(value.__globals__.get("__name__")) == "runtime":
            return [getattr(value, "__wrapped__", None)]  # as under @torch.no_grad()
        return [value.__closure__, value.__defaults__]
    if issubclass(kind, (type, ModuleType)):
        return None
    holders = (list, tuple, set, collections.deque, CellType, MethodType, functools.partial, SimpleNamespace, argparse.Namespace)
    if not issubclass(kind, holders) and _origin(kind.__module__) == "runtime":
        return None
    if kind.__dictoffset__:
        with contextlib.suppress(Exception):  # a proxy may raise anything
            object.__getattribute__(value, "__dict__")  # Python creates it on first use, which changes the referents
    return gc.get_referents(value) if gc.is_tracked(value) or kind is tuple else None


@functools.lru_cache(maxsize=4096)
def _global_names(code: Any) -> list[str]:
    return sorted({step.argval for step in dis.get_instructions(code) if step.opname.endswith("_GLOBAL")})


def _limit(setting: str) -> int:
    value = os.environ.get(setting) or str(COMPARE_LIMITS[setting])
    if not value.isdecimal():
        raise ValueError(f"{setting} must be a non-negative integer, not {value!r}")
    return int(value)


class _Budget:
    """Limits the work of one inspection of the models."""

    def __init__(self, limits: dict[str, int]) -> None:
        self.limits = limits
        self.spent: dict[str, float] = dict.fromkeys(self.limits, 0)
        self.exceeded = ""

    def spend(self, setting: str, amount: float) -> bool:
        if self.spent[setting] + amount > self.limits[setting]:
            self.exceeded = f"the program's state exceeds {setting} ({self.limits[setting]})"
            return False
        self.spent[setting] += amount
        return True

    def objects(self, members: list[Any]) -> list[Any]:
        """Returns the members of a container, or nothing if they are too many."""
        return members if self.spend("GANGRUN_COMPARE_OBJECTS", len(members)) else []


def _find_models(loaded: Any, render: Any, budget: _Budget) -> list[Any]:
    """Returns the outermost torch modules and pipelines that the program's values and variables lead to."""
    kinds = _classes("torch.nn.Module", "diffusers.pipelines.pipeline_utils.DiffusionPipeline")
    own = str(getattr(getattr(render, "func", render), "__module__", "")).partition(".")[0]
    # The members of small containers come first, so that a data set cannot use up the budget before the models are found.
    models, pending, seen = [], [(1, 0, 0, loaded), (1, 0, 1, render)] if kinds else [], set()
    while pending:
        fan_out, _, _, value = heapq.heappop(pending)
        if id(value) in seen:
            continue
        seen.add(id(value))
        if issubclass(type(value), kinds):
            models.append(value)
        else:
            members = _members(value) or []
            if issubclass(type(value), (FunctionType, ModuleType, type)):
                scope = value.__globals__ if type(value) is FunctionType else object.__getattribute__(value, "__dict__")
                module = str(scope.get("__module__") or scope.get("__name__", "builtins"))
                if _origin(module) == "program" or module.partition(".")[0] == own:
                    members += [scope] if type(scope) is dict else scope.values()
            elif type(value) is type(_origin):  # an lru_cache
                members = gc.get_referents(value)
            members = budget.objects(list(filter(gc.is_tracked, members)))
            if type(value) is not dict or "__builtins__" not in value:  # a module's variables are not a data set
                fan_out *= len(members)
            for i, member in enumerate(members):
                heapq.heappush(pending, (fan_out, len(seen), i, member))
    return models


def _reset_caches(modules: Any) -> None:
    """Clears what diffusers clears only at the end of a complete call: step caches, and the frames that a video VAE keeps."""
    for module in modules:
        if registry := vars(module).get("_diffusers_hook"):
            registry.reset_stateful_hooks(recurse=False)
        if "_internal_dict" in vars(module) and type(module).__module__.startswith("diffusers.") and hasattr(module, "clear_cache"):
            module.clear_cache()


def _checksum(storages: list[Any]) -> int:
    """Returns a checksum of every byte in some storages of one device. It reads them once, on that device."""
    torch, device, parts = sys.modules["torch"], storages[0].device, []
    words = torch.empty(0, dtype=torch.int64, device=device)
    for storage in storages:
        rows, rest = divmod(storage.nbytes(), 8 * CHECKSUM_WORDS)
        if rows:
            parts.append(words.set_(storage, 0, (rows, CHECKSUM_WORDS)).sum(0).view(torch.uint8))
        parts.append(torch.empty(0, dtype=torch.uint8, device=device).set_(storage, storage.nbytes() - rest, (rest,)))
    sums = torch.cat(parts).cpu()
    return zlib.crc32(ctypes.string_at(sums.data_ptr(), len(sums)))


class _ModelState:
    """Resets the caches of some models, and describes the rest of their state. It neither copies weights nor keeps them alive."""

    SCALARS = {type(None), bool, int, float, str, bytes}
    TABLES = {dict, collections.OrderedDict, set}

    def __init__(self, models: list[Any], budget: _Budget | None = None) -> None:
        self.budget = budget or _Budget(COMPARE_LIMITS)
        self.incomplete = ""  # why `values` does not describe the whole state
        self.values: list[Any] = []
        self.visited: dict[int, int] = {}  # the order of the visits, by ID
        self.held: list[Any] = []  # described by their IDs, which a replacement could otherwise reuse
        if not models:
            return
        self.torch: Any = sys.modules["torch"]
        self.values += self.torch.is_grad_enabled(), self.torch.get_default_dtype()
        self.pipelines = _classes("diffusers.pipelines.pipeline_utils.DiffusionPipeline")
        self.ndarray = _classes("numpy.ndarray")
        self.tensors: list[Any] = []
        pending = sorted(models, key=id)
        for value in pending:
            if type(value) in self.SCALARS:
                self.values.append(value)
            elif id(value) in self.visited:
                self.values += ..., self.visited[id(value)]
            else:
                self.visited[id(value)] = len(self.visited)
                pending += self.visit(value)
        self.read_contents()  # last, so that the caches are reset even if it fails
        self.tensors.clear()
        self.incomplete = self.budget.exceeded

    def visit(self, value: Any) -> list[Any]:
        """Describes a value, and returns what it holds."""
        kind, nn = type(value), self.torch.nn
        if issubclass(kind, nn.Module):
            return self.visit_module(value)
        if issubclass(kind, self.pipelines):  # every call sets the private attributes and the scheduler's state anew
            parts = [part for name, part in vars(value).items() if not name.startswith("_")]
            self.values += map(type, parts)
            return [getattr(part, "__dict__", {}).get("_internal_dict")
                    if _origin(type(part).__module__) == "library" and not isinstance(part, nn.Module) else part for part in parts]
        if issubclass(kind, self.torch.Tensor):
            return self.visit_tensor(value)
        if issubclass(kind, (bytearray, array.array, memoryview, *self.ndarray)):
            return self.visit_array(value)
        if kind.__module__ == "diffusers.hooks._helpers":  # signatures, which are looked up on first use
            return []
        if (members := _members(value)) is not None:
            if kind is FunctionType and _origin(value.__globals__.get("__name__")) == "program":
                members += map(value.__globals__.get, _global_names(value.__code__))
            self.values += value.__code__ if kind is FunctionType else kind, len(members)
            return self.budget.objects(members)
        self.identify(value)
        origin = _origin(vars(value).get("__module__", "builtins")) if issubclass(kind, type) else ""
        if origin == "program" or origin == "library" and issubclass(value, nn.Module):
            return [*value.__bases__, *(part for name, part in vars(value).items() if name == "__call__" or name[:2] != "__")]
        return []

    def identify(self, value: Any) -> None:
        with contextlib.suppress(TypeError):
            value = weakref.ref(value)  # the same object on every call, for as long as it is held
        self.values.append(id(value))
        self.held.append(value)

    def visit_array(self, a: Any) -> list[Any]:
        flat = a
        if isinstance(a, self.ndarray):
            self.values += str(flat.dtype), flat.shape, flat.strides, flat.ctypes.data
            if flat.dtype.hasobject:
                return [flat.tolist()]
            if isinstance(flat.base, (self.torch.Tensor, *self.ndarray)):  # a tensor may have moved its memory
                return [flat.base]
            if isinstance(owner := getattr(flat.base, "base", None), self.ndarray):  # as_strided wraps its base
                return [owner]
            flat = flat.ravel("K").view("u1") if flat.flags.writeable else b""
        view = memoryview(flat)
        if view.readonly or not view.nbytes:  # it may map a file that has shrunk
            self.identify(a)
            return []
        return [self.torch.frombuffer(view, dtype=self.torch.uint8)]

    def visit_tensor(self, t: Any) -> list[Any]:
        if not self.torch.nn.parameter.is_lazy(t):
            self.tensors.append(t)
        self.values += type(t), t.is_leaf and t.grad is None, *vars(t)
        inner = [getattr(t, name) for name in t.__tensor_flatten__()[0]] if hasattr(t, "__tensor_flatten__") else []
        return [*vars(t).values(), *inner]  # the data of a quantized or distributed tensor

    def read_contents(self) -> None:
        """Describes every element, because a write through Tensor.data or NumPy, or in inference mode, leaves no other trace."""
        by_device: dict[Any, dict[Any, Any]] = collections.defaultdict(dict)
        for t in self.tensors:
            self.values += t.device, t.dtype, t.shape, t.stride(), t.storage_offset(), t.is_inference() or t._version
            if not t.is_meta and not hasattr(t, "__tensor_flatten__") and (storage := t.untyped_storage()).nbytes():
                if not storage.data_ptr():
                    raise TypeError(f"a {type(t).__name__} has no data of its own")
                by_device[t.device][storage.data_ptr(), storage.nbytes()] = storage
        host_bytes = sum(size for _, size in by_device.get(self.torch.device("cpu"), ()))
        if self.budget.spend("GANGRUN_COMPARE_MIB", host_bytes / 2**20) and not self.budget.exceeded:
            self.values += [_checksum(list(storages.values())) for storages in by_device.values()]

    def visit_module(self, module: Any) -> list[Any]:
        _reset_caches([module])
        attributes = {name: value for name, value in vars(module).items() if type(value) not in self.TABLES or value}
        for table in ("_modules", "_parameters"):
            attributes.update(attributes.pop(table, {}).items())
        # diffusers adds its table of hooks on first use, and transformers its hooks.
        if registry := attributes.pop("_diffusers_hook", None):
            attributes.update(registry.hooks)
        attributes.pop("_output_capturing_hooks_installed", None)
        for key, hook in attributes.pop("_forward_hooks", {}).items():
            if getattr(hook, "__module__", "") != "transformers.utils.output_capturing":
                attributes[key] = hook
        self.values += id(module), *attributes
        return [type(module), *attributes.values()]


class _Server:
    """Carries out the keeper's orders. A thread hears them; the main thread loads and renders."""

    def __init__(self, keeper, load, render, model, resume_shards, parking=None):
        self.keeper, self.load, self.render, self.model = keeper, load, render, model
        self.default_model = model
        self.parking = parking  # the gangrun_parking.Parking, if the keeper orders loads
        if parking:
            parking.server, self.model = self, ""
        self.resume_shards = resume_shards
        self.changed = threading.Condition()  # guards what follows, and the orders of the runs
        self.current = self.next = None
        self.chores = collections.deque()  # functions that the main thread calls before the next run
        self.recent = collections.deque(maxlen=64)  # the newest attempts that were taken, to tell a stale order
        self.draining = False
        self.runs = 0
        self.kept = _KeptGroup()
        self.limits = {setting: _limit(setting) for setting in COMPARE_LIMITS}
        self.models = _ModelState([])  # as the current run found them
        self.retired = False  # a run has left changes in the models
        self.leftover = None  # the _LeftoverGroup of the previous run
        self.had_leftover = False  # the program may still refer to the group of an earlier run
        self.lost = None  # why there is no keeper any more
        self.failed = False  # the GPU, or its driver, is of no more use to this process

    def serve(self):
        """Gives the process's exit code."""
        local_rank = int(os.environ.get("LOCAL_RANK") or 0)
        offer = {"parking": True} if self.parking else {}
        self.send("hello", protocol=PROTOCOL, model_digest=self.model, local_rank=local_rank, pid=os.getpid(), **offer)
        threading.Thread(target=self._hear, daemon=True).start()
        if not self._prepare():
            return 1
        while True:
            with self.changed:
                while not (self.next or self.chores or self.draining or self.lost or self.failed):
                    self.changed.wait()
                if self.lost or self.failed or self.draining:
                    break
                chore = self.chores.popleft() if self.chores else None
                if not chore:
                    self.current, self.next = self.next, None
            if chore:
                chore()
            elif self.retired:  # an older keeper ignores "retire"
                self.current._send("error", **_error("draining", "an earlier run has changed the model", retryable=True))
                break
            else:
                self._carry_out(self.current)
            if self.failed:
                break
        self.kept.discard()
        if self.lost:
            print(f"gangrun: {self.lost}", file=sys.stderr)
        return 1 if self.lost or self.failed else 0

    def once(self, order):
        """Carries out one order without a keeper."""
        if not self._prepare():
            return 1
        if order["verify_resume"]:
            verdict, detail = _verify_resume(self, order)
            print(f"{verdict}: {detail}")
            return 0 if verdict == "exact" else 1
        return 0 if self.run_by_hand(order) else 1

    def run_by_hand(self, order: dict[str, Any]) -> bool:
        self.current = Run(self, order)
        self.current._ordered = (order["checkpoint_at"], False)
        return self._carry_out(self.current)

    def send(self, kind, **fields):
        try:
            self.keeper.send(kind, **fields)
        except OSError as e:
            self._lose(f"report to the keeper: {e}")

    def activate(self, loaded: Any, model: Model | None) -> None:
        """Sets the model of the next runs."""
        self.loaded, self.model = loaded, _digest(model, self.default_model) if model else ""

    def report_ready(self, **fields: Any) -> None:
        torch = sys.modules.get("torch")
        startup = {"startup_ms": 1000 * NCCL_STARTUP_SECONDS} if torch and torch.cuda.is_available() else {}
        self.send("ready", model_digest=self.model, resume_shards=self.resume_shards, **startup, **fields)

    def retire(self, why: str) -> None:
        """Ends the process after the current run."""
        with self.changed:
            print(f"gangrun: {why}", file=sys.stderr, flush=True)
            self.failed = True
            self.changed.notify_all()

    def _prepare(self):
        signal.signal(signal.SIGURG, self._interrupt)
        torch = sys.modules.get("torch")
        has_gpu = torch and torch.cuda.is_available()
        if has_gpu:  # so that "cuda" is this rank's GPU
            torch.cuda.set_device(int(os.environ.get("LOCAL_RANK") or 0) % torch.cuda.device_count())
        if self.parking:
            return True
        try:
            self.loaded = self.load()
        except Exception as e:
            self.send("error", gang="", attempt=0, **_error(*_load_failure(e)))
            return False
        _flush_output()
        self.report_ready()
        return True

    def _carry_out(self, run):
        """Tells whether the run ended well."""
        self.runs += 1
        environment = {name: os.environ[name] for name in run.env if name in os.environ}
        os.environ.update(run.env)
        _seed(run.gang)
        group_from_load = _has_process_group() and not self.leftover
        try:
            self.models = self._inspect_models()
            self.kept.before(run)
            if self.leftover:
                self.leftover.prepare(run)
            run._go_on()
            if self.parking and not self.parking.active:
                raise Error("load", "no model is active", retryable=True)
            made = _user_code(self.render, self.loaded, run)
            run._await_writer()
            kind, outcome = "result", _result(made)
        except Cancelled:
            kind, outcome = "error", _error("cancelled", "cancelled by the keeper")
        except Exception as e:
            kind, outcome = "error", self._judge(run, e)
        while run._afterwards:  # a kept group refers to the run, which must not keep the model alive
            run._afterwards.pop()()
        # A cancel must be answered within 0.7 s, and a collection can take half of that. But garbage must not be the last
        # owner of a gloo group, whose destructor may block.
        collect_later = kind == "error" and run.cancelled and (not run._group or run._group.nccl)
        if kind == "error":
            self._with_group(run, _ProcessGroup.abort)  # freeing GPU memory waits for pending collectives
            self._compare_models()
            _free_memory(collect=not collect_later)
        self.models = _ModelState([])
        if kind == "result" and isinstance(self.keeper, _Keeper):
            self._with_group(run, self.kept.keep)
        else:
            self._with_group(run, lambda _: self.kept.discard())  # still there if the rendezvous failed
            self._with_group(run, lambda group: group.close(succeeded=kind == "result"))
        self.kept.after_run()
        if not group_from_load and not self.failed:
            self._note_leftover(run)
        _flush_output()
        with self.changed:
            if run.cancelled:
                kind, outcome = "error", _error("cancelled", "cancelled by the keeper")
            self.current = None
            run._send(kind, **outcome, **({"retire": True} if self.retired else {}))
        if collect_later:
            _free_memory()
        if run._group:
            run._group.join_connection()  # it calls getenv, which can crash during a setenv
        for name in run.env:
            os.environ.pop(name, None)
        os.environ.update(environment)
        return kind == "result"

    def _inspect_models(self) -> _ModelState:
        try:
            search = _Budget(self.limits)
            state = _ModelState(_find_models(self.loaded, self.render, search), _Budget(self.limits))
            state.incomplete = state.incomplete or search.exceeded
            return state
        except Exception as e:
            unknown = _ModelState([])
            unknown.incomplete = _words(e)
            return unknown

    def _compare_models(self) -> None:
        """Retires the process instead of undoing a change, because the program may rely on it, as with `if not lora_loaded`."""
        now = self.models if self.models.incomplete else self._inspect_models()
        self.retired = bool(now.incomplete) or now.values != self.models.values
        if self.retired:
            why = f"gangrun cannot compare the models: {now.incomplete}" if now.incomplete else "it left changes in a model"
            print(f"gangrun: the lane closes, because the run ended early and {why}", file=sys.stderr, flush=True)

    def _note_leftover(self, run: Run) -> None:
        if self.leftover:
            self.leftover.restore()
        self.leftover = _LeftoverGroup(run) if _has_process_group() else None
        self.had_leftover |= bool(self.leftover)

    def _with_group(self, run: Run, action: Callable[[_ProcessGroup], None]) -> None:
        try:
            if run._group:
                action(run._group)
        except Exception:
            traceback.print_exc()
            self.failed = True  # this process cannot join another group

    def _judge(self, run, error):
        """What to tell of an error. Libraries that may not be installed are known by the names of their errors."""
        if isinstance(error, Error):
            return {**_error(error.kind, str(error), error.retryable), **error._blame}
        traceback.print_exception(type(error), error, error.__traceback__)
        names = {c.__name__ for c in type(error).__mro__}
        if names & {"MemoryError", "OutOfMemoryError"}:
            # Where other gangs ran before, what they left may be the reason.
            return _error("out_of_memory", _words(error), retryable=self.runs > 1)
        if "AcceleratorError" in names or (type(error) is RuntimeError and str(error).startswith("CUDA error")):
            self.failed = True  # CUDA refuses every later call of the process
            return _error("device_failed", _words(error), retryable=True)
        if run.world > 1 and names & {"ConnectionError", "DistBackendError", "DistNetworkError", "DistStoreError"}:
            return _error("peer_lost", _words(error), retryable=True)
        if run.world > 1 and type(error) is RuntimeError and "gloo/transport" in str(error):  # gloo has no class of its own
            return _error("peer_lost", _words(error), retryable=True)
        if run._resume and run._afterwards and isinstance(error, UnboundLocalError):  # only a skipped step would have set it
            return _error("bad_checkpoint", _words(error))
        return _error("internal", _words(error), retryable=self.had_leftover)  # a retry gets a new process

    def _hear(self):
        try:
            while True:
                self._obey(self.keeper.receive())
        except (OSError, EOFError, ProtocolError) as e:
            self._lose(f"the keeper's connection ended: {e}")

    def _obey(self, message):
        kind = message.get("type")
        try:
            if kind == "run":
                self._take(Run(self, message))
            elif kind == "checkpoint":
                for run in self._named(message):
                    run._order_checkpoint(message["at_step"], bool(message.get("hold")))
            elif kind == "cancel":
                for run in self._named(message):
                    self._cancel(run)
            elif kind == "drain":
                self._drain()
            elif kind in ("load", "wake", "evict") and self.parking:
                self.parking.obey(message)
            else:
                raise ProtocolError(f"unknown type {kind!r}")
        except (KeyError, TypeError, AttributeError) as e:
            raise ProtocolError(f"invalid message {kind!r}: {_words(e)}")

    def _named(self, message):
        """The run that the message is for, unless it is over, or was never ordered."""
        attempt = (message["gang"], message["attempt"])
        with self.changed:
            return [run for run in (self.current, self.next) if run and (run.gang, run.attempt) == attempt]

    def _take(self, run):
        with self.changed:
            if any(gang == run.gang and attempt >= run.attempt for gang, attempt in self.recent):
                return  # stale
            if self.draining:
                run._send("error", **_error("draining", "the runner is draining", retryable=True))
            elif self.next:
                why = "one gang is running and another is queued; a runner queues only one run"
                run._send("error", **_error("busy", why, retryable=True))
            else:
                self.recent.append((run.gang, run.attempt))
                self.next = run
                self.changed.notify_all()

    def _drain(self):
        with self.changed:
            self.draining = True
            if self.next:
                self.next._send("error", **_error("draining", "the runner is draining", retryable=True))
                self.next = None
            self.changed.notify_all()

    def _cancel(self, run):
        with self.changed:
            if run.cancelled:
                return
            run.cancelled = True
            self.changed.notify_all()
            if run is self.next:
                self.next = None
                run._send("error", **_error("cancelled", "cancelled by the keeper"))
                return
        threading.Thread(target=self._nudge, args=(run,), daemon=True).start()

    def _nudge(self, run):
        """Has the main thread raise Cancelled, until the run is over: a library may have swallowed it."""
        while self.current is run:
            signal.pthread_kill(threading.main_thread().ident, signal.SIGURG)
            if run._group:
                run._group.unblock()
            time.sleep(NUDGE_SECONDS)

    def _interrupt(self, number, frame):
        """The signal's handler, in the main thread: between two instructions, or out of a system call that waits.

        It raises in the code of others only, never in this file or what that calls, which would leave half a message or a
        lock behind: this file looks at cancelled by itself. While Cancelled is on its way, clean-ups are left in peace.
        """
        run = self.current
        if run is None or not run.cancelled or isinstance(sys.exc_info()[1], Cancelled):
            return
        below = False
        while frame is not None:
            if frame.f_code is _user_code.__code__:
                # A peer that was cancelled first causes an error here. If its cleanup were interrupted, hooks would stay
                # in the model, and the lane would close.
                if below and sys.exc_info()[1] is not None and run._skipped_nudges < CLEANUP_NUDGES:
                    run._skipped_nudges += 1
                elif below:
                    raise Cancelled
                return
            if frame.f_code.co_filename == _user_code.__code__.co_filename:
                return
            below, frame = True, frame.f_back

    def _lose(self, why):
        """Ends the process: without a keeper nobody hears it. A run that does not end is ended with it."""
        with self.changed:
            if self.lost:
                return
            self.lost = why
            run = self.current
            self.changed.notify_all()
        threading.Thread(target=_leave, args=(why,), daemon=True).start()
        if run:
            self._cancel(run)


def _user_code(render, loaded, run):
    """The frame that parts the caller's code from this file's, see _Server._interrupt."""
    return render(loaded, run)


def _leave(why):
    time.sleep(LEAVE_SECONDS)
    print(f"gangrun: {why}; the run did not end within {LEAVE_SECONDS} s", file=sys.stderr, flush=True)
    os._exit(1)


def _flush_output() -> None:
    """Flushes Python's and C's streams, so that no line of one gang ends up in the log of the next."""
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):  # the program replaced or closed it
            stream.flush()
    ctypes.CDLL(None).fflush(None)


def _free_memory(collect: bool = True) -> None:
    """Lets go of what a failed run held: its frames are in cycles with the error."""
    if collect:
        gc.collect()
    torch = sys.modules.get("torch")
    if torch and torch.cuda.is_initialized():
        try:
            torch.cuda.empty_cache()
        except RuntimeError:
            pass  # the device failed, which was told


def _result(made):
    fields = dict(made) if isinstance(made, dict) else {"path": made}
    fields = {name: os.path.abspath(value) if name != "content_type" else value for name, value in fields.items() if value}
    if "path" in fields and "content_type" not in fields:
        fields["content_type"] = mimetypes.guess_type(fields["path"])[0] or "application/octet-stream"
    return fields


def _error(kind, message, retryable=False):
    return {"class": kind, "retryable": retryable, "message": message[:MAX_MESSAGE]}


def _words(error):
    return f"{type(error).__name__}: {error}"


class _Keeper:
    """The socket. Several threads may send; one receives."""

    def __init__(self, path):
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self._socket.settimeout(CONNECT_SECONDS)
        self._socket.connect(path)
        self._socket.settimeout(None)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", SEND_SECONDS, 0))
        self._lines = self._socket.makefile("rb")
        self._sending = threading.Lock()

    def send(self, kind, **fields):
        line = json.dumps({"type": kind, **fields}).encode() + b"\n"
        with self._sending:
            self._socket.sendall(line)

    def receive(self):
        line = self._lines.readline(MAX_LINE + 1)
        if not line:
            raise EOFError("connection closed")
        if len(line) > MAX_LINE:
            raise ProtocolError(f"a line of more than {MAX_LINE} bytes")
        try:
            message = json.loads(line)
        except ValueError as e:
            raise ProtocolError(f"invalid JSON: {e}")
        if not isinstance(message, dict):
            raise ProtocolError("expected a JSON object")
        return message


class _Terminal:
    """Stands for the keeper when a person started the program."""

    def send(self, kind, **fields):
        shown = ("stage", "i", "n", "ms", "crc", "finite", "path", "class", "message")
        print(f"{kind}:", *(f"{name}={fields[name]}" for name in shown if name in fields), file=sys.stderr, flush=True)


class _Trial(_Terminal):
    """One run of --verify-resume, and what it reported."""

    def __init__(self, server: _Server, order: dict[str, Any], name: str, **overrides: Any) -> None:
        self.crcs: dict[int, int] = {}  # by step
        self.shard = self.output_digest = None
        self.last_loop = 0  # the steps before the last denoising loop
        directory = os.path.join(order["output_dir"], name)
        os.makedirs(directory, exist_ok=True)
        server.keeper = self
        self.succeeded = server.run_by_hand({**order, "output_dir": directory, "checkpoint_dir": directory, **overrides})

    def send(self, kind: str, **fields: Any) -> None:
        super().send(kind, **fields)
        if kind == "step":
            self.crcs[fields["i"]] = fields["crc"]
        elif kind == "stage" and fields["stage"] == "denoise":
            self.last_loop = max(self.crcs, default=0)
        elif kind == "checkpoint":
            self.shard = fields.get("path")
        elif kind == "result" and os.path.isfile(fields.get("path", "")):
            digest = hashlib.sha256()
            with open(fields["path"], "rb") as file:
                while chunk := file.read(1 << 20):
                    digest.update(chunk)
            self.output_digest = digest.digest()

    def difference(self, reference: _Trial, after_step: int = 0) -> str:
        """Says where this run first differs from the reference; empty if it does not."""
        expected = {step: crc for step, crc in reference.crcs.items() if step > after_step}
        for step in sorted(expected.keys() | self.crcs.keys()):
            if self.crcs.get(step) != expected.get(step):
                return f"at step {step}"
        return "" if self.output_digest == reference.output_digest else "in the output file"


def _verify_resume(server: _Server, order: dict[str, Any]) -> tuple[str, str]:
    """Compares an undisturbed run, one that writes a checkpoint, and one resumed from it. Returns a verdict and its reason."""
    reference = _Trial(server, order, "undisturbed", checkpoint_at=0)
    if not reference.succeeded:
        return "failed", "the undisturbed run failed"
    steps = sorted(reference.crcs)
    if len(steps) < 2 or not (reference.output_digest or any(reference.crcs.values())):
        return "failed", "nothing to compare: a run must report two steps or more, and pass check= to run.step or return a file"
    step = order["checkpoint_at"] or steps[len(steps) // 2 - 1]
    if step not in steps:
        return "failed", f"--checkpoint-at must be a step of the run, from {steps[0]} to {steps[-1]}"
    verdict, detail = _verify_step(server, order, reference, step)
    later = reference.last_loop + 1  # only a checkpoint of the last stage or chunk has all earlier ones
    if verdict != "exact" or order["checkpoint_at"] or step >= later or later not in steps:
        return verdict, detail
    return _verify_step(server, order, reference, later)


def _verify_step(server: _Server, order: dict[str, Any], reference: _Trial, step: int) -> tuple[str, str]:
    control = _Trial(server, order, "checkpointed", checkpoint_at=step)
    if not control.succeeded:
        return "failed", "the second run in the same process failed"
    if not control.shard:
        return "refused", f"no checkpoint of step {step} was written (see above); a stopped gang would start over"
    if where := control.difference(reference):
        return "nondeterministic", f"two uninterrupted runs differ {where}"
    resume = {"step": step, "shards": [{"path": control.shard, "rank": 0}]}
    resumed = _Trial(server, order, "resumed", checkpoint_at=0, resume=resume)
    if not resumed.succeeded:
        return "failed", f"the run resumed after step {step} failed"
    if where := resumed.difference(reference, step):
        return "differs", f"the run resumed after step {step} differs {where}: some state is missing from the checkpoint"
    return "exact", f"the run resumed after step {step} of {max(reference.crcs)} equals the undisturbed run"


def _order_by_hand():
    """An order made of flags. Under torchrun each process takes its rank from the environment."""
    flags = argparse.ArgumentParser(description="Renders one gang. The flags are ignored under a gangd keeper.")
    flags.add_argument("--params", type=json.loads, default={}, metavar="JSON", help="the gang's params, as a JSON object")
    flags.add_argument("--input", type=_name_and_path, action="append", default=[], metavar="NAME=FILE", help="an input file; may be repeated")
    flags.add_argument("--out", default=".", metavar="DIR", help="directory for the result and checkpoints (default: current directory)")
    flags.add_argument("--checkpoint-at", type=int, default=0, metavar="STEP", help="write a checkpoint after this step")
    flags.add_argument("--resume", nargs="+", default=[], metavar="SHARD", help="resume from these checkpoint shards")
    flags.add_argument("--verify-resume", action="store_true", help="check that a resumed run equals an undisturbed run")
    given = flags.parse_args()
    if given.verify_resume and (given.resume or int(os.environ.get("WORLD_SIZE", 1)) > 1):
        flags.error("--verify-resume runs on one rank, and without --resume")
    os.makedirs(given.out, exist_ok=True)
    resume = None
    if given.resume:
        try:
            headers = [_read_shard({"path": path})[0] for path in given.resume]
        except Error as e:
            flags.error(str(e))
        resume = {"step": headers[0]["step"], "shards": [{"path": p, "rank": h["rank"]} for p, h in zip(given.resume, headers)]}
    return {
        "gang": "by-hand", "attempt": 1, "rank": int(os.environ.get("RANK", 0)), "world": int(os.environ.get("WORLD_SIZE", 1)),
        "params": given.params, "inputs": dict(given.input), "output_dir": given.out, "checkpoint_dir": given.out,
        "resume": resume, "checkpoint_at": given.checkpoint_at, "verify_resume": given.verify_resume,
    }


def _name_and_path(text):
    name, path = text.split("=", 1)
    return name, path


# A shard is a file: MAGIC, the length of its header, the header, and the data of tensors, arrays and bytes. The header is
# JSON, so that reading a shard runs no code of whoever wrote it. Plain values stand in it as they are; all others are objects
# with a "kind". Each piece of data begins at a multiple of ALIGN bytes.

MAGIC = b"gangrun1"
PREFIX = struct.Struct("<8sQ")
ALIGN = 64


class _Packer:
    """Makes JSON of a value, and copies of its data."""

    def __init__(self, with_strides: bool = True) -> None:
        self.with_strides = with_strides
        self.blobs = []  # (who owns the memory, the memory)
        self.size = 0

    def pack(self, value):
        if value is None or type(value) in (bool, int, float, str):
            return value
        if type(value) is list:
            return [self.pack(v) for v in value]
        if type(value) is tuple:
            return {"kind": "tuple", "items": [self.pack(v) for v in value]}
        if isinstance(value, dict):
            return {"kind": "dict", "items": [[self.pack(k), self.pack(v)] for k, v in value.items()]}
        if isinstance(value, (bytes, bytearray)):
            return {"kind": "bytes", **self._blob(None, bytes(value), len(value))}
        torch, numpy = sys.modules.get("torch"), sys.modules.get("numpy")
        if torch and isinstance(value, torch.Tensor) and value.layout is torch.strided:
            dense = value.detach().to("cpu", copy=True)  # keeps the order of the axes in memory
            copied = dense.contiguous()
            size = copied.numel() * copied.element_size()
            data = (ctypes.c_char * size).from_address(copied.data_ptr()) if size else b""
            layout = {"strides": list(dense.stride())} if self.with_strides else {}
            return {"kind": "tensor", "dtype": str(value.dtype).split(".")[1], "shape": list(value.shape),
                    "device": value.device.type, **layout, **self._blob(copied, data, size)}
        if torch and isinstance(value, torch.dtype):
            return {"kind": "dtype", "name": str(value).split(".")[1]}
        if torch and isinstance(value, torch.device):
            return {"kind": "device", "name": value.type}
        if numpy and isinstance(value, (numpy.ndarray, numpy.generic)) and value.dtype.kind in "biufcSU":
            data = value.tobytes()
            return {"kind": "array" if isinstance(value, numpy.ndarray) else "scalar", "dtype": value.dtype.str,
                    "shape": list(value.shape), **self._blob(None, data, len(data))}
        raise TypeError(f"a checkpoint cannot hold a {type(value).__module__}.{type(value).__qualname__}")

    def _blob(self, owner, data, size):
        at = self.size
        self.blobs.append((owner, data))
        self.size += size + -size % ALIGN
        return {"at": at, "size": size}


def _pack_shard(header, state):
    """The shard's parts, and how many bytes they have together. The state may change as soon as this returns."""
    if not isinstance(state, dict):
        raise TypeError(f"the state passed to step() must be a dict, not a {type(state).__name__}")
    packer = _Packer()
    tree = {}
    for name, value in state.items():
        try:
            tree[name] = packer.pack(value)
        except TypeError as e:
            raise TypeError(f'state "{name}": {e}') from None
    text = json.dumps({**header, "state": tree}).encode()
    text += b" " * (-(PREFIX.size + len(text)) % ALIGN)
    parts = [(None, PREFIX.pack(MAGIC, len(text)) + text)]
    for owner, data in packer.blobs:
        parts.append((owner, data))
        parts.append((None, bytes(-len(data) % ALIGN)))
    return parts, PREFIX.size + len(text) + packer.size


def _write_synced(path, parts):
    """Makes a whole file or none, and gives its SHA-256. A crash leaves at most a .partial behind."""
    directory = os.path.dirname(path) or "."
    os.makedirs(directory, exist_ok=True)
    partial, digest = path + ".partial", hashlib.sha256()
    try:
        with open(partial, "wb") as file:
            for _, data in parts:
                file.write(data)
                digest.update(data)
            file.flush()
            os.fsync(file.fileno())
        os.rename(partial, path)
    except OSError:
        if os.path.exists(partial):
            os.unlink(partial)
        raise
    opened = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(opened)
    finally:
        os.close(opened)
    return digest.hexdigest()


def _read_shard(shard):
    """Header and state of a shard. Only what has the size and the sum that the order names is believed."""
    path = shard["path"]
    try:
        with open(path, "rb") as file:
            data = bytearray(os.fstat(file.fileno()).st_size)
            del data[file.readinto(data):]
    except OSError as e:
        raise _bad(path, f"cannot be read: {e}")
    if len(data) != shard.get("bytes", len(data)):
        raise _bad(path, f"has {len(data)} bytes, want {shard['bytes']}")
    if shard.get("sha256") and hashlib.sha256(data).hexdigest() != shard["sha256"]:
        raise _bad(path, f"is corrupt: its sha256 is not {shard['sha256']}")
    try:
        return _unpack_shard(memoryview(data))
    except (struct.error, KeyError, ValueError, TypeError, AttributeError, IndexError, RuntimeError) as e:
        raise _bad(path, f"cannot be read: {_words(e)}")


def _bad(path, what):
    return Error("bad_checkpoint", f"the shard {path} {what}")


def _unpack_shard(data):
    magic, size = PREFIX.unpack_from(data)
    if magic != MAGIC:
        raise ValueError("unsupported shard format")
    begin = PREFIX.size + size
    header = json.loads(bytes(data[PREFIX.size:begin]))
    return header, {name: _unpack(value, data[begin:]) for name, value in header["state"].items()}


def _unpack(value, data):
    if isinstance(value, list):
        return [_unpack(v, data) for v in value]
    if not isinstance(value, dict):
        return value
    kind = value["kind"]
    if kind == "tuple":
        return tuple(_unpack(v, data) for v in value["items"])
    if kind == "dict":
        return {_unpack(k, data): _unpack(v, data) for k, v in value["items"]}
    if kind == "dtype":
        return _torch_dtype(value["name"])
    if kind == "device":
        return _library("torch").device(value["name"])
    if kind not in ("bytes", "tensor", "array", "scalar"):
        raise ValueError(f"unknown kind {kind!r}")
    at, size = value["at"], value["size"]
    if at < 0 or size < 0 or at + size > len(data):
        raise ValueError(f"{size} bytes at {at} are outside the file")
    data = data[at:at + size]
    if kind == "bytes":
        return bytes(data)
    if kind == "tensor":
        torch, dtype = _library("torch"), _torch_dtype(value["dtype"])
        tensor = torch.frombuffer(data, dtype=dtype) if size else torch.empty(0, dtype=dtype)
        return _with_strides(tensor.reshape(value["shape"]), value.get("strides"), value["device"])
    array = _library("numpy").frombuffer(data, dtype=value["dtype"]).reshape(value["shape"]).copy()
    return array if kind == "array" else array[()]


def _with_strides(tensor: Any, strides: list[int] | None, device: str) -> Any:
    """Copies a tensor into its original memory layout, on which randn_like and the rounding of many kernels depend."""
    if strides is None or tensor.numel() == 0:  # older shards have no strides
        return tensor.to(device, copy=True)
    if sum((size - 1) * stride for size, stride in zip(tensor.shape, strides)) + 1 != tensor.numel():
        raise ValueError(f"the strides {strides} do not fit the shape {list(tensor.shape)}")
    return tensor.new_empty_strided(tensor.shape, strides, device=device).copy_(tensor)


def _library(name):
    if name not in sys.modules:
        raise ValueError(f"the shard contains {name} data: import {name} first")
    return sys.modules[name]


def _torch_dtype(name):
    dtype = getattr(_library("torch"), name)
    if not isinstance(dtype, _library("torch").dtype):
        raise ValueError(f"unknown tensor dtype {name!r}")
    return dtype


def _is_finite(value):
    numpy = sys.modules.get("numpy")
    if numpy and isinstance(value, (numpy.ndarray, numpy.generic)):
        return bool(numpy.isfinite(value).all())
    if isinstance(value, (list, tuple)):
        return all(_is_finite(v) for v in value)
    return not isinstance(value, float) or math.isfinite(value)
