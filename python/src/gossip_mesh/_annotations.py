"""Reads annotations whose names exist only for type checkers. From Python 3.14 on, these need no quotes."""

import functools
import inspect
import logging
import sys
from collections.abc import Callable
from typing import Any

if sys.version_info >= (3, 14):
    from annotationlib import Format, get_annotations

    def written_signature(function: Callable[..., Any]) -> inspect.Signature:
        return inspect.signature(function, annotation_format=Format.FORWARDREF)

    def written_annotations(kind: type) -> dict[str, Any]:
        return get_annotations(kind, format=Format.FORWARDREF)

else:
    written_signature: Callable[[Callable[..., Any]], inspect.Signature] = inspect.signature

    def written_annotations(kind: type) -> dict[str, Any]:
        return kind.__annotations__


@functools.lru_cache(1024)
def warn_once(message: str) -> None:
    """The fault of an annotation shows again in each task."""
    logging.getLogger("gossip_mesh").warning("%s", message)
