"""Hugging Face image and text classifiers, with their labels mapped to categories."""

import base64
import difflib
import io
import itertools
from abc import ABC, abstractmethod
from typing import Any

import torch
import transformers
from PIL import Image, ImageOps
from torchvision.transforms.functional import normalize, to_tensor

from settings import ModelSettings

MAX_PIXELS = 4096 * 4096
# Short windows keep a long harmless text from diluting one sentence.
WINDOW_TOKENS = 128
WINDOWS_PER_PASS = 16

Scores = dict[str, float]


class InvalidInput(ValueError):
    """An input that cannot be classified. It fails only its own request."""


class Classifier(ABC):
    def __init__(self, settings: ModelSettings, auto_class: Any) -> None:
        self.settings = settings
        self.model, report = self._load(auto_class, dtype=torch.float32, output_loading_info=True)
        if report["missing_keys"]:  # transformers fills them with random numbers
            raise ValueError(f"not a trained classifier: it has no weights for {sorted(report['missing_keys'])[:4]}")
        config = self.model.config
        self._multi_label = config.problem_type == "multi_label_classification" or config.num_labels == 1
        self._columns = {category: self._find(labels) for category, labels in settings.categories.items()}

    def _load(self, auto_class: Any, **options: Any) -> Any:
        return auto_class.from_pretrained(self.settings.name, revision=self.settings.revision, trust_remote_code=False, **options)

    def _find(self, labels: list[str]) -> list[int]:
        known = self.model.config.id2label
        for label in labels:
            if label not in known.values():
                closest = difflib.get_close_matches(label, known.values(), n=8, cutoff=0)
                raise ValueError(f"unknown label {label!r}; the closest are {closest}")
        return [column for column, label in known.items() if label in labels]

    def properties(self) -> dict[str, Any]:
        """Returns the values that settings.Expectations names, as far as this kind of model has them."""
        labels = self.model.config.id2label
        return {"labels": [labels[column] for column in sorted(labels)]}

    def check_expectations(self) -> None:
        actual = self.properties()
        for name, expected in self.settings.expect.model_dump(exclude_none=True).items():
            found = actual.get(name)
            if found != expected:
                raise ValueError(f"its {name} should be {expected}, not {found}, so its scores may not mean what the policy "
                                 f"assumes: compare the model's card with its block in models.toml, and correct expect.{name}")

    @torch.inference_mode()
    def classify(self, inputs: list[str]) -> list[Scores | InvalidInput]:
        """Returns the outcome of each text, or of each image's data URL."""
        outcomes: dict[int, Scores | InvalidInput] = {}
        prepared = {}
        for i, value in enumerate(inputs):
            try:
                prepared[i] = self._prepare(value)
            except InvalidInput as error:
                outcomes[i] = error
        if prepared:
            outcomes.update(zip(prepared, map(self._scores, self._logits(list(prepared.values()))), strict=True))
        return [outcomes[i] for i in range(len(inputs))]

    def _scores(self, logits: torch.Tensor) -> Scores:
        if not logits.isfinite().all():  # NaN would pass every threshold
            raise ArithmeticError(f"{self.settings.name} returned a score that is not finite")
        if self._multi_label:
            return {category: logits[:, columns].max().sigmoid().item() for category, columns in self._columns.items()}
        shares = logits.softmax(1)
        return {category: min(1.0, shares[:, columns].sum(1).max().item()) for category, columns in self._columns.items()}

    @abstractmethod
    def _prepare(self, value: str) -> Any: ...

    @abstractmethod
    def _logits(self, prepared: list[Any]) -> list[torch.Tensor]:
        """Returns a matrix for each input, with a row for each of its windows."""


class ImageClassifier(Classifier):
    """Scales the whole image to the model's size, because most models' own processors crop its edges."""

    def __init__(self, settings: ModelSettings) -> None:
        super().__init__(settings, transformers.AutoModelForImageClassification)
        self._processor = self._load(transformers.AutoImageProcessor)
        height, width = self._processor(Image.new("RGB", (64, 64)), return_tensors="pt").pixel_values.shape[-2:]
        self._size = (width, height)

    def properties(self) -> dict[str, Any]:
        """Measures the normalization, (pixel - mean) / std, because each kind of processor configures it differently."""
        black = self._pixel_values(Image.new("RGB", self._size, "black"))[:, 0, 0]
        white = self._pixel_values(Image.new("RGB", self._size, "white"))[:, 0, 0]
        std = 1 / (white - black)
        mean = -black * std
        return super().properties() | {"size": self._size, "mean": rounded(mean), "std": rounded(std)}

    def _prepare(self, value: str) -> torch.Tensor:
        return self._pixel_values(decode(value))

    def _pixel_values(self, image: Image.Image) -> torch.Tensor:
        image = image.resize(self._size, Image.Resampling.BICUBIC)
        if timm := getattr(self._processor, "data_config", None):  # timm's processor takes no options
            return normalize(to_tensor(image), timm["mean"], timm["std"])
        return self._processor(image, do_resize=False, do_center_crop=False, return_tensors="pt").pixel_values[0]

    def _logits(self, prepared: list[torch.Tensor]) -> list[torch.Tensor]:
        return list(self.model(pixel_values=torch.stack(prepared)).logits.split(1))


def rounded(channels: torch.Tensor) -> tuple[float, ...]:
    return tuple(round(value, 3) for value in channels.tolist())


def decode(data_url: str) -> Image.Image:
    try:
        data = base64.b64decode(data_url.partition(",")[2], validate=True)
        image = Image.open(io.BytesIO(data), formats=["JPEG", "PNG", "WEBP"])
        if image.width * image.height > MAX_PIXELS or getattr(image, "is_animated", False):
            raise ValueError("too large, or animated")
        return ImageOps.exif_transpose(image).convert("RGB")
    except Exception as error:  # Pillow's decoders raise many types
        raise InvalidInput(f"an image must be a still JPEG, PNG or WebP of at most {MAX_PIXELS} pixels: {error}") from None


class TextClassifier(Classifier):
    """Classifies the whole text, in overlapping windows."""

    def __init__(self, settings: ModelSettings) -> None:
        super().__init__(settings, transformers.AutoModelForSequenceClassification)
        self._tokenizer = self._load(transformers.AutoTokenizer)
        if not self._tokenizer.is_fast:
            raise ValueError("its tokenizer cannot split long texts: the model needs a tokenizer.json")

    def _prepare(self, value: str) -> list[list[int]]:
        size = min(WINDOW_TOKENS, self._tokenizer.model_max_length)
        windows = self._tokenizer(value, truncation=True, max_length=size, stride=size // 4, return_overflowing_tokens=True)
        return windows.input_ids

    def _logits(self, prepared: list[list[list[int]]]) -> list[torch.Tensor]:
        windows = list(itertools.chain(*prepared))
        logits = []
        for start in range(0, len(windows), WINDOWS_PER_PASS):
            batch = self._tokenizer.pad({"input_ids": windows[start : start + WINDOWS_PER_PASS]}, return_tensors="pt")
            logits.append(self.model(**batch).logits)
        return list(torch.cat(logits).split([len(text) for text in prepared]))


def load(settings: ModelSettings) -> Classifier:
    return ImageClassifier(settings) if settings.input == "image" else TextClassifier(settings)
