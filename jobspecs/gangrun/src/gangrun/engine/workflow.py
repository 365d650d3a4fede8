"""Reads a ComfyUI workflow, and fills in a request's values."""

import copy
import json
import uuid
from pathlib import Path
from typing import Any

from .config import Config, read_text
from .errors import ConfigError


class Workflow:
    """A workflow in ComfyUI's API format. A target is NODE.INPUT, where NODE is a node's ID or title."""

    def __init__(self, config: Config) -> None:
        self._nodes = _read_nodes(Path(config.workflow))
        savers = [key for key, node in self._nodes.items() if "filename_prefix" in node["inputs"]]
        if len(savers) != 1:
            raise ConfigError(f"the workflow must have one node with a filename_prefix, such as SaveVideo, not {len(savers)}")
        self.output = savers[0]
        self._used = self._ancestors(self.output)
        self.samplers = {key for key in self._used if "sampler" in self._nodes[key]["class_type"].lower()}
        self._images = [target for targets in config.inputs.values() for target in targets]
        fields = [target for targets in config.fields.values() for target in targets]
        self._targets = {target: self._resolve(target) for target in fields + self._images}

    def fill(self, values: dict[str, Any]) -> dict[str, Any]:
        """Returns the nodes that the video depends on, without the loaders of images that the request lacks.

        Other outputs are left out, because ComfyUI accepts a workflow in which any output is valid.
        """
        nodes = copy.deepcopy(self._nodes)
        for target, value in values.items():
            key, name = self._targets[target]
            nodes[key]["inputs"][name] = value
        # ComfyUI would answer a repeated request from its cache, with the name of a deleted file.
        nodes[self.output]["inputs"]["filename_prefix"] = uuid.uuid4().hex
        absent = {self._targets[target][0] for target in self._images if target not in values}
        for node in nodes.values():
            node["inputs"] = {name: value for name, value in node["inputs"].items() if _source(value) not in absent}
        return {key: node for key, node in nodes.items() if key in self._used and key not in absent}

    def is_mapped(self, node: str, name: str) -> bool:
        return (node, name) in self._targets.values()

    def _ancestors(self, output: str) -> list[str]:
        found = [output]
        for key in found:
            for source in filter(None, map(_source, self._nodes[key]["inputs"].values())):
                if source not in self._nodes:
                    raise ConfigError(f"the workflow's node {key} has a link to the missing node {source}")
                if source not in found:
                    found.append(source)
        return found

    def _resolve(self, target: str) -> tuple[str, str]:
        matches = {
            (key, name)
            for key, node in self._nodes.items()
            for name in node["inputs"]
            if target in (f"{key}.{name}", f"{node.get('_meta', {}).get('title', key)}.{name}")
        }
        if len(matches) != 1:
            raise ConfigError(f"{target!r} matches {len(matches)} inputs of the workflow; "
                              "write NODE.INPUT, with a node's ID or unique title")
        key, name = matches.pop()
        if key not in self._used:
            raise ConfigError(f"{target!r} has no effect, because the video does not depend on node {key}")
        if source := _source(self._nodes[key]["inputs"][name]):
            raise ConfigError(f"{target!r} is a link; set an input of node {source} instead")
        return key, name


def _source(value: Any) -> str | None:
    """Returns the node that an input links to, if any."""
    is_link = isinstance(value, list) and len(value) == 2 and isinstance(value[0], str) and isinstance(value[1], int | float)
    return value[0] if is_link else None


def _read_nodes(path: Path) -> dict[str, Any]:
    try:
        nodes = json.loads(read_text(path))
    except ValueError as e:
        raise ConfigError(f"{path.name} is invalid JSON: {e}") from None
    if not isinstance(nodes, dict) or not all(map(_is_node, nodes.values())):
        raise ConfigError(f'{path.name} is not in the API format; save it in ComfyUI with "Export (API)"')
    return nodes


def _is_node(node: Any) -> bool:
    match node:
        case {"class_type": str(), "inputs": dict()}:
            return isinstance(node.get("_meta", {}), dict)
    return False
