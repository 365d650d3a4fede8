"""Progress and resume for runs with several denoising loops: the stages of a model, or the chunks of a video. Part of gangrun.

A checkpoint holds the current state of the running loop, and the final state of each earlier one. A resumed program runs from
its start. Each completed loop skips its steps and gets its final state, so the code between the loops computes the same again.
"""

from __future__ import annotations

import contextlib
import os
from types import FrameType
from typing import Any, NamedTuple

import gangrun
import gangrun_outputs

MIB = 1 << 20
HISTORY_SETTING, DEFAULT_HISTORY_MIB = "GANGRUN_MAX_HISTORY_MIB", 4096  # final states of all completed loops
MAX_OUTPUT_BYTES = 256 * MIB  # of all saved outputs; beyond it, decoding again is cheaper than uploading
CHUNK_COUNTS = ("n_iter", "num_latent_sections")  # local variables of the SkyReels-V2 and FramePack pipelines
CALLBACK, CALLBACK_INPUTS = "callback_on_step_end", "callback_on_step_end_tensor_inputs"
LOOPS = "gangrun_loops"  # the key that marks a checkpoint of several loops
# An older gangrun.py refuses a checkpoint that names a variable which the loop does not have.
GUARD = {"latents": None, "locals": {"gangrun_stages": ("value", None)}}


class SavedLoop(NamedTuple):
    description: str  # empty in a checkpoint of the first loop
    done: int  # steps
    state: bytes


class SavedCall(NamedTuple):
    description: str
    loops: int  # of the run, up to the end of the call
    state: bytes


class Stages:
    """Numbers the steps of a run through all its loops, and keeps what the completed ones have left."""

    def __init__(self, run: gangrun.Run) -> None:
        self.run = run
        self.expected = 0  # steps, from run.expect_steps
        self.done = 0  # steps of the completed loops
        self.loop: Loop | None = None
        self.loops: list[SavedLoop] = []  # completed
        self.pending: list[SavedLoop] = []  # of the checkpoint, and not reached yet
        self.calls: dict[int, SavedCall] = {}  # by the number of the run.call
        self.call_count = 0
        self.refusal = ""  # why no more checkpoints can be written
        self.schedulers: list[Any] = []  # this run's copies
        self.max_history_bytes = int(os.environ.get(HISTORY_SETTING) or DEFAULT_HISTORY_MIB) * MIB
        if run.resumed:  # reading it here refuses a bad shard before any work is done
            self.read(run.resumed)
            run._resumed = None

    def read(self, saved: dict[str, Any]) -> None:
        if LOOPS not in saved:
            self.pending = [SavedLoop("", self.run.resumed_step, _freeze(saved))]
            return
        self.pending = [SavedLoop(*loop) for loop in saved[LOOPS]]
        if self.run.world == 1:
            self.calls = {number: SavedCall(*call) for number, call in saved["calls"].items()}

    def checkpoint(self, loop: Loop, state: dict[str, Any]) -> dict[str, Any]:
        if self.refusal:
            raise TypeError(self.refusal)
        if not self.loops and not self.calls:
            return state  # gangrun.py alone can resume it
        loops = [*self.loops, SavedLoop(loop.description, loop.asked, _freeze(state))]
        return {**GUARD, LOOPS: [tuple(saved) for saved in loops], "calls": {n: tuple(call) for n, call in self.calls.items()}}

    def arguments(self, pipe: Any, generator: Any, callback: Any = None) -> dict[str, Any]:
        self.leave_loop()
        if not any(pipe.scheduler is scheduler for scheduler in self.schedulers):
            gangrun._copy_scheduler(self.run, pipe)
            self.schedulers.append(pipe.scheduler)
        hook = Hook(self, pipe, generator, callback)
        gangrun._attach(self.run, pipe, hook)
        self.run.stage("encode_text")
        return {CALLBACK: hook.after_step, **({} if generator is None else {"generator": generator})}

    def call(self, pipe: Any, generator: Any, kwargs: dict[str, Any]) -> Any:
        self.run._go_on()
        self.call_count += 1
        call = Call(pipe, generator, kwargs)
        if hasattr(pipe, "scheduler"):
            callback = kwargs.get(CALLBACK)
            arguments = self.arguments(pipe, generator, callback)
            if inputs := getattr(callback, "tensor_inputs", kwargs.get(CALLBACK_INPUTS)):
                arguments[CALLBACK_INPUTS] = list(dict.fromkeys([*inputs, "latents"]))
        else:
            self.leave_loop()
            self.run.stage("decode")  # no steps follow, so finish_timeout must apply
            arguments = {} if generator is None else {"generator": generator}
        if saved := self.calls.pop(self.call_count, None):
            with contextlib.suppress(TypeError):  # then the call is repeated
                return self.skip(call, saved)
        call.track(self.run)
        # A cancel interrupts only the code below _user_code.
        output = gangrun._user_code(lambda pipe, merged: pipe(**merged), pipe, {**kwargs, **arguments})
        self.leave_loop()
        self.save_output(call, output)
        return output

    def skip(self, call: Call, saved: SavedCall) -> Any:
        output = call.restore(saved)
        self.calls[self.call_count] = saved
        while len(self.loops) < saved.loops:
            self.loops.append(self.pending.pop(0))
            self.done += self.loops[-1].done
        self.run.stage("decode")
        return output

    def save_output(self, call: Call, output: Any) -> None:
        """Saves nothing on several ranks: their outputs may differ, and a rank that skips a call would miss its collectives."""
        if self.run.world > 1 or self.refusal or 0 < self.expected <= self.done:
            return
        free_bytes = MAX_OUTPUT_BYTES - sum(len(saved.state) for saved in self.calls.values())
        with contextlib.suppress(TypeError):  # then a resumed run repeats the call
            self.calls[self.call_count] = SavedCall(call.describe(), len(self.loops), call.save(output, free_bytes))

    def loop_of(self, hook: Hook, frame: FrameType) -> Loop:
        """Returns the loop whose next step begins in frame."""
        previous = self.loop if self.loop and self.loop.frame is frame else None
        if previous and not previous.completed:
            return previous
        self.leave_loop()
        self.loop = Loop(hook, previous, self.pending.pop(0) if self.pending else None)
        return self.loop

    def leave_loop(self) -> None:
        """Drops the last loop, whose frame holds GPU memory."""
        loop, self.loop = self.loop, None
        if not loop or loop.completed:
            return
        if loop.asked < loop.skipped or self.pending:
            raise gangrun.Error("bad_checkpoint", f"the checkpoint has more steps than the loop of {loop.description}")
        self.done += loop.reported
        self.refuse(f"the loop of {loop.description} ended after {loop.reported} reported steps")

    def keep(self, loop: SavedLoop) -> None:
        self.loops.append(loop)
        if sum(len(saved.state) for saved in self.loops) > self.max_history_bytes:
            self.refuse(f"the completed stages and chunks need more than {self.max_history_bytes // MIB} MiB ({HISTORY_SETTING})")

    def refuse(self, why: str) -> None:
        self.refusal = self.refusal or why
        self.loops, self.calls = [], {}


