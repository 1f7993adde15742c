"""A plot of ratios as plain SVG. It has a ground of its own, so it is readable on a light and a dark page."""

import math
from collections.abc import Callable, Sequence
from html import escape
from typing import Final

from rows import Row

WIDTH: Final = 900
LEFT: Final = 380
RIGHT: Final = 190
LINE: Final = 22
TOP: Final = 46
GOOD, BAD, GREY = "#15803d", "#b91c1c", "#6b7280"
TICKS: Final = (0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50, 100, 200, 500, 1000)


def colour(row: Row) -> str:
    return BAD if advantage(row) < 1 else GOOD


def ratios(title: str, rows: Sequence[Row]) -> str:
    """How many times as good as the peer, row by row: to the right of 1 we are better."""
    shown = [(row, advantage(row)) for row in rows if row.ratio]
    values = [value for _, value in shown]
    low, high = _ends(values)
    x_of: Callable[[float], float] = lambda value: (  # noqa: E731
        LEFT + (WIDTH - LEFT - RIGHT) * (math.log(value) - math.log(low)) / (math.log(high) - math.log(low))
    )
    bottom = TOP + LINE * len(shown)
    parts = [_text(12, 20, title, weight="bold", size=14), *_scale(low, high, x_of, bottom)]
    for number, (row, value) in enumerate(shown):
        parts += _bar(row, value, TOP + LINE * number, x_of)
    note = "Performance relative to the baseline (log scale, right is better)."
    parts.append(_text(12, bottom + 24, note, fill=GREY))
    return _svg(WIDTH, bottom + 36, parts)


def advantage(row: Row) -> float:
    """The ratio, turned round where less is better."""
    assert row.ratio
    return float(row.ratio if row.more_is_better else 1 / row.ratio)


def _ends(values: Sequence[float]) -> tuple[float, float]:
    """Ticks around all values, and around 1."""
    low, high = min([*values, 0.5]), max([*values, 2.0])
    return max((tick for tick in TICKS if tick <= low), default=low), min((tick for tick in TICKS if tick >= high), default=high)


def _scale(low: float, high: float, x_of: Callable[[float], float], bottom: int) -> list[str]:
    parts = []
    for tick in (tick for tick in TICKS if low <= tick <= high):
        x, stroke = x_of(tick), "#111827" if tick == 1 else "#e5e7eb"
        parts.append(f'<line x1="{x:.1f}" x2="{x:.1f}" y1="{TOP - 6}" y2="{bottom}" stroke="{stroke}"/>')
        parts.append(_text(x, TOP - 10, f"{tick:g}", anchor="middle", fill=GREY))
    return parts


def _bar(row: Row, value: float, y: int, x_of: Callable[[float], float]) -> list[str]:
    start, end = sorted((x_of(1), x_of(value)))
    title = f"<title>{escape(row.name)}: {row.value:,.4g} {escape(row.unit)}, {escape(row.peer)} {row.peer_value or 0:,.4g}</title>"
    return [
        _text(LEFT - 10, y + 14, _shortened(row.name), anchor="end"),
        f'<rect x="{start:.1f}" y="{y + 4}" width="{max(1.5, end - start):.1f}" height="13" fill="{colour(row)}">{title}</rect>',
        _text(WIDTH - RIGHT + 10, y + 14, f"{value:.2g} times {row.peer}" if value < 10 else f"{value:.0f} times {row.peer}"),
    ]


def _text(x: float, y: float, text: str, *, anchor: str = "start", fill: str = "#111827", weight: str = "normal", size: int = 12) -> str:
    style = f'font-size="{size}" font-weight="{weight}" fill="{fill}" text-anchor="{anchor}"'
    return f'<text x="{x:.1f}" y="{y:.1f}" {style}>{escape(text.replace("`", ""))}</text>'


def _shortened(name: str) -> str:
    return name if len(name) <= 58 else f"{name[:57]}…"


def _svg(width: int, height: int, parts: Sequence[str]) -> str:
    ground = f'<rect width="{width}" height="{height}" rx="6" fill="white"/>'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" font-family="system-ui, sans-serif">'
    return f"{head}{ground}{''.join(parts)}</svg>\n"
