"""The format of models.toml."""

from typing import Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field, model_validator

InputType = Literal["text", "image"]


class Expectations(BaseModel):
    """What the categories and thresholds assume of a model. An omitted value is not checked."""

    model_config = ConfigDict(extra="forbid")

    labels: list[str] | None = None  # all of them, in the order of the model's outputs
    size: tuple[int, int] | None = None  # width and height
    # The normalization of each color channel, to three decimals.
    mean: tuple[float, float, float] | None = None
    std: tuple[float, float, float] | None = None


class ModelSettings(BaseModel):
    model_config = ConfigDict(extra="forbid")

    name: str
    revision: str = "main"
    input: InputType
    categories: dict[str, Annotated[list[str], Field(min_length=1)]] = Field(min_length=1)
    expect: Expectations = Expectations()


class Settings(BaseModel):
    model_config = ConfigDict(extra="forbid")

    model: list[ModelSettings] = Field(min_length=1)
    thresholds: dict[str, Annotated[float, Field(gt=0, le=1)]] = {}

    @model_validator(mode="after")
    def complete_thresholds(self) -> "Settings":
        """Gives every category a threshold."""
        defaults = {category: 0.5 for model in self.model for category in model.categories}
        if unknown := self.thresholds.keys() - defaults.keys():
            raise ValueError(f"thresholds name categories that no model has: {sorted(unknown)}")
        self.thresholds = defaults | self.thresholds
        return self
