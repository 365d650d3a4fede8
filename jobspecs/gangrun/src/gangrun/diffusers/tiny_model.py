"""Builds real diffusers pipelines with a few MB of random weights at most, offline. Their videos are coloured noise.

Classes, schedulers, compression and file layout follow the published models, as diffusers' scripts/convert_*_to_diffusers.py
write them. The layers are fewer and narrower.
"""

import argparse
import functools
import json
import os
import shutil
import string
from collections.abc import Callable, Sequence
from typing import Any

import diffusers
import safetensors.torch
import torch
import transformers
from diffusers.pipelines.hunyuan_video.pipeline_hunyuan_video import DEFAULT_PROMPT_TEMPLATE
from diffusers.pipelines.ltx.modeling_latent_upsampler import LTXLatentUpsamplerModel
from diffusers.pipelines.ltx2 import LTX2TextConnectors
from transformers.utils import cached_file, is_protobuf_available, is_sentencepiece_available

TEXT_CHANNELS = 16
LATENT_CHANNELS = 16
MASK_CHANNELS = 4
TI2V_CHANNELS = 48
LTX_CHANNELS = 128
LTX_SCHEDULE = {"use_dynamic_shifting": True, "base_shift": 0.95, "max_shift": 2.05, "base_image_seq_len": 1024,
                "max_image_seq_len": 4096, "shift_terminal": 0.1}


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


def t5_components(pretrained: str = "") -> dict[str, Any]:
    """Returns a tokenizer and an encoder like T5 v1.1, or those of a pretrained T5."""
    if pretrained:
        return {"tokenizer": transformers.T5Tokenizer.from_pretrained(pretrained),
                "text_encoder": transformers.T5EncoderModel.from_pretrained(pretrained)}
    letters = tokenizer()
    config = transformers.T5Config(vocab_size=len(letters), d_model=TEXT_CHANNELS, d_kv=8, d_ff=16, num_layers=1, num_heads=1,
                                   feed_forward_proj="gated-gelu", tie_word_embeddings=False)
    return {"tokenizer": letters, "text_encoder": transformers.T5EncoderModel(config).eval()}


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


def wan_ti2v(seed: int = 0) -> diffusers.DiffusionPipeline:
    """Returns a pipeline like Wan 2.2 TI2V-5B, which takes an optional image."""
    torch.manual_seed(seed)
    return diffusers.WanPipeline(
        **text_components(), expand_timesteps=True,
        scheduler=diffusers.UniPCMultistepScheduler(prediction_type="flow_prediction", use_flow_sigmas=True, flow_shift=5.0),
        vae=diffusers.AutoencoderKLWan(
            base_dim=4, dim_mult=[1, 1, 1, 1], num_res_blocks=1, z_dim=TI2V_CHANNELS, is_residual=True, in_channels=12,
            out_channels=12, patch_size=2, scale_factor_spatial=16, latents_mean=[0.0] * TI2V_CHANNELS,
            latents_std=[1.0] * TI2V_CHANNELS),
        transformer=diffusers.WanTransformer3DModel(
            in_channels=TI2V_CHANNELS, out_channels=TI2V_CHANNELS, num_attention_heads=4, attention_head_dim=12,
            text_dim=TEXT_CHANNELS, freq_dim=16, ffn_dim=32, num_layers=3),
    )


def ltx(seed: int = 0, t5: str = "", two_stage: bool = False) -> diffusers.DiffusionPipeline:
    """Returns a pipeline like Lightricks/LTX-Video, or with two_stage like its version 0.9.7."""
    torch.manual_seed(seed)
    text = t5_components(t5)
    return (diffusers.LTXConditionPipeline if two_stage else diffusers.LTXPipeline)(
        **text,
        scheduler=diffusers.FlowMatchEulerDiscreteScheduler(**({} if two_stage else LTX_SCHEDULE)),
        vae=diffusers.AutoencoderKLLTXVideo(
            latent_channels=LTX_CHANNELS, block_out_channels=[8] * 4, decoder_block_out_channels=[8] * 4,
            layers_per_block=[1] * 5, decoder_layers_per_block=[1] * 5, timestep_conditioning=two_stage,
        ),
        transformer=diffusers.LTXVideoTransformer3DModel(
            num_layers=2, in_channels=LTX_CHANNELS, out_channels=LTX_CHANNELS, num_attention_heads=4, attention_head_dim=8,
            cross_attention_dim=32, caption_channels=text["text_encoder"].config.d_model,
        ),
    )


