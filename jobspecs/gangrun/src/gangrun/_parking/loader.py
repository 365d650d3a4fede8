"""Calls a program's load(model) in a separate process, once for all ranks of a lane.

A thread would disturb a run, because from_pretrained patches torch and draws from its global generator. A process can also be
killed, when it is evicted or outgrows its budget.

    rank > fork server > supervisor > worker

The fork server is a copy of the rank from before it used a GPU, so workers import nothing again. It forks a supervisor for each
order. The supervisors of all ranks take turns at a lock on the shared directory. The first has a worker write the model there,
and leaves the outcome for the others. If it dies, the next one takes over.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import gc
import json
import mmap
import os
import select
import signal
import socket
import sys
import traceback
from collections.abc import Callable
from typing import Any

from .._cleanup import flush_output
from .._errors import MAX_MESSAGE, describe, load_failure
from .._keeper import MAX_LINE
from .._model import Model
from . import weights

MODEL_FILE, OUTCOME_FILE = "model", "outcome"
POLL_SECONDS = 0.01
WORKING_MEMORY = 512 << 20  # bytes that a worker may use beyond max_bytes, for imports and temporary tensors
MAX_OUTPUT = 16 << 10  # bytes that are kept of a background load's output
BACKGROUND_NICENESS = 10
PR_SET_PDEATHSIG = 1

Outcome = dict[str, Any]  # "bytes", "elements" and "output"; after a failure also "class" and "message"


class Loader:
    """A rank's handle on its fork server. Create it in the main thread, before any other thread or socket."""

    def __init__(self, load: Callable[[Model], Any]) -> None:
        self._socket, theirs = socket.socketpair()
        gc.freeze()  # a collection would write to the pages that both processes share

        def serve() -> None:
            self._socket.close()
            _serve_forks(theirs, load)

        with theirs:
            self._pid = _fork(serve, signal.SIGKILL)

    def start(self, order: dict[str, Any]) -> Loading:
        ours, theirs = socket.socketpair()
        with theirs, contextlib.suppress(OSError):  # Loading.wait reports a dead fork server
            socket.send_fds(self._socket, [b"."], [theirs.fileno()])
            theirs.close()
            ours.sendall(json.dumps(order).encode() + b"\n")
        return Loading(ours)

    def close(self) -> None:
        """Ends the fork server. Abandon all loads first."""
        with contextlib.suppress(ProcessLookupError, ChildProcessError):  # the program reaps children itself
            os.kill(self._pid, signal.SIGKILL)
            os.waitpid(self._pid, 0)
        self._socket.close()


class Loading:
    """A load in progress."""

    def __init__(self, supervisor: socket.socket) -> None:
        self._supervisor = supervisor

    def abandon(self) -> None:
        with contextlib.suppress(OSError):  # it has ended
            self._supervisor.shutdown(socket.SHUT_WR)

    def wait(self) -> Outcome:
        """Returns once the supervisor and its worker have ended."""
        try:
            with self._supervisor, self._supervisor.makefile("rb") as reply:
                return json.load(reply)
        except (OSError, ValueError):
            return _failure("load", "the process that supervises the load has died")


def _fork(function: Callable[[], None], orphan_signal: int) -> int:
    """Calls function in a child that gets a signal when this process dies, and runs none of the program's exit handlers."""
    flush_output()
    parent = os.getpid()
    if pid := os.fork():
        return pid
    try:
        # LLVM's and Intel's OpenMP create this file at each fork, and remove it only in an exit handler.
        with contextlib.suppress(OSError):
            os.unlink(f"/dev/shm/__KMP_REGISTERED_LIB_{os.getpid()}_{os.getuid()}")
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, int(orphan_signal))
        if os.getppid() == parent:
            function()
    except Exception:
        traceback.print_exc()
    finally:
        flush_output()
        os._exit(0)


def _serve_forks(rank: socket.socket, load: Callable[[Model], Any]) -> None:
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps the supervisors
    signal.signal(signal.SIGTERM, signal.SIG_DFL)  # not the program's handler
    while descriptors := socket.recv_fds(rank, 1, 1)[1]:
        with socket.socket(fileno=descriptors[0]) as connection:
            _fork(_Supervisor(connection, load).run, signal.SIGTERM)


class _Abandoned(BaseException):
    """The rank has evicted the model, or has died."""


