"""Carries out the keeper's orders to load, wake and evict models."""

from __future__ import annotations

import dataclasses
import gc
import os
import sys
import threading
import traceback
import weakref
from collections.abc import Callable
from typing import Any, Protocol

from .._cleanup import flush_output, free_memory
from .._errors import MAX_MESSAGE, ProtocolError, describe, load_failure
from .._executor import Executor
from .._interrupt import wait_until
from .._keeper import LEAVE_SECONDS
from .._model import Model
from . import weights
from .loader import MODEL_FILE, Loader, Loading, Outcome, model_of


class Server(Protocol):
    changed: threading.Condition  # also guards the copies

    def send(self, kind: str, **fields: Any) -> None: ...

    def between_runs(self, chore: Callable[[], None]) -> None: ...

    def fail(self, why: str) -> None: ...


@dataclasses.dataclass
class Program:
    """What was passed to gangrun.serve."""

    load: Callable[[Model], Any]
    park: Callable[[Any], Any] | None
    wake: Callable[[Any], Any] | None
    model: str

    def digest(self, model: Model) -> str:
        return model.version or self.model or model.name

    def to_gpu(self, loaded: Any) -> None:
        (self.wake or weights.move_to_gpu)(loaded)

    def load_and_wake(self, model: Model) -> Any:
        """Loads the only model of a lane that does not park."""
        loaded = self.load(model)
        self.to_gpu(loaded)
        return loaded


class _Copy:
    """A model that this rank was ordered to load: in a file that the lane shares, or else in this process."""

    def __init__(self, order: dict[str, Any]) -> None:
        self.id, self.order = order["id"], order
        self.model = model_of(order, in_ram=order["max_bytes"] > 0)
        self.loading: Loading | None = None
        self.evicted = False
        self.is_loaded = False
        self.path = ""  # of the shared file
        self.output = ""  # of a background load, for the log of the first gang that uses the model
        self.loaded: Any = None  # of a shared model, only while it is active
        self.reset: Callable[[], None] | None = None  # takes a model that is not shared off the GPU
        self.mappings: weakref.WeakSet[Any] = weakref.WeakSet()  # of the shared file
        self.chores = 0  # that the main thread has not finished


