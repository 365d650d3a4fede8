"""Train a small network with Lightning, resuming from the last checkpoint if there is one."""

import argparse
import os
import sys
from pathlib import Path

import lightning as L
import torch
from lightning.pytorch.callbacks import ModelCheckpoint
from torch.utils.data import DataLoader, TensorDataset


class Regressor(L.LightningModule):
    def __init__(self) -> None:
        super().__init__()
        self.net = torch.nn.Sequential(torch.nn.Linear(32, 32), torch.nn.Tanh(), torch.nn.Linear(32, 32))

    def training_step(self, batch: list[torch.Tensor]) -> torch.Tensor:
        inputs, targets = batch
        return torch.nn.functional.mse_loss(self.net(inputs), targets)

    def configure_optimizers(self) -> torch.optim.Optimizer:
        return torch.optim.AdamW(self.parameters(), lr=1e-3)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--checkpoint-dir", type=Path, required=True)
    parser.add_argument("--output-dir", type=Path, required=True)
    parser.add_argument("--steps", type=int, default=100)
    parser.add_argument("--save-steps", type=int, default=20)
    args = parser.parse_args()

    L.seed_everything(0)
    inputs = torch.randn(8192, 32)
    data = DataLoader(TensorDataset(inputs, inputs.sin()), batch_size=16, shuffle=True)
    model = Regressor()
    trainer = L.Trainer(
        strategy="ddp",
        devices=int(os.environ["LOCAL_WORLD_SIZE"]),
        num_nodes=int(os.environ["GROUP_WORLD_SIZE"]),
        max_steps=args.steps,
        callbacks=[ModelCheckpoint(args.checkpoint_dir, every_n_train_steps=args.save_steps, save_last=True)],
        logger=False,
        enable_progress_bar=False,
    )
    trainer.fit(model, data, ckpt_path="last")
    if trainer.is_global_zero:
        args.output_dir.mkdir(parents=True, exist_ok=True)
        torch.save(model.state_dict(), args.output_dir / "model.pt")


if __name__ == "__main__":
    main()
    if not torch.cuda.is_available():
        # Skip interpreter shutdown, including atexit handlers: a Gloo thread that frees a tensor
        # during it aborts the process. destroy_process_group does not reliably stop those threads.
        sys.stdout.flush()
        os._exit(0)
