"""Serves /v1/moderations with Hugging Face classifiers. If MODERATION_TOKEN is set, requests need it as their bearer token."""

import os

# Read on import. The second keeps transformers from asking the Hub to convert a model.
os.environ.update(HF_HUB_DISABLE_TELEMETRY="1", DISABLE_SAFETENSORS_CONVERSION="1")

import argparse
import base64
import io
import sys
import time
from pathlib import Path

import tomllib
import torch
from aiohttp import web
from PIL import Image

import api
import classifiers
from batcher import BATCH_SIZE
from settings import InputType, ModelSettings, Settings


def example(kind: InputType) -> str:
    """Returns a prompt of 50 words, or a frame of the largest size that gangd sends."""
    if kind == "text":
        return "A white boat sails slowly across the sea at sunset. " * 5
    jpeg = io.BytesIO()
    Image.effect_noise((640, 360), 8).convert("RGB").save(jpeg, "JPEG", quality=85)
    return "data:image/jpeg;base64," + base64.b64encode(jpeg.getvalue()).decode()


def load(settings: ModelSettings) -> classifiers.Classifier:
    print(f"Loading {settings.name}", flush=True)
    try:
        classifier = classifiers.load(settings)
        classifier.check_expectations()
        classifier.classify([example(settings.input)] * 2)  # a model that cannot run a batch must not become healthy
    except (OSError, ValueError) as error:
        sys.exit(f"cannot load {settings.name}: {error}")
    return classifier


def measure(classifier: classifiers.Classifier, rounds: int = 10) -> None:
    settings = classifier.settings
    batch = [example(settings.input)] * (BATCH_SIZE if settings.input == "image" else 1)
    start = time.process_time()
    for _ in range(rounds):
        classifier.classify(batch)
    print(f"{settings.name}: {(time.process_time() - start) / rounds / len(batch):.3f} CPU-seconds per {settings.input}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--models", type=Path, default=Path(__file__).with_name("models.toml"))
    parser.add_argument("--host", default="127.0.0.1")
    parser.add_argument("--port", type=int, default=8000)
    parser.add_argument("--threads", type=int, default=1)
    parser.add_argument("--check", action="store_true", help="download and test the models, and exit")
    parser.add_argument("--measure", action="store_true", help="print each model's CPU time for one input, and exit")
    args = parser.parse_args()
    token = os.environ.get("MODERATION_TOKEN")
    if token is not None and not (token := token.strip()):
        sys.exit("MODERATION_TOKEN is empty: set a token, or unset it")
    try:
        settings = Settings.model_validate(tomllib.loads(args.models.read_text()))
    except (OSError, ValueError) as error:
        sys.exit(f"cannot read {args.models}: {error}")
    torch.set_num_threads(args.threads)
    loaded = [load(model) for model in settings.model]
    if args.measure:
        for classifier in loaded:
            measure(classifier)
    elif not args.check:
        app = api.application(loaded, settings.thresholds, token)
        web.run_app(app, host=args.host, port=args.port, handler_cancellation=True, access_log=None)


if __name__ == "__main__":
    main()