class Parking:
    """The models of one rank. The program's functions run in the main thread, between runs; all else may overlap a run."""

    def __init__(self, program: Program, loader: Loader, server: Server, executor: Executor) -> None:
        self.program, self.loader, self.server, self.executor = program, loader, server, executor
        self.copies: dict[int, _Copy] = {}
        self.active: _Copy | None = None
        self.bytes_per_element = 0.0  # in RAM, of the stored tensors: the least of the models so far

    def obey(self, order: dict[str, Any]) -> None:
        with self.server.changed:
            {"load": self._load, "wake": self._wake, "evict": self._evict}[order["type"]](order)

    def close(self) -> None:
        """Returns once no process is loading for this rank."""
        with self.server.changed:
            for copy in self.copies.values():
                copy.evicted = True
                if copy.loading:
                    copy.loading.abandon()
            self.server.changed.wait_for(lambda: not any(c.loading for c in self.copies.values()), LEAVE_SECONDS)

    def _load(self, order: dict[str, Any]) -> None:
        copy = _Copy(order)
        if copy.id in self.copies:
            raise ProtocolError(f"model {copy.id} was loaded twice")
        self.copies[copy.id] = copy
        if copy.model.in_ram:
            copy.loading = self.loader.start({**order, "bytes_per_element": self.bytes_per_element})
            threading.Thread(target=self._await_load, args=(copy, copy.loading), daemon=True).start()
        elif order.get("background"):
            self._fail(copy.id, "unsupported", "a background load needs host RAM, but max_bytes is 0")
        else:
            self._in_main_thread(copy, lambda: self._load_here(copy, 0))

    def _await_load(self, copy: _Copy, loading: Loading) -> None:
        outcome = loading.wait()
        with self.server.changed:
            copy.loading = None
            self.server.changed.notify_all()
            if copy.evicted:
                return
            if outcome.get("class") == "unsupported" and not copy.order.get("background"):
                self._load_unshared(copy, outcome)
            elif "class" in outcome:
                self._fail(copy.id, outcome["class"], outcome["message"], outcome.get("bytes", 0))
            else:
                self._accept(copy, outcome)

    def _accept(self, copy: _Copy, outcome: Outcome) -> None:
        if outcome["elements"]:
            ratio = outcome["bytes"] / outcome["elements"]
            self.bytes_per_element = min(ratio, self.bytes_per_element or ratio)
        copy.path = os.path.join(copy.order["shared_dir"], MODEL_FILE)
        copy.output, copy.is_loaded = outcome["output"], True
        self.server.send("loaded", id=copy.id, bytes=0)

    def _load_unshared(self, copy: _Copy, outcome: Outcome) -> None:
        size, ranks = outcome["bytes"], int(os.environ.get("LOCAL_WORLD_SIZE") or 1)
        why = f"each of {ranks} ranks needs its own {size} bytes, because {outcome['message']}"
        if size * ranks > copy.order["max_bytes"]:
            self._fail(copy.id, "too_large", why, size * ranks)
            return
        print(f"gangrun: {why}", file=sys.stderr, flush=True)
        self._in_main_thread(copy, lambda: self._load_here(copy, size))

    def _load_here(self, copy: _Copy, size: int) -> None:
        try:
            copy.loaded = self.program.load(copy.model)
            if copy.model.in_ram:
                copy.reset = weights.remember_placement(copy.loaded)
        except Exception as e:
            failure = load_failure(e)
        else:
            copy.is_loaded = True
            flush_output()
            self.server.send("loaded", id=copy.id, bytes=size)
            return
        free_memory()
        flush_output()
        self._fail(copy.id, *failure)

    def _wake(self, order: dict[str, Any]) -> None:
        copy = self.copies.get(order["id"])
        if copy and not copy.evicted:
            self._in_main_thread(copy, lambda: self._switch_to(copy))
        else:
            self._fail(order["id"], "wake", f"model {order['id']} is not loaded")

    def _switch_to(self, copy: _Copy) -> None:
        failure = ""
        if self.active is not copy:
            failure = self._park() or self._activate(copy)
        if failure:
            self._release()
        flush_output()
        if failure:
            self._fail(copy.id, "wake", failure)
        else:
            self.executor.activate(copy.loaded, self.program.digest(copy.model))
            self.server.send("ready", **self.executor.ready_fields(), id=copy.id)

    def _activate(self, copy: _Copy) -> str:
        """Returns why it failed, or nothing."""
        if not copy.is_loaded:
            return f"model {copy.id} is not loaded"
        self.active = copy
        try:
            print(copy.output, end="", flush=True)
            copy.output = ""
            if copy.path:
                copy.loaded, mapping = weights.restore(copy.path)
                copy.mappings.add(mapping)
            self.program.to_gpu(copy.loaded)
        except Exception as e:
            traceback.print_exc()
            return f"wake: {describe(e)}"
        return ""

    def _park(self) -> str:
        """Leaves no model active. Returns why the program's hook failed, or nothing."""
        failure = ""
        try:
            if self.active and self.program.park:
                self.program.park(self.active.loaded)
        except Exception as e:
            traceback.print_exc()
            failure = f"park: {describe(e)}"
        self._release()
        return failure

    def _release(self) -> None:
        """Frees the active model's GPU memory, and all that its runs have changed in a shared model."""
        copy, self.active = self.active, None
        if not copy:
            return
        self.executor.deactivate()
        modules: weakref.WeakSet[Any] = weakref.WeakSet()
        if copy.reset:
            copy.reset()
        else:
            modules.update(weights.modules_of(copy.loaded))
            copy.loaded, copy.is_loaded = None, bool(copy.path)
        free_memory()
        if modules or copy.mappings or not copy.is_loaded:
            _collect_frozen()
            free_memory()

    def _evict(self, order: dict[str, Any]) -> None:
        copy = self.copies.get(order["id"])
        if not copy:
            self.server.send("evicted", id=order["id"])
            return
        copy.evicted = True
        if copy.loading:
            copy.loading.abandon()
        if copy.chores or copy is self.active:
            self._in_main_thread(copy, lambda: self._free(copy))
        else:
            threading.Thread(target=self._free, args=(copy,), daemon=True).start()

    def _free(self, copy: _Copy) -> None:
        with self.server.changed:
            wait_until(self.server.changed, lambda: not copy.loading)
        if copy is self.active:
            self._park()  # the model goes even if the hook fails
            flush_output()
        if copy.loaded is not None or copy.mappings:
            copy.loaded = copy.reset = None
            _collect_frozen()
        with self.server.changed:
            self.copies.pop(copy.id, None)
            self.server.send("evicted", id=copy.id)
            if copy.mappings:  # the keeper now counts this memory as free
                self.server.fail("the program still refers to an evicted model: drop such references in park")

    def _in_main_thread(self, copy: _Copy, work: Callable[[], None]) -> None:
        def chore() -> None:
            work()
            with self.server.changed:
                copy.chores -= 1

        copy.chores += 1
        self.server.between_runs(chore)

    def _fail(self, model_id: int, kind: str, message: str, size: int = 0) -> None:
        needed = {"bytes": size} if kind == "too_large" else {}
        self.server.send("model_error", id=model_id, **{"class": kind}, message=message[:MAX_MESSAGE], **needed)


def _collect_frozen() -> None:
    """Also collects what gc.freeze has exempted. That visits all objects of the libraries, so it is not done at each switch."""
    gc.unfreeze()
    gc.collect()
    gc.freeze()
