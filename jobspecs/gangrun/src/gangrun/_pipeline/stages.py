"""Drives the pipeline calls of one run."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from types import FrameType
from typing import Any

from .._attempt import Attempt
from .._checkpoint.reader import Reader
from .._errors import Error
from .._interrupt import interruptible
from .._isolation.baseline import Baseline
from .attach import attach, copy_scheduler
from .call import Call, SavedCall
from .history import History, is_from_pipeline
from .loop import CALLBACK, Invocation, Loop, Reporter
from .redaction import redact_error, redact_log

CALLBACK_INPUTS = "callback_on_step_end_tensor_inputs"


class Stages:
    def __init__(self, run: Reporter, attempt: Attempt, reader: Reader, baseline: Baseline) -> None:
        self.run, self.attempt, self.reader, self.baseline = run, attempt, reader, baseline
        self.loop: Loop | None = None
        self.call_count = 0
        self.schedulers: list[Any] = []  # this run's copies
        self._history: History | None = None
        attempt.cleanup.callback(self._release)

    @property
    def history(self) -> History:
        if not self._history:
            history = History()
            if saved := self.reader.state():
                history.read(saved, self.reader.step, with_calls=self.attempt.world == 1)
                self.reader.release()
            self._history = history
        return self._history

    def arguments(self, pipe: Any, generator: Any) -> dict[str, Any]:
        is_first = not self.schedulers and not self._history
        if is_first and (saved := self.reader.state()) and not is_from_pipeline(saved):
            return self._skip_all(pipe, generator)
        return self._follow(pipe, generator, None)

    def call(self, pipe: Any, generator: Any, kwargs: dict[str, Any]) -> Any:
        self.attempt.check_cancelled()
        self.call_count += 1
        call = Call(pipe, _as_list(generator), kwargs)
        if hasattr(pipe, "scheduler"):
            callback = kwargs.get(CALLBACK)
            arguments = self._follow(pipe, generator, callback)
            if inputs := getattr(callback, "tensor_inputs", kwargs.get(CALLBACK_INPUTS)):
                arguments[CALLBACK_INPUTS] = list(dict.fromkeys([*inputs, "latents"]))
        else:
            self._leave_loop()
            self.run.stage("decode")  # no steps follow, so finish_timeout must apply
            arguments = {} if generator is None else {"generator": generator}
        if saved := self.history.calls.pop(self.call_count, None):
            with contextlib.suppress(TypeError):  # then the call is repeated
                output = call.restore(saved)
                self.history.skip(self.call_count, saved)
                self.run.stage("decode")
                return output
        call.track(self.run)
        try:
            output = interruptible(pipe, **{**kwargs, **arguments})
        except ValueError as error:
            redact_error(error, kwargs)
            raise
        self._leave_loop()
        self._save_output(call, output)
        return output

    def _follow(self, pipe: Any, generator: Any, callback: Any) -> dict[str, Any]:
        history = self.history  # refuses a bad shard before any work is done
        invocation = Invocation(pipe, _as_list(generator), callback)

        def skips(frame: FrameType) -> bool:
            if frame.f_locals.get(CALLBACK, True) is None:  # a call without gangrun's arguments is ordinary code between loops
                return False
            self.attempt.check_cancelled()
            loop = self.loop if self.loop and self.loop.frame is frame else None
            if not loop or loop.completed:
                self._leave_loop()
                self.loop = loop = Loop(self.run, self.attempt, history, invocation, frame, previous=loop)
            return loop.skips_step()

        self._leave_loop()
        return self._attach(pipe, generator, skips)

    def _skip_all(self, pipe: Any, generator: Any) -> dict[str, Any]:
        """The checkpoint has a state that the program passed to run.step after the pipeline, and will restore itself."""
        steps = 0

        def skips(_: FrameType) -> bool:
            nonlocal steps
            self.attempt.check_cancelled()
            if (steps := steps + 1) == 1:
                self.run.stage("denoise")
            if steps >= self.reader.step:
                raise Error("bad_checkpoint", f"the checkpoint was not written by {type(pipe).__name__}, or after it")
            return True

        return self._attach(pipe, generator, skips)

    def _attach(self, pipe: Any, generator: Any, skips: Callable[[FrameType], bool]) -> dict[str, Any]:
        if not any(pipe.scheduler is scheduler for scheduler in self.schedulers):
            copy_scheduler(self.attempt, pipe)
            self.schedulers.append(pipe.scheduler)
        attach(self.attempt, self.baseline, pipe, skips)
        redact_log(pipe)
        self.run.stage("encode_text")
        return {CALLBACK: self._after_step, **({} if generator is None else {"generator": generator})}

    def _after_step(self, pipe: Any, index: int, timestep: Any, tensors: dict[str, Any]) -> dict[str, Any]:
        if not self.loop:
            raise RuntimeError(f"{type(pipe).__name__} did not read interrupt before its step: call run.step directly")
        return self.loop.after_step(pipe, index, timestep, tensors)

    def _leave_loop(self) -> None:
        """Drops the last loop, whose frame holds GPU memory."""
        loop, self.loop = self.loop, None
        if loop:
            loop.leave()

    def _release(self) -> None:
        """Frees GPU memory without a garbage collection: the run and the loop's frame refer back to this object."""
        del self.run, self.loop, self.schedulers, self.baseline, self._history

    def _save_output(self, call: Call, output: Any) -> None:
        """Saves nothing on several ranks: their outputs may differ, and a rank that skips a call would miss its collectives."""
        history = self.history
        if self.attempt.world > 1 or history.refusal or 0 < history.expected <= history.done:
            return
        with contextlib.suppress(TypeError):  # then a resumed run repeats the call
            state = call.save(output, history.free_output_bytes())
            history.calls[self.call_count] = SavedCall(call.describe(), len(history.loops), state)


def _as_list(generator: Any) -> list[Any]:
    return [] if generator is None else generator if isinstance(generator, list) else [generator]
