"""Train a tiny GPT-2 with the Hugging Face Trainer, resuming from the last checkpoint if there is one.

The model overfits its few examples, so the best checkpoint is an early one.
"""

import argparse
import os
import sys

import torch
from transformers import GPT2Config, GPT2LMHeadModel, Trainer, TrainingArguments, set_seed
from transformers.trainer_utils import get_last_checkpoint


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--checkpoint-dir", required=True)
    parser.add_argument("--output-dir", required=True)
    parser.add_argument("--steps", type=int, default=100)
    parser.add_argument("--save-steps", type=int, default=20)
    args = parser.parse_args()

    use_cpu = not torch.cuda.is_available()
    if use_cpu:
        # With several ranks the default is "cpu:0", onto which torch.load cannot restore the optimizer.
        os.environ["ACCELERATE_TORCH_DEVICE"] = "cpu"

    set_seed(0)
    config = GPT2Config(vocab_size=32, n_positions=8, n_embd=16, n_layer=1, n_head=1, bos_token_id=0, eos_token_id=0)
    examples = [{"input_ids": tokens, "labels": tokens} for tokens in torch.randint(32, (64, 8))]
    trainer = Trainer(
        model=GPT2LMHeadModel(config),
        args=TrainingArguments(
            output_dir=args.checkpoint_dir,
            use_cpu=use_cpu,
            ddp_find_unused_parameters=False,
            learning_rate=1e-2,
            per_device_train_batch_size=4,
            max_steps=args.steps,
            eval_strategy="steps",
            eval_steps=args.save_steps,
            save_steps=args.save_steps,
            save_total_limit=2,
            load_best_model_at_end=True,
            disable_tqdm=True,
        ),
        train_dataset=examples[:32],
        eval_dataset=examples[32:],
    )
    trainer.train(resume_from_checkpoint=get_last_checkpoint(args.checkpoint_dir))
    trainer.save_model(args.output_dir)


if __name__ == "__main__":
    main()
    if not torch.cuda.is_available():
        # Skip interpreter shutdown, including atexit handlers: a Gloo thread that frees a tensor
        # during it aborts the process. destroy_process_group does not reliably stop those threads.
        sys.stdout.flush()
        os._exit(0)
