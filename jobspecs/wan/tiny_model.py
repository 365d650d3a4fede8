"""Builds a real Wan pipeline with under 1 MB of random weights, offline. Its videos are coloured noise."""

import argparse
from typing import Any

import diffusers
import torch
import transformers

TEXT_CHANNELS = 16
LATENT_CHANNELS = 16
MASK_CHANNELS = 4


def text_components() -> dict[str, Any]:
    """Returns a tokenizer with one token for each letter, and a text encoder for it."""
    tokens = ["<pad>", "</s>", "<unk>", *"▁abcdefghijklmnopqrstuvwxyz"]
    config = transformers.UMT5Config(vocab_size=len(tokens), d_model=TEXT_CHANNELS, d_kv=8, d_ff=16, num_layers=1, num_heads=1)
    encoder = transformers.UMT5EncoderModel(config).eval()
    encoder.config.tie_word_embeddings = False  # as in the published checkpoints, which still store only shared.weight
    return {
        "tokenizer": transformers.T5Tokenizer(vocab=[(token, -1.0) for token in tokens], extra_ids=0),
        "text_encoder": encoder,
    }


def wan(image_to_video: bool = False, seed: int = 0, **overrides: Any) -> diffusers.DiffusionPipeline:
    """Returns a pipeline with two experts, like Wan 2.2 A14B. overrides replace arguments of its constructor."""
    torch.manual_seed(seed)
    experts = {
        name: diffusers.WanTransformer3DModel(
            in_channels=2 * LATENT_CHANNELS + MASK_CHANNELS if image_to_video else LATENT_CHANNELS,
            num_attention_heads=4, attention_head_dim=12, text_dim=TEXT_CHANNELS, freq_dim=16, ffn_dim=32, num_layers=3,
        )
        for name in ("transformer", "transformer_2")
    }
    arguments = {
        **experts, **text_components(), "boundary_ratio": 0.875,
        "vae": diffusers.AutoencoderKLWan(base_dim=4, dim_mult=[1, 1, 1, 1], num_res_blocks=1),
        "scheduler": diffusers.UniPCMultistepScheduler(prediction_type="flow_prediction", use_flow_sigmas=True, flow_shift=3.0),
    }
    pipeline = diffusers.WanImageToVideoPipeline if image_to_video else diffusers.WanPipeline
    return pipeline(**arguments | overrides)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directories", nargs="+", metavar="directory", help="where to save a model")
    parser.add_argument("--seed", type=int, default=0, help="of the first model's weights; each further one takes the next")
    parser.add_argument("--image-to-video", action="store_true")
    flags = parser.parse_args()
    for seed, directory in enumerate(flags.directories, flags.seed):
        wan(flags.image_to_video, seed).save_pretrained(directory)