def ltx2(seed: int = 0) -> diffusers.DiffusionPipeline:
    """Returns a pipeline that also generates sound, like Lightricks/LTX-2."""
    def each(prefixes: Sequence[str], **values: int) -> dict[str, Any]:
        return {prefix + name: value for prefix in prefixes for name, value in values.items()}

    torch.manual_seed(seed)
    tokens = ["<pad>", "<eos>", "<bos>", "<unk>", "<mask>", "▁", *string.ascii_lowercase]
    width, letters = 48, transformers.GemmaTokenizer(vocab={token: i for i, token in enumerate(tokens)}, merges=[])
    heads = {"num_attention_heads": 4, "attention_head_dim": width // 4}
    layers = {"hidden_size": width, "intermediate_size": 16, "num_hidden_layers": 1, "num_attention_heads": 1}
    gemma = transformers.Gemma3Config(
        text_config={**layers, "vocab_size": len(letters), "num_key_value_heads": 1, "head_dim": 8},
        vision_config={**layers, "image_size": 16, "patch_size": 8}, mm_tokens_per_image=4)
    return diffusers.LTX2Pipeline(
        tokenizer=letters, text_encoder=transformers.Gemma3ForConditionalGeneration(gemma).eval(),
        scheduler=diffusers.FlowMatchEulerDiscreteScheduler(**LTX_SCHEDULE),
        connectors=LTX2TextConnectors(caption_channels=width, text_proj_in_factor=2, rope_type="split",
                                      **each(("video_connector_", "audio_connector_"), num_layers=1, **heads)),
        transformer=diffusers.LTX2VideoTransformer3DModel(
            num_layers=2, caption_channels=width, rope_type="split",
            **each(("", "audio_"), in_channels=8, out_channels=8, cross_attention_dim=width, **heads)),
        vae=diffusers.AutoencoderKLLTX2Video(
            latent_channels=8, block_out_channels=(16, 32, 64, 128), decoder_block_out_channels=(16, 32, 64),
            layers_per_block=(1,) * 5, decoder_layers_per_block=(1,) * 4, spatial_compression_ratio=32,
            temporal_compression_ratio=8),
        audio_vae=diffusers.AutoencoderKLLTX2Audio(base_channels=8, latent_channels=2, mel_bins=16, num_res_blocks=1),
        vocoder=diffusers.LTX2Vocoder(in_channels=32, hidden_channels=64),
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


def cogvideox(seed: int = 0, t5: str = "") -> diffusers.DiffusionPipeline:
    torch.manual_seed(seed)
    text = t5_components(t5)
    return diffusers.CogVideoXPipeline(
        **text,
        scheduler=diffusers.CogVideoXDDIMScheduler(
            prediction_type="v_prediction", timestep_spacing="trailing", clip_sample=False, rescale_betas_zero_snr=True),
        vae=diffusers.AutoencoderKLCogVideoX(block_out_channels=[4] * 4, layers_per_block=1, norm_num_groups=2),
        transformer=diffusers.CogVideoXTransformer3DModel(
            num_layers=2, num_attention_heads=2, attention_head_dim=8, time_embed_dim=4,
            text_embed_dim=text["text_encoder"].config.d_model, sample_width=4, sample_height=4, sample_frames=9,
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
    file = os.path.join(directory, "loras", f"{name}.safetensors")
    os.makedirs(os.path.dirname(file), exist_ok=True)
    safetensors.torch.save_file(weights, file)


def save_sentencepiece(directory: str, t5: str) -> None:
    """Replaces a saved tokenizer by a spiece.model without a tokenizer.json, as LTX-Video and CogVideoX are published."""
    import sentencepiece

    path = os.path.join(directory, "spiece.model")
    if t5:
        shutil.copyfile(cached_file(t5, "spiece.model"), path)
    else:
        with open(path, "wb") as model:
            sentencepiece.SentencePieceTrainer.train(
                sentence_iterator=iter([string.ascii_lowercase]), model_writer=model, vocab_size=len(tokenizer()),
                pad_id=0, eos_id=1, unk_id=2, bos_id=-1, minloglevel=2)
    os.remove(os.path.join(directory, "tokenizer.json"))
    with open(os.path.join(directory, "tokenizer_config.json"), "w") as config:
        json.dump({"tokenizer_class": "T5Tokenizer", "extra_ids": 100 if t5 else 0}, config)


KINDS: dict[str, Callable[..., diffusers.DiffusionPipeline]] = {
    "wan-lora": lambda seed: wan(seed=seed, scheduler=unshifted_unipc()), "wan-ti2v": wan_ti2v,
    "ltx": ltx, "ltx-two-stage": functools.partial(ltx, two_stage=True), "ltx2": ltx2,
    "hunyuan": hunyuan, "cogvideox": cogvideox, "skyreels": skyreels,
}
T5_KINDS = ("ltx", "ltx-two-stage", "cogvideox")


def save(kind: str, directory: str, seed: int = 0, t5: str = "") -> None:
    pipe = KINDS[kind](seed=seed, **({"t5": t5} if t5 else {}))
    pipe.save_pretrained(directory)
    # Published transformers are split into several files with an index.
    shutil.rmtree(sharded := os.path.join(directory, "transformer"))
    pipe.transformer.save_pretrained(sharded, max_shard_size=pipe.transformer.get_memory_footprint(return_buffers=False) * 2 // 3)
    if kind in T5_KINDS and is_sentencepiece_available() and is_protobuf_available():
        save_sentencepiece(os.path.join(directory, "tokenizer"), t5)
    if kind == "wan-lora":
        for name in ("anime", "film", "lightning/high_noise_model", "lightning/low_noise_model"):
            save_lora(pipe, directory, name)
    if kind == "ltx-two-stage":
        upsampler = LTXLatentUpsamplerModel(in_channels=LTX_CHANNELS, mid_channels=64, num_blocks_per_stage=1)
        upsampler.save_pretrained(os.path.join(directory, "latent_upsampler"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directories", nargs="+", metavar="directory", help="where to save a model")
    parser.add_argument("--kind", action="append", choices=KINDS, default=[],
                        help="what to build instead of plain Wan; if repeated, each kind is saved in directory/KIND")
    parser.add_argument("--seed", type=int, default=0, help="of the first model's weights; each further one takes the next")
    parser.add_argument("--image-to-video", action="store_true", help="for plain Wan")
    parser.add_argument("--t5", default="", metavar="MODEL", help="a pretrained text encoder, such as google-t5/t5-small")
    flags = parser.parse_args()
    if flags.t5 and not (flags.kind and set(flags.kind) <= set(T5_KINDS)):
        parser.error(f"--t5 needs a --kind of {', '.join(T5_KINDS)}")
    if flags.kind and flags.image_to_video:
        parser.error("--image-to-video cannot be combined with --kind")
    for seed, directory in enumerate(flags.directories, flags.seed):
        for kind in flags.kind:
            save(kind, os.path.join(directory, kind) if len(flags.kind) > 1 else directory, seed, flags.t5)
        if not flags.kind:
            wan(flags.image_to_video, seed).save_pretrained(directory)


if __name__ == "__main__":
    main()
