"""A tenant's own program: prints what it was given, then fails on the rank in FAILING_RANK."""

import os
import sys
import time
from pathlib import Path

import torch
import torch.distributed as dist


def main() -> None:
    dist.init_process_group("gloo")
    total = torch.tensor(int(Path("data/value.txt").read_text()))
    dist.all_reduce(total)
    print(f"total={total.item()} root={os.geteuid() == 0} args={sys.argv[1:]}")
    dist.barrier()
    if os.environ["FAILING_RANK"] == os.environ["RANK"]:
        raise ValueError("empty batch")
    dist.barrier()


if __name__ == "__main__":
    status = 0
    try:
        main()
    except Exception as error:
        status = 1
        sys.excepthook(type(error), error, error.__traceback__)
        if isinstance(error, ValueError):
            # A slow shutdown, in which the peers lose their connection and exit first.
            dist.destroy_process_group()
            time.sleep(20)
    sys.stdout.flush()
    os._exit(status)  # Gloo's threads can abort the process during interpreter shutdown