class Hook:
    """Passes what a pipeline reports on to its current loop."""

    def __init__(self, stages: Stages, pipe: Any, generator: Any, callback: Any) -> None:
        self.stages, self.pipe, self.generator, self.callback = stages, pipe, generator, callback

    def leave_out(self, frame: FrameType) -> bool:
        if frame.f_locals.get(CALLBACK, True) is None:  # a call without gangrun's arguments is ordinary code between loops
            return False
        return self.stages.loop_of(self, frame).leave_out(frame)

    def after_step(self, pipe: Any, index: int, timestep: Any, tensors: dict[str, Any]) -> dict[str, Any]:
        if not self.stages.loop:
            raise RuntimeError(f"{type(pipe).__name__} did not read interrupt before its step: call run.step directly")
        return self.stages.loop.after_step(pipe, index, timestep, tensors)


class Loop(gangrun._Sampling):
    """One of the denoising loops of a run. previous is the loop before it in the same call."""

    def __init__(self, hook: Hook, previous: Loop | None, saved: SavedLoop | None) -> None:
        super().__init__(hook.stages.run, hook.pipe, hook.generator)
        self.stages, self.callback, self.saved = hook.stages, hook.callback, saved
        self.skipped = self.reported = saved.done if saved else 0
        self.chunk: int = previous.chunk + 1 if previous else 1
        self.temporaries: dict[str, Any] = previous.temporaries if previous else {}
        self.completed = False

    def begin(self, frame: FrameType, variables: Any) -> None:
        # The temporaries of the previous chunk's last step are still bound, but are no state.
        super().begin(frame, {name: value for name, value in variables.items() if self.temporaries.get(name, self) is not value})
        self.temporaries = {}
        self.callback_state = self.track({CALLBACK: self.callback})
        shape = tuple(getattr(variables.get("latents"), "shape", ()))
        self.description = f"{type(self.pipe).__name__} (chunk {self.chunk}, {self.steps} steps, latents {shape})"
        chunks = next((variables[name] for name in CHUNK_COUNTS if type(variables.get(name)) is int), 0)
        self.later_chunks = max(0, chunks - self.chunk)
        if self.saved and (self.saved.description not in ("", self.description) or self.saved.done > self.steps):
            written = self.saved.description or f"step {self.saved.done}"
            raise gangrun.Error("bad_checkpoint", f"the checkpoint is from {written}, not from {self.description}")

    def resume(self) -> None:
        saved, self.saved = self.saved, None
        assert saved
        state = _thaw(saved.state)
        self.latents_only = "locals" not in state
        self.restore(state)
        if self.is_last_step():
            self.stages.keep(saved._replace(description=self.description))
            self.complete()

    def after_step(self, pipe: Any, index: int, timestep: Any, tensors: dict[str, Any]) -> dict[str, Any]:
        self.verify_step(index)
        given = dict(tensors)
        returned = (self.callback(pipe, index, timestep, tensors) if self.callback else None) or {}
        replaced = {name: value for name, value in returned.items() if value is not given.get(name)}
        latents = replaced.get("latents", given["latents"])
        self.reported = self.asked
        self.run.step(self.stages.done + self.asked, self.total(),
                      lambda: self.stages.checkpoint(self, self.state(latents, replaced)), check=latents)
        if self.is_last_step():
            self.save(latents, replaced)
            self.complete()
        return returned

    def total(self) -> int:
        """The steps of the run: as declared, unless that is too few, or else as far as they are known."""
        end = self.stages.done + self.steps
        return self.stages.expected if self.stages.expected >= end + self.later_chunks else end + self.later_chunks * self.steps

    def is_last_step(self) -> bool:
        return self.asked == self.steps or bool(vars(self.pipe).get("_interrupt"))

    def state(self, latents: Any, replaced: Any = None) -> dict[str, Any]:
        if self.callback_state.changed({CALLBACK: self.callback}):
            raise TypeError(f"the attributes of {CALLBACK} change between steps")
        # A pipeline takes each result of the callback by name, after the callback has returned.
        if ignored := sorted(set(replaced) - set(self.frame.f_code.co_consts)):
            raise TypeError(f"{CALLBACK} returns {', '.join(ignored)}, which {type(self.pipe).__name__} may ignore")
        return super().state(latents, replaced)

    def save(self, latents: Any, replaced: dict[str, Any]) -> None:
        if self.stages.refusal:
            return
        try:
            self.stages.keep(SavedLoop(self.description, self.asked, _freeze(self.state(latents, replaced))))
        except (TypeError, RuntimeError, MemoryError) as e:  # the run may never need a checkpoint, so it continues
            self.stages.refuse(f"the result of {self.description} cannot be saved: {e}")

    def complete(self) -> None:
        self.completed = True
        self.stages.done += self.asked
        self.temporaries = {name: value for name, value in self.frame.f_locals.items()
                            if name not in self.locals.before and not _is_scalar(value)}
        self.run.stage("decode")


