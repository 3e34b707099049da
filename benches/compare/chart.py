"""Draws the ratios of a report as an SVG bar chart with a logarithmic axis."""

import html
import math
from collections.abc import Sequence
from dataclasses import dataclass

# Sizes in pixels.
_WIDTH = 860
_ROW_HEIGHT = 22
_TOP = 64
_LABELS_END = 400
_AXIS_ORIGIN = 630
_PER_DOUBLING = 64

_TICKS = (0.125, 0.25, 0.5, 1, 2, 4, 8)
_CHEAPER = "#2b7bba"
_DEARER = "#d9822b"


@dataclass(frozen=True)
class Bar:
    """Our time over theirs: the median of all rounds, the lowest and the highest."""

    label: str
    median: float
    lowest: float
    highest: float


def draw(bars: Sequence[Bar]) -> str:
    bottom = _TOP + len(bars) * _ROW_HEIGHT
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {_WIDTH} {bottom + 12}"',
        ' font-family="sans-serif" font-size="13" fill="#222">',
        '<rect width="100%" height="100%" fill="white"/>',
        _text(_LABELS_END, 22, "Our time over theirs. A line spans the rounds.", "end"),
        _text(_AXIS_ORIGIN - 12, 22, "gossip is cheaper", "end"),
        _text(_AXIS_ORIGIN + 12, 22, "gossip is dearer", "start"),
    ]

    for tick in _TICKS:
        colour = "#222" if tick == 1 else "#ddd"
        lines.append(f'<path d="M{_position(tick)} {_TOP - 8}V{bottom}" stroke="{colour}"/>')
        lines.append(_text(_position(tick), _TOP - 14, f"{tick:g}", "middle"))

    for index, bar in enumerate(sorted(bars, key=lambda bar: bar.median)):
        lines += _bar(bar, _TOP + index * _ROW_HEIGHT + _ROW_HEIGHT // 2)
    return "\n".join([*lines, "</svg>", ""])


def _bar(bar: Bar, middle: int) -> list[str]:
    is_cheaper = bar.median < 1
    colour = _CHEAPER if is_cheaper else _DEARER
    figure = f"{bar.median:.2f}"

    # The figure stands beside the axis, on the side that the bar leaves free.
    if is_cheaper:
        figure_text = _text(max(_AXIS_ORIGIN, _position(bar.highest)) + 6, middle + 4, figure, "start")
    else:
        figure_text = _text(min(_AXIS_ORIGIN, _position(bar.lowest)) - 6, middle + 4, figure, "end")

    return [
        _text(_LABELS_END, middle + 4, bar.label, "end"),
        f'<path d="M{_AXIS_ORIGIN} {middle}H{_position(bar.median)}" stroke="{colour}" stroke-width="14"/>',
        f'<path d="M{_position(bar.lowest)} {middle}H{_position(bar.highest)}" stroke="#222"/>',
        figure_text,
    ]


def _position(ratio: float) -> int:
    """A ratio beyond the axis is drawn at its end."""
    ratio = min(max(ratio, _TICKS[0]), _TICKS[-1])
    return _AXIS_ORIGIN + round(math.log2(ratio) * _PER_DOUBLING)


def _text(x: int, y: int, text: str, anchor: str) -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}">{html.escape(text)}</text>'
