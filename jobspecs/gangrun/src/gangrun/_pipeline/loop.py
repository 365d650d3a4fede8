"""Follows one denoising loop: skips the steps that a checkpoint covers, and reports the others."""

from __future__ import annotations

from collections.abc import Callable
from types import FrameType
from typing import Any, NamedTuple, Protocol

from .._attempt import Attempt
from .._checkpoint.shard import State, freeze
from .._errors import Error
from .._interrupt import interruptible
from . import caches
from .attach import ATTRIBUTE
from .history import History, SavedLoop
from .loop_state import LoopState
from .variables import Variables

CALLBACK = "callback_on_step_end"
CHUNK_COUNTS = ("n_iter", "num_latent_sections")  # local variables of the SkyReels-V2 and FramePack pipelines


class Reporter(Protocol):
    def stage(self, name: str) -> None: ...

    def step(self, i: int, n: int, state: Callable[[], State], check: Any = None) -> None: ...


class Invocation(NamedTuple):
    """A call of a pipeline, which may run several loops."""

    pipe: Any
    generators: list[Any]
    callback: Any  # the program's own


class Loop:
    def __init__(self, run: Reporter, attempt: Attempt, history: History, invocation: Invocation, frame: FrameType,
                 previous: Loop | None) -> None:
        """previous is the loop before this one in the same call."""
        self.run, self.attempt, self.history, self.frame = run, attempt, history, frame
        self.pipe, generators, self.callback = invocation
        self.saved = history.pending.pop(0) if history.pending else None
        self.steps: int = getattr(self.pipe, "_num_timesteps", None) or len(self.pipe.scheduler.timesteps)
        self.begun = 0  # steps, skipped ones included
        self.skipped = self.reported = self.saved.done if self.saved else 0
        self.completed = False
        self.chunk: int = previous.chunk + 1 if previous else 1
        self.temporaries: dict[str, Any] = {}  # of the last step
        stale = previous.temporaries if previous else {}
        self.state = LoopState(self.pipe, generators, frame, [run, vars(self.pipe)[ATTRIBUTE]], stale)
        self.callback_state = self.state.track({CALLBACK: self.callback})
        self.latents_only = False  # the shard is from a gangrun that saved no other variable of the loop
        self.unverified: Variables | None = None  # before the first step after such a shard
        variables = frame.f_locals
        run.stage("denoise")
        shape = tuple(getattr(variables.get("latents"), "shape", ()))
        self.description = f"{type(self.pipe).__name__} (chunk {self.chunk}, {self.steps} steps, latents {shape})"
        chunks = next((variables[name] for name in CHUNK_COUNTS if type(variables.get(name)) is int), 0)
        self.later_chunks = max(0, chunks - self.chunk)
        if self.saved and (self.saved.description not in ("", self.description) or self.saved.done > self.steps):
            written = self.saved.description or f"step {self.saved.done}"
            raise Error("bad_checkpoint", f"the checkpoint is from {written}, not from {self.description}")

    def skips_step(self) -> bool:
        self.begun += 1
        if self.begun == self.skipped:
            self._resume()
        elif self.latents_only and self.begun == self.skipped + 1:
            self.unverified = self.state.track(self.frame.f_locals)
        return self.begun <= self.skipped

    def after_step(self, pipe: Any, index: int, timestep: Any, tensors: dict[str, Any]) -> dict[str, Any]:
        self._verify_step(index)
        given = dict(tensors)
        returned = (interruptible(self.callback, pipe, index, timestep, tensors) if self.callback else None) or {}
        replaced = {name: value for name, value in returned.items() if value is not given.get(name)}
        latents = replaced.get("latents", given["latents"])

        def checkpoint() -> State:
            state = self._save(latents, replaced)
            return self.history.checkpoint(self.description, self.begun, state, caches.save(self.pipe, self.attempt))

        self.reported = self.begun
        total = self.history.total(self.steps, self.later_chunks)
        self.run.step(self.history.done + self.begun, total, checkpoint, check=latents)
        if self._is_last_step():
            self._keep_result(latents, replaced)
            self._complete()
        return returned

    def leave(self) -> None:
        """Called when the program has moved on, possibly before the last step."""
        if self.completed:
            return
        if self.begun < self.skipped or self.history.pending:
            raise Error("bad_checkpoint", f"the checkpoint has more steps than the loop of {self.description}")
        self.history.done += self.reported
        self.history.refuse(f"the loop of {self.description} ended after {self.reported} reported steps")

    def _resume(self) -> None:
        saved, self.saved = self.saved, None
        assert saved
        state = saved.read()
        self.latents_only = state["latents_only"]
        if not self.history.pending:
            caches.restore(self.pipe, self.attempt, self.history.take_caches())
        self.state.restore(state)
        if self._is_last_step():
            self.history.keep(saved._replace(description=self.description))
            self._complete()

    def _verify_step(self, index: int) -> None:
        if index + 1 != self.begun:
            raise RuntimeError(f"step {index + 1} of {type(self.pipe).__name__} finished after {self.begun} reads of interrupt: "
                               "unsupported denoising loop; call run.step directly")
        before, self.unverified = self.unverified, None
        if before and (missing := set(before.changed(before.without_new(self.frame.f_locals))) - {"latents"}):
            raise Error("bad_checkpoint", f"the checkpoint is from an older gangrun and lacks {', '.join(sorted(missing))}")

    def _is_last_step(self) -> bool:
        return self.begun == self.steps or bool(vars(self.pipe).get("_interrupt"))

    def _save(self, latents: Any, replaced: dict[str, Any]) -> State:
        if self.callback_state.changed({CALLBACK: self.callback}):
            raise TypeError(f"the attributes of {CALLBACK} change between steps")
        # A pipeline takes each result of the callback by name, after the callback has returned.
        if ignored := sorted(set(replaced) - set(self.frame.f_code.co_consts)):
            raise TypeError(f"{CALLBACK} returns {', '.join(ignored)}, which {type(self.pipe).__name__} may ignore")
        return self.state.save(latents, replaced)

    def _keep_result(self, latents: Any, replaced: dict[str, Any]) -> None:
        if self.history.refusal:
            return
        try:
            self.history.keep(SavedLoop(self.description, self.begun, freeze(self._save(latents, replaced))))
        except (TypeError, RuntimeError, MemoryError) as e:  # the run may never need a checkpoint, so it continues
            self.history.refuse(f"the result of {self.description} cannot be saved: {e}")

    def _complete(self) -> None:
        self.completed = True
        self.history.done += self.begun
        self.temporaries = self.state.temporaries()
        self.run.stage("decode")
