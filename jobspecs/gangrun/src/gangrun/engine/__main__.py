"""usage: gangrun-engine CONFIG.toml [--params JSON] [--input NAME=FILE] [--out DIR]

Serves an inference engine with an HTTP API as a gangd runner. Without a cluster, it starts the engine and renders one video.
"""

import contextlib
import os
import signal
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import gangrun


def main() -> None:
    if {"-h", "--help"} & set(sys.argv):
        print(__doc__)
        return
    if len(sys.argv) < 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    path = Path(sys.argv.pop(1))  # gangrun.serve reads the flags
    try:
        from .adapter import Adapter
        from .config import read_config
        from .errors import ConfigError
        from .lane import Lane
    except ModuleNotFoundError as e:
        sys.exit(f"gangrun-engine: {e}; install gangrun with its extra [engine]")

    with _closed_at_exit() as resources:

        def load() -> Adapter:
            try:
                return Adapter(read_config(path), Lane.from_environment(os.environ), resources)
            except ConfigError as e:
                raise gangrun.Error("bad_model", f"{path.name}: {e}") from None

        gangrun.serve(load, Adapter.render, model=os.environ.get("GANGD_MODEL_VERSION", ""))


@contextlib.contextmanager
def _closed_at_exit() -> Iterator[contextlib.ExitStack]:
    """A signal closes the stack in a thread. A handler would wait for the main thread, and may interrupt it under a lock."""
    resources, closing = contextlib.ExitStack(), threading.Lock()
    fatal = [number for number in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(number) != signal.SIG_IGN]
    received, wakeup = os.pipe()

    def leave() -> None:
        while (number := os.read(received, 1)[0]) not in fatal:
            pass
        try:
            with closing:
                resources.close()
        finally:
            os._exit(128 + number)

    os.set_blocking(wakeup, False)
    signal.set_wakeup_fd(wakeup)
    for number in fatal:
        signal.signal(number, lambda *_: None)
    threading.Thread(target=leave, daemon=True).start()
    try:
        yield resources
    finally:
        with closing:
            resources.close()


if __name__ == "__main__":
    main()
