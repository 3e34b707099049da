"""Reads the text files that the package shares with the agent."""

import json
from pathlib import Path

from .errors import InvalidInput


def read_text(path: Path) -> str:
    """Honours a byte-order mark, as the agent does. `Path.read_text` would use the locale's encoding."""
    data = path.read_bytes()
    try:
        return data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as error:
        # The original error holds the file's contents, which are secret.
        raise InvalidInput(f"{path} is not valid {error.encoding.upper()} text", "save it as UTF-8") from None
