# SPDX-License-Identifier: Apache-2.0
"""Draws benchmark results as an SVG chart: one panel for each figure, with a bar for each server."""

import html
import statistics

from results import Figure, Results, Row, format_median, select_figures

COLUMNS = 2
MARGIN = 20
HEADER_HEIGHT = 72
PANEL_WIDTH, PANEL_HEIGHT = 420, 92
NAME_WIDTH, BAR_WIDTH_MAX, BAR_HEIGHT = 58, 220, 18
KEYWAY_COLOR, ETCD_COLOR, TEXT_COLOR, NOTE_COLOR = "#1f6fb5", "#a9b0b8", "#1b1f24", "#59636e"


def draw_text(
    x: float, y: float, text: str, size: int = 13, color: str = TEXT_COLOR, weight: int = 400
) -> str:
    return (
        f'<text x="{x:.1f}" y="{y:.1f}" font-size="{size}" font-weight="{weight}" fill="{color}">'
        f"{html.escape(text)}</text>"
    )


def draw_panel(x: int, y: int, figure: Figure, row: Row) -> list[str]:
    """Each panel has its own scale, which starts at zero."""
    direction = "higher" if figure.higher_is_better else "lower"
    parts = [
        draw_text(x, y, row.name, size=14, weight=600),
        draw_text(x, y + 16, f"{figure.unit}, {direction} is better", size=11, color=NOTE_COLOR),
    ]
    scale = BAR_WIDTH_MAX / (max(row.subject + row.baseline) or 1)
    left, top = x + NAME_WIDTH, y + 24
    for name, samples, color in (("Keyway", row.subject, KEYWAY_COLOR), ("etcd", row.baseline, ETCD_COLOR)):
        width = statistics.median(samples) * scale
        low, high = left + min(samples) * scale, left + max(samples) * scale
        parts += [
            draw_text(x, top + 14, name),
            f'<rect class="{name}" x="{left}" y="{top}" width="{width:.1f}" height="{BAR_HEIGHT}" fill="{color}"/>',
            f'<path d="M{low:.1f} {top + BAR_HEIGHT / 2}H{high:.1f}" stroke="{TEXT_COLOR}" stroke-width="1.5"/>',
            draw_text(high + 8, top + 14, format_median(samples)),
        ]
        top += BAR_HEIGHT + 4
    return parts


def draw_chart(results: Results) -> str | None:
    """Returns the SVG document, or None if the run measured no figure on both servers."""
    figures = select_figures(results)
    if not figures:
        return None
    width = 2 * MARGIN + COLUMNS * PANEL_WIDTH
    height = HEADER_HEIGHT + (len(figures) + COLUMNS - 1) // COLUMNS * PANEL_HEIGHT + MARGIN // 2
    note = f"{results.versions}; {results.method}. Bars show the median; lines span all rounds."
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" '
        'font-family="Helvetica, Arial, sans-serif" role="img">',
        "<title>Keyway and etcd under the same load</title>",
        f'<rect width="{width}" height="{height}" fill="#ffffff"/>',
        draw_text(MARGIN, 30, "Keyway and etcd under the same load", size=18, weight=600),
        draw_text(MARGIN, 49, note, size=12, color=NOTE_COLOR),
    ]
    for index, (figure, row) in enumerate(figures):
        line, column = divmod(index, COLUMNS)
        parts += draw_panel(
            MARGIN + column * PANEL_WIDTH, HEADER_HEIGHT + 12 + line * PANEL_HEIGHT, figure, row
        )
    return "\n".join([*parts, "</svg>", ""])
