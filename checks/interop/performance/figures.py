"""The tables that have a column for each server."""

from collections.abc import Callable, Generator, Sequence
from statistics import median
from typing import NamedTuple

import markdown


class Figure(NamedTuple):
    """One measurement. `combine` makes a cell of all measurements of a server that have the same label and group."""

    label: str
    value: float
    limit: float | None = None
    combine: Callable[[list[float]], float] = median
    # The heading of the servers' columns, in a table that has several figures in a row.
    group: str = ""
    # With a unit, the label begins a sentence below the table.
    unit: str = ""


Figures = Generator[Figure]


def print_figures(heading: str, ratio: str, names: Sequence[str], measured: Sequence[Sequence[Figure]]) -> None:
    """`measured` has the figures of each server. `ratio` is the heading of the second server's figure ÷ the first's."""

    def values(label: str, group: str) -> list[float]:
        columns = [[it for it in figures if (it.label, it.group) == (label, group)] for figures in measured]
        return [column[0].combine([it.value for it in column]) for column in columns if column]

    rows = {figure.label: figure for figure in measured[0] if not figure.unit}
    groups = list(dict.fromkeys(figure.group for figure in measured[0] if not figure.unit))
    has_limits = any(figure.limit for figure in measured[0])
    headings = heading.split(" | ")
    for group in groups:
        headings += [f"{group}: {names[0]}" if group else names[0], *names[1:]]
        headings += [ratio] if ratio and group == groups[0] else []
    if rows:
        print(markdown.head(headings + ["limit"] * has_limits))
    for label, figure in rows.items():
        cells = label.split(" | ")
        for group in groups:
            found = values(label, group)
            cells += map(markdown.cell, found) if found else [""] * len(names)
            if ratio and group == groups[0]:
                cells.append(f"{found[1] / found[0]:.2f}" if found and found[0] and figure.combine is not sum else "")
        limits = [it.limit for figures in measured for it in figures if it.label == label and it.limit]
        print(markdown.row(cells + [markdown.cell(median(limits)) if limits else ""] * has_limits))
    for label, unit in {figure.label: figure.unit for figure in measured[0] if figure.unit}.items():
        pairs = zip(values(label, ""), names, strict=True)
        print(f"\n{label}", ", and ".join(f"{markdown.cell(value)} {unit} with {name}" for value, name in pairs) + ".")
