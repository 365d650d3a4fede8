"""Builds real diffusers pipelines with a few MB of random weights at most, offline. Their videos are coloured noise."""

import argparse
import os
from collections.abc import Callable, Sequence
from typing import Any

import diffusers
import safetensors.torch
import torch
import transformers
from diffusers.pipelines.hunyuan_video.pipeline_hunyuan_video import DEFAULT_PROMPT_TEMPLATE
from diffusers.pipelines.ltx.modeling_latent_upsampler import LTXLatentUpsamplerModel

TEXT_CHANNELS = 16
LATENT_CHANNELS = 16
MASK_CHANNELS = 4


def tokenizer(words: Sequence[str] = ()) -> transformers.T5Tokenizer:
    """Returns a tokenizer with one token for each letter and each of the words."""
    tokens = ["<pad>", "</s>", "<unk>", *"▁abcdefghijklmnopqrstuvwxyz", *words]
    return transformers.T5Tokenizer(vocab=[(token, -1.0) for token in tokens], extra_ids=0)


def text_components() -> dict[str, Any]:
    """Returns a tokenizer, and a text encoder for it."""
    letters = tokenizer()
    config = transformers.UMT5Config(vocab_size=len(letters), d_model=TEXT_CHANNELS, d_kv=8, d_ff=16, num_layers=1, num_heads=1)
    encoder = transformers.UMT5EncoderModel(config).eval()
    encoder.config.tie_word_embeddings = False  # as in the published checkpoints, which still store only shared.weight
    return {"tokenizer": letters, "text_encoder": encoder}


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


def unshifted_unipc() -> diffusers.UniPCMultistepScheduler:
    """UniPC fails if its first two timesteps round to the same integer. Without a shift, they differ for up to 1,000 steps."""
    return diffusers.UniPCMultistepScheduler(prediction_type="flow_prediction", use_flow_sigmas=True, flow_shift=1.0)


def ltx(seed: int = 0) -> diffusers.DiffusionPipeline:
    torch.manual_seed(seed)
    return diffusers.LTXPipeline(
        **text_components(),
        scheduler=diffusers.FlowMatchEulerDiscreteScheduler(),
        vae=diffusers.AutoencoderKLLTXVideo(
            latent_channels=LATENT_CHANNELS, block_out_channels=[8] * 4, decoder_block_out_channels=[8] * 4,
            layers_per_block=[1] * 5, decoder_layers_per_block=[1] * 5,
        ),
        transformer=diffusers.LTXVideoTransformer3DModel(
            num_layers=1, in_channels=LATENT_CHANNELS, out_channels=LATENT_CHANNELS, num_attention_heads=2, attention_head_dim=8,
            cross_attention_dim=16, caption_channels=TEXT_CHANNELS,
        ),
    )


def hunyuan(seed: int = 0) -> diffusers.DiffusionPipeline:
    torch.manual_seed(seed)
    # The pipeline puts a long instruction before the prompt. Letter by letter, it would leave no room for the prompt.
    words = tokenizer(sorted({word for word in DEFAULT_PROMPT_TEMPLATE["template"].split() if len(word) > 5}))
    text = {"vocab_size": len(words), "hidden_size": TEXT_CHANNELS, "intermediate_size": 16, "num_attention_heads": 1,
            "num_hidden_layers": 3, "bos_token_id": 0, "pad_token_id": 0, "eos_token_id": 1}
    return diffusers.HunyuanVideoPipeline(
        tokenizer=words, text_encoder=transformers.LlamaModel(transformers.LlamaConfig(**text)),
        tokenizer_2=words, text_encoder_2=transformers.CLIPTextModel(transformers.CLIPTextConfig(**text)),
        scheduler=diffusers.FlowMatchEulerDiscreteScheduler(shift=7.0),
        vae=diffusers.AutoencoderKLHunyuanVideo(block_out_channels=[4] * 4, layers_per_block=1, norm_num_groups=2),
        transformer=diffusers.HunyuanVideoTransformer3DModel(
            num_layers=1, num_single_layers=1, num_refiner_layers=1, num_attention_heads=2, attention_head_dim=8,
            rope_axes_dim=(2, 2, 4), text_embed_dim=TEXT_CHANNELS, pooled_projection_dim=TEXT_CHANNELS,
        ),
    )


