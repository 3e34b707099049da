"""Collects the figures of all rounds, and prints them."""

import json
import statistics
from dataclasses import asdict, dataclass, field

from . import chart
from .trial import Figure, Row


@dataclass
class Side:
    """A round that failed has None."""

    figures: list[float | None] = field(default_factory=list)
    per_second: list[float] = field(default_factory=list)

    @property
    def median(self) -> float | None:
        return _median([it for it in self.figures if it is not None])


def _median(values: list[float]) -> float | None:
    return statistics.median(values) if values else None


def short(value: float | None) -> str:
    if value is None:
        return ""
    return f"{value:,.0f}".replace(",", " ") if value >= 100 else f"{value:.3g}"


class Report:
    def __init__(self) -> None:
        self.rows: dict[Row, dict[str, Side]] = {}
        self.methods: list[str] = []
        self.failures: list[str] = []

    def add(self, row: Row, side: str, figure: Figure | None) -> None:
        figures = self.rows.setdefault(row, {}).setdefault(side, Side())
        if isinstance(figure, tuple):
            figures.per_second.append(figure[1])
        figures.figures.append(figure[0] if isinstance(figure, tuple) else figure)

    def _ratios(self, row: Row) -> list[float]:
        ours, *others = self.rows[row].values()
        rounds = zip(ours.figures, others[0].figures, strict=False) if others else ()
        return [mine / theirs for mine, theirs in rounds if mine is not None and theirs]

    def as_json(self) -> str:
        rows = [
            {
                "row": row.name,
                "unit": row.unit,
                "ratio": _median(self._ratios(row)),
                "sides": {name: {"median": side.median, **asdict(side)} for name, side in sides.items()},
            }
            for row, sides in self.rows.items()
        ]
        return json.dumps({"rows": rows, "methods": self.methods, "failures": self.failures}, ensure_ascii=False)

    def as_chart(self) -> str:
        """Draws the rows that compare times. In the other rows, a lower figure is not always the better one."""
        bars = []
        for row, sides in self.rows.items():
            ratios = self._ratios(row)
            if ratios and row.unit in ("µs", "ms"):
                label = f"{row.name} ({list(sides)[1]})"
                bars.append(chart.Bar(label, statistics.median(ratios), min(ratios), max(ratios)))
        return chart.draw(bars)

    def as_markdown(self) -> str:
        table = [["work", "beside", "ours", "theirs", "ratio", "range of the ratio", "operations a second"]]
        for row, sides in self.rows.items():
            cells = [
                f"{short(it.median)} {row.unit}".strip() if it.median is not None else "failed" for it in sides.values()
            ]
            ratios, rates = self._ratios(row), (short(_median(it.per_second)) for it in sides.values() if it.per_second)
            spread = f"{short(min(ratios))} to {short(max(ratios))}" if len(ratios) > 1 else ""
            table.append(
                [
                    row.name,
                    "".join(list(sides)[1:]),
                    *[*cells, ""][:2],
                    short(_median(ratios)),
                    spread,
                    "; ".join(rates),
                ]
            )
        widths = [max(map(len, column)) for column in zip(*table, strict=True)]
        table.insert(1, ["-" * width for width in widths])
        lines = [f"| {' | '.join(map(str.ljust, line, widths))} |" for line in table]
        notes = ["Figures in µs are the processor time of all servers for one operation.", *self.methods]
        return "\n".join([*lines, "", *(f"- {note}" for note in notes), *(f"- FAILED: {it}" for it in self.failures)])
