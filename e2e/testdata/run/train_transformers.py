"""An ordinary Hugging Face Trainer script for torchrun. It saves only in its checkpoint directory."""

import os
import time

import torch
from transformers import GPT2Config, GPT2LMHeadModel, Trainer, TrainerCallback, TrainingArguments, set_seed
from transformers.trainer_utils import get_last_checkpoint


class Report(TrainerCallback):
    def on_train_begin(self, args, state, control, **kwargs):
        print(f"worker {args.process_index} of {args.world_size} starts after step {state.global_step}")

    def on_step_end(self, args, state, control, **kwargs):
        time.sleep(0.2)  # a larger model


if __name__ == "__main__":
    os.environ["ACCELERATE_TORCH_DEVICE"] = "cpu"  # torch.load cannot restore onto the default, "cpu:0"
    set_seed(0)
    directory = os.environ["GANGD_CHECKPOINT_DIR"]
    config = GPT2Config(vocab_size=32, n_positions=8, n_embd=16, n_layer=1, n_head=1, bos_token_id=0, eos_token_id=0)
    trainer = Trainer(
        model=GPT2LMHeadModel(config),
        args=TrainingArguments(directory, use_cpu=True, max_steps=300, save_steps=20, save_total_limit=2),
        train_dataset=[{"input_ids": tokens, "labels": tokens} for tokens in torch.randint(32, (64, 8))],
        callbacks=[Report()],
    )
    trainer.train(resume_from_checkpoint=get_last_checkpoint(directory))
    trainer.save_model()
    torch.distributed.barrier()
    os._exit(0)  # Gloo can abort the process during interpreter shutdown
