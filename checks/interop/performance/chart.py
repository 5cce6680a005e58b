"""Draws the table `kubernetes` as an SVG."""

import math
from collections.abc import Sequence

import markdown
from sizes import LATENCIES, LATENCY_MAX_MS, Row, is_served, nodes_of

COLOURS = {"etcd": "#b45309", "Driftless": "#1d4ed8"}


def latency_ms(row: Row) -> tuple[float, float, float]:
    """The median, the lowest and the highest run. Each is that of writes or of events, whichever is larger."""
    cells = [markdown.numbers(row[heading]) for heading in LATENCIES]
    return max(cell[0] for cell in cells), max(map(min, cells)), max(map(max, cells))


def text(left: int, top: int, words: str, anchor: str = "middle", colour: str = "#333") -> str:
    return f'<text x="{left}" y="{top}" text-anchor="{anchor}" fill="{colour}">{words}</text>'


def draw(table: Sequence[Row]) -> str:
    """The latency by the number of nodes, for each server. Both axes are logarithmic."""
    rows = sorted((row for row in table if row[LATENCIES[0]]), key=nodes_of)
    sizes = sorted(set(map(nodes_of, rows)))
    decades = math.ceil(math.log10(max(1000, *(latency_ms(row)[2] for row in rows))))

    def x(nodes: float) -> int:
        return round(110 + 410 * math.log(nodes / sizes[0]) / (math.log(sizes[-1] / sizes[0]) or 1))

    def y(ms: float) -> int:
        return round(250 - 190 * math.log10(max(ms, 1)) / decades)

    parts = [
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 560 300" font-family="sans-serif" font-size="13">',
        '<rect width="560" height="300" fill="#fff"/>',
        text(280, 22, "99th percentile of writes and watch events, generated Kubernetes workload"),
        text(
            280, 41, "median and range of the runs" + "; × with errors" * (not all(map(is_served, rows))), colour="#666"
        ),
        text(315, 290, "nodes, in thousands"),
        *(text(x(nodes), 270, f"{nodes / 1000:g}") for nodes in sizes),
    ]
    for ms in (10**power for power in range(decades + 1)):
        style = 'stroke="#333" stroke-dasharray="4"' if ms == LATENCY_MAX_MS else 'stroke="#ddd"'
        label = f"{ms} ms" if ms < 1000 else f"{ms // 1000} s"
        parts += [f'<path d="M80 {y(ms)}H540" {style}/>', text(74, y(ms) + 4, label, "end")]
    for server, colour in COLOURS.items():
        line = []
        parts.append(f'<g fill="none" stroke="{colour}" stroke-width="2">')
        for row in (row for row in rows if row["server"] == server):
            left, (top, low, high) = x(nodes_of(row)), map(y, latency_ms(row))
            line.append((left, top))
            if low != high:
                parts.append(f'<path d="M{left - 5} {low}h10m-5 0V{high}m-5 0h10" stroke-width="1"/>')
            dot = f'<circle cx="{left}" cy="{top}" r="2.5" fill="{colour}"/>'
            parts.append(dot if is_served(row) else f'<path d="M{left - 5} {top - 5}l10 10m0 -10l-10 10"/>')
        points = " ".join(f"{left},{top}" for left, top in line)
        parts += [f'<polyline points="{points}"/>', "</g>", text(left + 16, low + 28, server, "end", colour)]
    return "\n".join([*parts, "</svg>", ""])