class _Supervisor:
    def __init__(self, rank: socket.socket, load: Callable[[Model], Any]) -> None:
        self.rank, self.load = rank, load
        self.output = b""
        self.terminated = False
        self.inherited = [rank.fileno()]  # a worker closes them

    def run(self) -> None:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        signal.signal(signal.SIGTERM, lambda *_: setattr(self, "terminated", True))
        self.order = json.loads(self.rank.makefile("rb").readline())
        self.path = os.path.join(self.order["shared_dir"], MODEL_FILE)
        try:
            outcome = self.share()
        except OSError as e:
            outcome = _failure("load", describe(e))
        with contextlib.suppress(OSError):  # the rank has died
            self.rank.sendall(json.dumps({**outcome, "output": self.output.decode(errors="replace")}).encode())

    def poll(self, *descriptors: int) -> list[Any]:
        """Waits briefly, and returns the descriptors that are readable."""
        readable = select.select([self.rank, *descriptors], [], [], POLL_SECONDS)[0]
        if self.rank in readable or self.terminated:
            raise _Abandoned
        return readable

    def share(self) -> Outcome:
        """Returns the outcome of the lane's load, and carries it out if no other rank has."""
        lock = os.open(self.order["shared_dir"], os.O_RDONLY | os.O_DIRECTORY)
        self.inherited.append(lock)
        while True:
            with contextlib.suppress(BlockingIOError):
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            self.poll()
        path = os.path.join(self.order["shared_dir"], OUTCOME_FILE)
        with contextlib.suppress(FileNotFoundError, ValueError), open(path) as file:
            return json.load(file)
        _remove(self.path)  # of a rank that died
        outcome = self.produce()
        if "class" in outcome:
            _remove(self.path)
        try:
            with open(path, "w") as file:
                json.dump(outcome, file)
        except OSError as e:
            _remove(self.path)
            return outcome if "class" in outcome else self.not_written(e, outcome["bytes"])
        return outcome

    def produce(self) -> Outcome:
        elements, stored = weights.count_stored(self.order["model"].get("dir") or "")
        # load may convert the weights to a smaller type: assume 16 bits until the lane has loaded a model.
        estimate = min(stored, int((self.order["bytes_per_element"] or 2) * elements))
        if estimate > self.order["max_bytes"]:
            return self.too_large(estimate)
        outcome = self.supervise(self.write, stored)
        if "class" not in outcome:
            # A fresh process finds classes and functions that exist only after load has run.
            outcome.update(self.supervise(self.check, stored))
        return {**outcome, "elements": elements}

    def too_large(self, size: int) -> Outcome:
        message = f"the model needs about {size} bytes of RAM, but {self.order['max_bytes']} are available (park_memory)"
        return _failure("too_large", message, size)

    def not_written(self, error: OSError, size: int) -> Outcome:
        kind = "too_large" if error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.ENOMEM) else "load"
        return _failure(kind, f"cannot write {size} bytes to {self.order['shared_dir']}: {error.strerror}", size)

    def supervise(self, work: Callable[[], Outcome], stored: int) -> Outcome:
        """Calls work in a worker process, which it kills if that uses too much memory. stored is the size on disk."""
        limit = _anonymous_bytes(os.getpid()) + self.order["max_bytes"] + WORKING_MEMORY
        output, their_output = os.pipe()
        with mmap.mmap(-1, MAX_LINE) as result:
            pid = _fork(lambda: self.work(work, their_output, result), signal.SIGKILL)
            os.setpgid(pid, pid)
            try:
                while not os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                    if self.poll(output):
                        self.read_output(output)
                    if _anonymous_bytes(pid) > limit:
                        return self.too_large(max(stored, self.order["max_bytes"] + WORKING_MEMORY))
            finally:
                os.killpg(pid, signal.SIGKILL)  # also what load has started
                status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
                os.close(their_output)
                if select.select([output], [], [], 0)[0]:
                    self.read_output(output)
                os.close(output)
            ended = f"was killed by signal {-status}" if status < 0 else "exited before load returned"
            return json.loads(text) if (text := result[:result.find(b"\0")]) else _failure("load", f"the loading process {ended}")

    def read_output(self, descriptor: int) -> None:
        self.output = (self.output + os.read(descriptor, 1 << 20))[-MAX_OUTPUT:]

    def work(self, work: Callable[[], Outcome], output: int, result: mmap.mmap) -> None:
        """Runs in the worker."""
        os.setpgid(0, 0)
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        for descriptor in self.inherited:
            os.close(descriptor)
        os.environ["CUDA_VISIBLE_DEVICES"] = ""
        with contextlib.suppress(OSError), open("/proc/self/oom_score_adj", "w") as score:
            score.write("1000")  # the kernel prefers this process to a rank
        if self.order.get("background"):
            os.nice(BACKGROUND_NICENESS)
            os.dup2(output, 1)  # the log belongs to the gang that is running
            os.dup2(output, 2)
        if "torch" in sys.modules:
            sys.modules["torch"].set_num_threads(1)  # OpenMP's threads do not survive a fork
        result.write(json.dumps(work()).encode())

    def write(self) -> Outcome:
        before = _anonymous_bytes(os.getpid())
        try:
            loaded = self.load(model_of(self.order, in_ram=True))
        except Exception as e:
            return _failure(*load_failure(e))
        used = _anonymous_bytes(os.getpid()) - before
        try:
            snapshot = weights.Snapshot(loaded)
        except Exception as e:
            return {**_unshareable(e), "bytes": max(used, weights.weight_bytes(loaded))}
        size = snapshot.size + -snapshot.size % mmap.PAGESIZE + mmap.PAGESIZE  # the last page is the outcome's
        if size > self.order["max_bytes"]:
            return self.too_large(size)
        try:
            snapshot.move_to(self.path)
        except OSError as e:
            return self.not_written(e, size)
        return {"bytes": size}

    def check(self) -> Outcome:
        try:
            weights.restore(self.path)
        except Exception as e:
            return _unshareable(e)
        return {}


def model_of(order: dict[str, Any], in_ram: bool) -> Model:
    model = order["model"]
    return Model(model["name"], model.get("version", ""), model.get("dir", ""), in_ram)


def _failure(kind: str, message: str, size: int = 0) -> Outcome:
    return {"class": kind, "message": message[:MAX_MESSAGE], **({"bytes": size} if size else {})}


def _unshareable(error: Exception) -> Outcome:
    return _failure("unsupported", f"the result of load cannot be pickled: {describe(error)}")


def _remove(path: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.unlink(path)


def _anonymous_bytes(pid: int) -> int:
    """Returns a process's resident memory without mapped files, which the kernel can reclaim."""
    with open(f"/proc/{pid}/statm") as file:
        _, resident, files = map(int, file.read().split()[:3])
    return (resident - files) * mmap.PAGESIZE
