"""The command line of every gangrun program."""

from __future__ import annotations

import argparse
import json
import os
from collections.abc import Callable
from typing import Any

from .._checkpoint.shard import read_shard
from .._errors import Error
from .._executor import Executor
from .terminal import run_once, show
from .verify import verify_resume


def main(executor: Executor, load: Callable[[], Any]) -> int:
    """Returns the process's exit code."""
    order = _order_from_flags()
    executor.prepare()
    if not executor.load(load, show):
        return 1
    if order["verify_resume"]:
        verdict, detail = verify_resume(executor, order)
        print(f"{verdict}: {detail}")
        return 0 if verdict == "exact" else 1
    return 0 if run_once(executor, order) else 1


def _order_from_flags() -> dict[str, Any]:
    """Under torchrun, each process takes its rank from the environment."""
    flags = argparse.ArgumentParser(description="Renders one gang. The flags are ignored under a gangd keeper.")
    flags.add_argument("--params", type=json.loads, default={}, metavar="JSON", help="the gang's params, as a JSON object")
    flags.add_argument("--input", type=_name_and_path, action="append", default=[], metavar="NAME=FILE",
                       help="an input file; may be repeated")
    flags.add_argument("--out", default=".", metavar="DIR",
                       help="directory for the result and checkpoints (default: current directory)")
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
            headers = [read_shard({"path": path})[0] for path in given.resume]
        except Error as e:
            flags.error(str(e))
        resume = {"step": headers[0]["step"], "shards": [{"path": p, "rank": h["rank"]} for p, h in zip(given.resume, headers)]}
    return {
        "gang": "by-hand", "attempt": 1, "rank": int(os.environ.get("RANK", 0)), "world": int(os.environ.get("WORLD_SIZE", 1)),
        "params": given.params, "inputs": dict(given.input), "output_dir": given.out, "checkpoint_dir": given.out,
        "resume": resume, "checkpoint_at": given.checkpoint_at, "verify_resume": given.verify_resume,
    }


def _name_and_path(text: str) -> tuple[str, str]:
    name, path = text.split("=", 1)
    return name, path
