"""A resident runner that prints the words in its params, without a final newline."""

import sys
import time
from pathlib import Path

import gangrun


def render(_model: None, run: gangrun.Run) -> None:
    words = run.params["words"]
    print(f"begin {words}")
    while not Path(run.params["until"]).exists():
        time.sleep(0.05)
    sys.stdout.write(f"{words}\n" * 2000 + f"end {words}")


gangrun.serve(lambda: None, render)