def cogvideox(seed: int = 0) -> diffusers.DiffusionPipeline:
    torch.manual_seed(seed)
    return diffusers.CogVideoXPipeline(
        **text_components(),
        scheduler=diffusers.CogVideoXDDIMScheduler(
            prediction_type="v_prediction", timestep_spacing="trailing", clip_sample=False),
        vae=diffusers.AutoencoderKLCogVideoX(block_out_channels=[4] * 4, layers_per_block=1, norm_num_groups=2),
        transformer=diffusers.CogVideoXTransformer3DModel(
            num_layers=1, num_attention_heads=2, attention_head_dim=8, time_embed_dim=4, text_embed_dim=TEXT_CHANNELS,
            sample_width=4, sample_height=4, sample_frames=9,
        ),
    )


def skyreels(seed: int = 0) -> diffusers.DiffusionPipeline:
    """Returns an autoregressive pipeline, which generates a long video in overlapping chunks."""
    torch.manual_seed(seed)
    return diffusers.SkyReelsV2DiffusionForcingPipeline(
        **text_components(),
        scheduler=unshifted_unipc(),
        vae=diffusers.AutoencoderKLWan(base_dim=4, dim_mult=[1, 1, 1, 1], num_res_blocks=1),
        transformer=diffusers.SkyReelsV2Transformer3DModel(
            num_layers=1, num_attention_heads=2, attention_head_dim=12, text_dim=TEXT_CHANNELS, freq_dim=16, ffn_dim=32,
        ),
    )


def save_lora(pipe: diffusers.DiffusionPipeline, directory: str, name: str) -> None:
    """Saves a LoRA for all attention layers of the transformer, strong enough to change the video visibly."""
    rank, weights = 2, {}
    for path, layer in pipe.transformer.named_modules():
        if ".attn" in path and isinstance(layer, torch.nn.Linear):
            weights[f"transformer.{path}.lora_A.weight"] = torch.randn(rank, layer.in_features) / 4
            weights[f"transformer.{path}.lora_B.weight"] = torch.randn(layer.out_features, rank) / 4
    os.makedirs(os.path.join(directory, "loras"), exist_ok=True)
    safetensors.torch.save_file(weights, os.path.join(directory, "loras", f"{name}.safetensors"))


KINDS: dict[str, Callable[..., diffusers.DiffusionPipeline]] = {
    "wan-lora": lambda seed: wan(seed=seed, scheduler=unshifted_unipc()),
    "ltx": ltx, "ltx-two-stage": ltx, "hunyuan": hunyuan, "cogvideox": cogvideox, "skyreels": skyreels,
}


def save(kind: str, directory: str, seed: int = 0) -> None:
    pipe = KINDS[kind](seed=seed)
    pipe.save_pretrained(directory)
    if kind == "wan-lora":
        for name in ("anime", "film"):
            save_lora(pipe, directory, name)
    if kind == "ltx-two-stage":
        upsampler = LTXLatentUpsamplerModel(in_channels=LATENT_CHANNELS, mid_channels=32, num_blocks_per_stage=1)
        upsampler.save_pretrained(os.path.join(directory, "latent_upsampler"))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directories", nargs="+", metavar="directory", help="where to save a model")
    parser.add_argument("--kind", action="append", choices=KINDS, default=[],
                        help="what to build instead of plain Wan; if repeated, each kind is saved in directory/KIND")
    parser.add_argument("--seed", type=int, default=0, help="of the first model's weights; each further one takes the next")
    parser.add_argument("--image-to-video", action="store_true", help="for plain Wan")
    flags = parser.parse_args()
    if flags.kind and flags.image_to_video:
        parser.error("--image-to-video cannot be combined with --kind")
    for seed, directory in enumerate(flags.directories, flags.seed):
        for kind in flags.kind:
            save(kind, os.path.join(directory, kind) if len(flags.kind) > 1 else directory, seed)
        if not flags.kind:
            wan(flags.image_to_video, seed).save_pretrained(directory)
