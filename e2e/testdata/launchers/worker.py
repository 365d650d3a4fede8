"""Sums a tensor over all workers, and writes a log that differs between the members."""

import os
import time

import torch
import torch.distributed as dist

dist.init_process_group("gloo")
count = torch.ones(1)
dist.all_reduce(count)
print(f"worker {dist.get_rank()} of {int(count)} sees GPUs {os.environ['CUDA_VISIBLE_DEVICES']}\n", end="", flush=True)
with open("train.log", "a") as log:
    print("rank", dist.get_rank(), file=log)
time.sleep(float(os.environ.get("HOLD", 0)))
dist.barrier()
os._exit(0)  # Gloo can abort the process during interpreter shutdown