class Call:
    """Saves and restores the output of one run.call, and its effects on the pipeline and the random generators."""

    def __init__(self, pipe: Any, generator: Any, kwargs: dict[str, Any]) -> None:
        self.pipe, self.kwargs = pipe, kwargs
        self.generators = [] if generator is None else generator if isinstance(generator, list) else [generator]

    def describe(self) -> str:
        """Includes the components' configurations, because a call that changes one cannot be skipped."""
        configs = {name: sorted((key, repr(value)) for key, value in config.items() if not key.startswith("_"))
                   for name, component in vars(self.pipe).items()
                   if isinstance(config := getattr(component, "config", None), dict)}
        scalars = {name: value for name, value in self.kwargs.items() if _is_scalar(value)}
        return repr((type(self.pipe).__name__, sorted(scalars.items()), sorted(configs.items())))

    def track(self, run: gangrun.Run) -> None:
        ignored = [run, self.pipe, vars(self.pipe).get("_gangrun"), *self.generators]
        self.attributes, self.arguments = gangrun._Variables(vars(self.pipe), ignored), gangrun._Variables(self.kwargs, ignored)

    def save(self, output: Any, max_bytes: int) -> bytes:
        """Raises TypeError if the call cannot be skipped."""
        if self.arguments.changed(self.kwargs):
            raise TypeError("the call modifies its arguments")
        encoded = gangrun_outputs.Encoder(max_bytes).encode(output)
        # A scalar may be unchanged only because the previous gang has set it.
        scalars = {name: ("value", value) for name, value in vars(self.pipe).items() if _is_scalar(value)}
        state = _freeze({
            "output": encoded, "attributes": {**scalars, **self.attributes.save(vars(self.pipe))},
            "rng": gangrun.get_rng_state(), "generators": [generator.get_state() for generator in self.generators],
        })
        if len(state) > max_bytes:
            raise TypeError("the output is too large")
        return state

    def restore(self, saved: SavedCall) -> Any:
        """Returns the output. Raises TypeError, before any change, if the call cannot be skipped."""
        if saved.description != self.describe():
            raise TypeError("the call has other arguments or another configuration")
        state = _thaw(saved.state)
        output = gangrun_outputs.decode(state["output"])
        gangrun._Variables.restore(vars(self.pipe), state["attributes"])
        gangrun.set_rng_state(state["rng"])
        for generator, generator_state in zip(self.generators, state["generators"]):  # noqa: B905 - Python 3.9
            generator.set_state(generator_state)
        return output


def _is_scalar(value: Any) -> bool:
    return value is None or type(value) in (bool, int, float, str)


def _freeze(state: dict[str, Any]) -> bytes:
    """Copies a state to host memory, in the format of a shard."""
    parts, _ = gangrun._pack_shard({}, state)
    return b"".join(data for _, data in parts)


def _thaw(frozen: bytes) -> dict[str, Any]:
    return gangrun._unpack_shard(memoryview(bytearray(frozen)))[1]
