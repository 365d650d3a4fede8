"""Fine-tune the transformer of an LTX-Video model on one GPU, or on the CPU. docs/guides/models.md shows how to run it.

Each clip is a file NAME.mp4 with its caption in NAME.txt. Its width and height must be multiples of 32. The result is a
complete pipeline, which the diffusers runner can serve.
"""

import argparse
import os
import random
from pathlib import Path
from typing import Any, NamedTuple

import av
import torch
from diffusers import LTXPipeline


class Example(NamedTuple):
    """An encoded clip, and the transformer's other arguments for it."""

    latents: torch.Tensor
    conditions: dict[str, Any]


def read_clip(path: Path) -> tuple[torch.Tensor, float]:
    """Returns the pixels as [1, channel, frame, height, width] from -1 to 1, and the frame rate."""
    with av.open(path) as container:
        fps = float(container.streams.video[0].average_rate or 24)
        frames = [torch.from_numpy(frame.to_ndarray(format="rgb24")) for frame in container.decode(video=0)]
    usable = len(frames) - (len(frames) - 1) % 8  # LTX encodes 8n+1 frames
    return torch.stack(frames[:usable]).permute(3, 0, 1, 2).unsqueeze(0) / 127.5 - 1, fps


@torch.no_grad()
def encode(pipe: LTXPipeline, path: Path) -> Example:
    """Encodes a clip and its caption as the pipeline does when it renders."""
    pixels, fps = read_clip(path)
    vae = pipe.vae
    latents = vae.encode(pixels.to(pipe.device)).latent_dist.mode()
    frames, height, width = latents.shape[2:]
    tokens = latents.flatten(2).transpose(1, 2)
    text, mask, _, _ = pipe.encode_prompt(path.with_suffix(".txt").read_text().strip(), do_classifier_free_guidance=False)
    pixels_per_token = pipe.vae_spatial_compression_ratio
    return Example((tokens - vae.latents_mean) * vae.config.scaling_factor / vae.latents_std, {
        "encoder_hidden_states": text, "encoder_attention_mask": mask, "num_frames": frames, "height": height, "width": width,
        "rope_interpolation_scale": (pipe.vae_temporal_compression_ratio / fps, pixels_per_token, pixels_per_token),
    })


def flow_matching_loss(pipe: LTXPipeline, example: Example) -> torch.Tensor:
    """Mixes the clip with noise, and scores the transformer's prediction of the direction from the clip to that noise."""
    noise = torch.randn_like(example.latents)
    noise_share = torch.randn(1, device=pipe.device).sigmoid()
    noisy = torch.lerp(example.latents, noise, noise_share)
    timestep = noise_share * pipe.scheduler.config.num_train_timesteps
    predicted = pipe.transformer(hidden_states=noisy, timestep=timestep, **example.conditions).sample
    return torch.nn.functional.mse_loss(predicted, noise - example.latents)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("clips", type=Path, help="the directory of the clips and their captions")
    parser.add_argument("--model", default=os.environ.get("GANGD_MODEL_DIR"), help="default: that of gangd run -model")
    parser.add_argument("--output", default="tuned", help="the directory for the result")
    parser.add_argument("--steps", type=int, default=100)
    parser.add_argument("--lr", type=float, default=1e-4)
    args = parser.parse_args()
    paths = sorted(args.clips.glob("*.mp4"))
    if not paths:
        parser.error(f"{args.clips} has no .mp4 files")
    if not args.model:
        parser.error("pass --model, or use gangd run -model NAME")

    random.seed(0)
    torch.manual_seed(0)
    pipe = LTXPipeline.from_pretrained(args.model).to("cuda" if torch.cuda.is_available() else "cpu")
    examples = [encode(pipe, path) for path in paths]
    optimizer = torch.optim.AdamW(pipe.transformer.train().parameters(), lr=args.lr)
    for step in range(1, args.steps + 1):
        loss = flow_matching_loss(pipe, random.choice(examples))
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        if step % 20 == 0:
            print(f"step {step}: loss {loss.item():.3f}", flush=True)
    pipe.save_pretrained(args.output)


if __name__ == "__main__":
    main()
