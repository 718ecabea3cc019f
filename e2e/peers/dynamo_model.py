"""Writes a model without weights for Dynamo's mocker: python dynamo_model.py DIRECTORY."""

import json
import sys
from pathlib import Path

from huggingface_hub import hf_hub_download

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
CONTEXT = 131_072

CHANGES: dict[str, dict[str, object]] = {
    # Dynamo's fast tokenizer lacks the model's other pre-tokenizer, Digits.
    "tokenizer.json": {
        "pre_tokenizer": {"type": "ByteLevel", "add_prefix_space": False, "trim_offsets": True, "use_regex": True}
    },
    "tokenizer_config.json": {"model_max_length": CONTEXT},
    "config.json": {"max_position_embeddings": CONTEXT},
}

directory = Path(sys.argv[1])
directory.mkdir(parents=True, exist_ok=True)
for name, changes in CHANGES.items():
    original = json.loads(Path(hf_hub_download(MODEL, name)).read_bytes())
    (directory / name).write_text(json.dumps(original | changes))
