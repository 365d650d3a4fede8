"""The interface between a program and its current gang."""

from __future__ import annotations

import contextlib
import datetime
import sys
from collections.abc import Callable, Iterator
from typing import Any

from ._attempt import Attempt
from ._checkpoint.reader import Reader
from ._checkpoint.shard import State
from ._checkpoint.writer import Writer
from ._distributed.group import GROUP_TIMEOUT
from ._distributed.groups import Groups
from ._errors import MAX_MESSAGE, Error
from ._interrupt import Interrupter
from ._isolation.baseline import Baseline
from ._pipeline.stages import Stages
from ._step_check import examine
from ._timer import StepTimer


class Run:
    """One attempt of a gang, as seen by one rank.

    - `inputs` maps the names of the gang's input files, such as `image`, to their paths.
    - `gang`, `attempt`, `rank` and `world` identify the rank. `RANK`, `MASTER_ADDR` and torchrun's other variables are in the
      environment.
    - `output_dir` is the directory for results.
    """

    def __init__(self, attempt: Attempt, writer: Writer, groups: Groups, interrupter: Interrupter, baseline: Baseline) -> None:
        self.gang, self.attempt, self.rank, self.world = attempt.gang, attempt.number, attempt.rank, attempt.world
        self.inputs: dict[str, str] = attempt.order.get("inputs") or {}
        self.output_dir, self.checkpoint_dir, self.env = attempt.output_dir, writer.directory, attempt.env
        self._attempt, self._writer, self._groups, self._interrupter = attempt, writer, groups, interrupter
        self._reader = Reader(attempt)
        attempt.cleanup.callback(self._reader.release)
        self._stages = Stages(self, attempt, self._reader, baseline)
        self._timer = StepTimer()
        self._was_finite = True  # after the previous step

    @property
    def params(self) -> dict[str, Any]:
        """The gang's params."""
        return self._attempt.params

    @params.setter
    def params(self, params: dict[str, Any]) -> None:
        self._attempt.params = params

    @property
    def cancelled(self) -> bool:
        """Whether gangd has ordered the run to stop."""
        return self._attempt.cancelled

    @cancelled.setter
    def cancelled(self, cancelled: bool) -> None:
        self._attempt.cancelled = cancelled

    def stage(self, name: str) -> None:
        """Reports that a stage begins: `load`, `encode_text`, `denoise`, `decode`, `write`, or a name of your own."""
        self._timer.restart()
        self._attempt.send("stage", stage=name)

    def warn(self, kind: str, message: str, culprit: int | None = None) -> None:
        """Reports a problem to the gang's log and to operators, and continues. The arguments are those of `Error`."""
        self._attempt.check_cancelled()  # an aborted collective leaves garbage
        print(f"gangrun: warning: {kind}: {message}", file=sys.stderr, flush=True)
        blame = {} if culprit is None else {"rank": culprit}
        self._attempt.send("warning", **{"class": kind}, message=message[:MAX_MESSAGE], **blame)

    def step(self, i: int, n: int, state: State | Callable[[], State] | None, check: Any = None) -> None:
        """Reports that step `i` of `n` is complete, counting from 1, and writes a checkpoint if gangd has ordered one.

            x = run.resumed["x"] if run.resumed else noise(run.params["seed"])
            for i in range(run.resumed_step, 40):
                x = model(x, i)
                run.step(i + 1, 40, {"x": x}, check=x)

        `state` is a dict of everything that later steps depend on, or a function that returns one. It may hold tensors, arrays,
        bytes, numbers and strings, and lists, tuples and dicts of them. It is copied before the call returns, and written in the
        background. Reading a checkpoint executes no code from it. With `None`, the step only reports progress.

        `check`, usually the latents, must be finite and equal on all ranks.
        """
        finite, crc = examine(check, self._attempt)
        self._attempt.check_cancelled()  # an aborted collective leaves garbage, which must not be reported as a wrong result
        millis = 1000 * self._timer.worked()
        with self._attempt.changed:
            due = self._writer.reach(i)
            self._attempt.send("step", i=i, n=n, ms=round(millis, 3), crc=crc, finite=finite)
        # One more step lets gangd see which ranks were affected first, and continue without their GPUs.
        if not finite and (not self._was_finite or i == n):
            raise Error("not_finite", f"rank {self.rank} has non-finite values after step {i}")
        self._was_finite = finite
        if due:
            self._writer.save(i, state)
        self._attempt.check_cancelled()
        self._timer.restart()

    def uninterrupted(self) -> contextlib.AbstractContextManager[None]:
        """A context manager in which a stop does not interrupt your code, such as a request that must not be half sent.

        Poll `cancelled` instead. The methods of `Run` still raise `Cancelled`, and `stop_timeout` still applies.
        """
        return self._interrupter.shield()

    def retire(self, why: str) -> None:
        """Closes the lane after this run, however it ends. Call it if the process cannot serve another gang. `why` is logged."""
        self._attempt.retire_reason = why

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
        or a device mesh, after `render` returns. Connecting NCCL takes seconds, so gangrun reuses the group after a success if
        the next gang has the same processes as the same ranks. It destroys the group after a stop or an error, and if the run has
        created subgroups.

        A group that `render` creates directly through torch.distributed is destroyed before the next run. Between gangs that fit
        in one lane, it stays until the program creates another. In such a process an uncaught exception is retryable, because the
        model may still refer to the old group. If a program cannot undo its parallelism, give its gangs `reuse = "never"`.

        With NCCL:

        - Connecting cannot be interrupted, so a stop before the first step may take 17 s.
        - The main thread aborts the communicator of a stopped run. If it is blocked, another thread does so after 0.25 s, or
          after 1.5 s if it is blocked inside torch.distributed. NCCL does not guarantee that the latter is safe. If it hangs or
          crashes, the lane closes.
        - gangrun sets `TORCH_NCCL_ASYNC_ERROR_HANDLING=0`, because the watchdog would kill ranks that lose a peer.
        - `TORCH_NCCL_WAIT_TIMEOUT_DUMP_MILSEC` defaults to 100, because the watchdog otherwise sleeps for a minute after an
          error. Raise it if you need flight recorder dumps.
        """
        self._groups.open(self._attempt, backend, timeout)

    def wait(self, work: Any) -> None:
        """Waits for a collective that was started with `async_op=True`. The wait does not count as step time.

        Unlike a blocking gloo call, it can be cancelled while a peer is unresponsive, which keeps the lane warm.
        """
        if self._groups.current is None:
            raise RuntimeError("call run.init_process_group before run.wait")
        with self.waiting():
            self._groups.current.wait(work)

    @property
    def resumed(self) -> State | None:
        """The state that was passed to `step` for the checkpoint from which this run resumes, or `None`.

        It is this rank's state if the node has that shard, or else another rank's. If the ranks hold different parts and the
        world size may change, assemble the state from `shards()`.
        """
        return self._reader.state()

    @property
    def resumed_step(self) -> int:
        """The number of steps that were complete when the run began."""
        return self._reader.step

    def shards(self) -> Iterator[State]:
        """Yields the downloaded states of the checkpoint, in rank order."""
        return self._reader.states()

    def diffusers(self, pipe: Any, generator: Any = None) -> dict[str, Any]:
        """Returns the arguments with which a diffusers pipeline reports progress, writes checkpoints, resumes and stops.

        The pipeline needs `callback_on_step_end` and an `interrupt` property. `generator` is the `torch.Generator` that it draws
        from, or a list of them. Each run gets its own copy of the scheduler.

        A resumed pipeline prepares as usual and skips the completed steps. gangrun then restores the scheduler, the random
        generators, and the loop variables and pipeline attributes that those steps changed. At the same world size on the same
        hardware, the result is identical. This is tested on the CPU with Wan, CogVideoX, LTX, LTX-2, SkyReels V2 and FramePack.

        diffusers' step caches are saved too. They hold activations, so a checkpoint can be a hundred times larger. It resumes
        only with the same cache settings and each rank's own shard, so an elastic gang goes back to its size and stays there.

        If some state cannot be saved, gangrun logs the cause and writes no checkpoint, so a stopped gang starts over. That
        applies to:

        - step caches that exceed `GANGRUN_MAX_CACHE_MIB` (default 16384) in a lane, and stateful hooks of your own;
        - public attributes of a model that change between steps;
        - schedulers that hold objects, such as the noise tree of `DPMSolverSDEScheduler`;
        - a generator that the loop draws from and that was not passed here;
        - a callback object whose attributes change between steps;
        - completed stages or chunks whose states, which are kept in host RAM, exceed `GANGRUN_MAX_HISTORY_MIB` (default 4096).

        gangrun cannot see state in globals, closures or a model's submodules. Use `--verify-resume` to find it.
        """
        return self._stages.arguments(pipe, generator)

    def call(self, pipe: Any, generator: Any = None, **kwargs: Any) -> Any:
        """Returns `pipe(**kwargs, **run.diffusers(pipe, generator))`, for runs that have several stages or chunks.

            run.expect_steps(30 + 4)
            draft = run.call(pipe, generator, prompt=prompt, width=384, height=256, num_inference_steps=30,
                             output_type="latent").frames
            latents = run.call(upsampler, generator, latents=draft, output_type="latent").frames
            frames = run.call(pipe, generator, prompt=prompt, width=768, height=512, latents=latents,
                              num_inference_steps=10, denoise_strength=0.4).frames[0]

        Steps are numbered through all calls, so do not call `step` before or between them. A `callback_on_step_end` in `kwargs`
        runs before gangrun's. The pipeline may be one without a scheduler, such as an upsampler. A pipeline that loops over
        chunks itself needs only one call.

        A resumed `render` runs from its start, and completed denoising loops skip all their steps. The code between them,
        including text encoding and decoding, is repeated and must be deterministic. On one rank, a completed call is not repeated
        if its output could be saved, up to 256 MiB for the run.
        """
        return self._stages.call(pipe, generator, kwargs)

    def expect_steps(self, total: int) -> None:
        """Declares the number of steps of all stages and chunks together.

        Otherwise each call looks like the last: progress falls back when the next begins, and gangd cannot order a checkpoint in
        between. For SkyReels V2 Diffusion Forcing and FramePack, gangrun estimates the total from the number of chunks.
        """
        if not isinstance(total, int) or total < 1:
            raise ValueError(f"total must be a positive integer, not {total!r}")
        self._stages.history.expected = total
