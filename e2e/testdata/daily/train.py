"""Fine-tunes the registry's model on the text of a package that the nodes lack."""

import argparse
import os
from pathlib import Path

import greeting
import torch
import torch.distributed as dist
from transformers import GPT2LMHeadModel

STEPS = 5

parser = argparse.ArgumentParser()
parser.add_argument("--lr", type=float, default=1e-2)
args = parser.parse_args()

dist.init_process_group("gloo")
model = GPT2LMHeadModel.from_pretrained(os.environ["GANGD_MODEL_DIR"])
parallel = torch.nn.parallel.DistributedDataParallel(model)
optimizer = torch.optim.Adam(parallel.parameters(), lr=args.lr)
tokens = torch.tensor([[ord(letter) % 32 for letter in greeting.TEXT]]).roll(dist.get_rank())
for _ in range(STEPS):
    loss = parallel(tokens, labels=tokens).loss
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()

if dist.get_rank() == 0:
    print(f"{dist.get_world_size()} workers took {STEPS} steps at", os.environ["GANGD_GIT_COMMIT"], flush=True)
    model.save_pretrained("model")
    Path("loss.txt").write_text(str(loss.item()))
    Path("lr.txt").write_text(str(args.lr))
dist.barrier()
os._exit(0)  # Gloo can abort the process during interpreter shutdown
