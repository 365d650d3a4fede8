"""The checkpoint of a run with any number of denoising loops: the stages of a model, or the chunks of a video.

A checkpoint holds the current state of the running loop, and the final state of each earlier one. A resumed program runs from
its start. Each completed loop skips its steps and gets its final state, so the code between the loops computes the same again.
"""

from __future__ import annotations

from typing import NamedTuple

from .._checkpoint.shard import State, freeze, thaw
from .._settings import MIB, limit
from .call import SavedCall
from .upgrade import upgrade_loop_state

SETTING = "GANGRUN_MAX_HISTORY_MIB"
MAX_OUTPUT_BYTES = 256 * MIB  # of all saved outputs; beyond it, decoding again is cheaper than uploading
LOOPS, CACHES = "gangrun_loops", "gangrun_caches"  # keys of a checkpoint with several loops, and with step caches


def is_from_pipeline(saved: State) -> bool:
    return "solver" in saved or LOOPS in saved


class SavedLoop(NamedTuple):
    description: str  # empty in a checkpoint of the first loop
    done: int  # steps
    state: bytes

    def read(self) -> State:
        return upgrade_loop_state(thaw(self.state))


class History:
    """Numbers the steps of a run through all its loops, and keeps what the completed loops and calls have left."""

    def __init__(self) -> None:
        self.expected = 0  # steps, from run.expect_steps
        self.done = 0  # steps of the completed loops
        self.loops: list[SavedLoop] = []  # completed
        self.pending: list[SavedLoop] = []  # of the checkpoint, and not reached yet
        self.calls: dict[int, SavedCall] = {}  # by the number of the run.call
        self.refusal = ""  # why no more checkpoints can be written
        self._caches: State | None = None  # of the checkpoint's last loop; the earlier ones run no step that needs theirs

    def read(self, saved: State, step: int, with_calls: bool) -> None:
        self._caches = saved.pop(CACHES, None)
        if LOOPS not in saved:
            self.pending = [SavedLoop("", step, freeze(saved))]
            return
        self.pending = [SavedLoop(*loop) for loop in saved[LOOPS]]
        if with_calls:
            self.calls = {number: SavedCall(*call) for number, call in saved["calls"].items()}

    def take_caches(self) -> State | None:
        caches, self._caches = self._caches, None
        return caches

    def checkpoint(self, description: str, done: int, state: State, caches: State | None) -> State:
        """Combines the history with the state of the running loop."""
        if self.refusal:
            raise TypeError(self.refusal)
        if self.loops or self.calls:
            loops = [tuple(loop) for loop in (*self.loops, SavedLoop(description, done, freeze(state)))]
            state = {LOOPS: loops, "calls": {number: tuple(call) for number, call in self.calls.items()}}
        return {**state, CACHES: caches} if caches else state

    def total(self, steps: int, later_chunks: int) -> int:
        """Returns the steps of the run: as declared, unless that is too few, or else as far as they are known."""
        end = self.done + steps
        return self.expected if self.expected >= end + later_chunks else end + later_chunks * steps

    def keep(self, loop: SavedLoop) -> None:
        self.loops.append(loop)
        if sum(len(saved.state) for saved in self.loops) > limit(SETTING) * MIB:
            self.refuse(f"the completed stages and chunks need more than {limit(SETTING)} MiB ({SETTING})")

    def skip(self, number: int, call: SavedCall) -> None:
        self.calls[number] = call
        while len(self.loops) < call.loops:
            self.loops.append(self.pending.pop(0))
            self.done += self.loops[-1].done

    def free_output_bytes(self) -> int:
        return MAX_OUTPUT_BYTES - sum(len(call.state) for call in self.calls.values())

    def refuse(self, why: str) -> None:
        self.refusal = self.refusal or why
        self.loops, self.calls = [], {}
