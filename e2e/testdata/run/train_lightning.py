"""An ordinary Lightning script. It starts its own workers, and saves only in its checkpoint directory."""

import os
import time

import lightning as L
import torch
from lightning.pytorch.callbacks import ModelCheckpoint
from torch.utils.data import DataLoader, TensorDataset


class Regressor(L.LightningModule):
    def __init__(self):
        super().__init__()
        self.net = torch.nn.Linear(8, 8)

    def on_train_start(self):
        print(f"worker {self.global_rank} of {self.trainer.world_size} starts after step {self.global_step}")

    def training_step(self, batch):
        time.sleep(0.2)  # a larger model
        return torch.nn.functional.mse_loss(self.net(batch[0]), batch[1])

    def configure_optimizers(self):
        return torch.optim.AdamW(self.parameters())


if __name__ == "__main__":
    L.seed_everything(0)
    inputs = torch.randn(8192, 8)
    checkpoints = ModelCheckpoint(os.environ["GANGD_CHECKPOINT_DIR"], every_n_train_steps=20, save_last=True)
    trainer = L.Trainer(strategy="ddp", devices=2, max_steps=300, callbacks=[checkpoints])
    trainer.fit(Regressor(), DataLoader(TensorDataset(inputs, inputs.sin()), batch_size=4), ckpt_path="last")
    torch.distributed.barrier()
    os._exit(0)  # Gloo can abort the process during interpreter shutdown
