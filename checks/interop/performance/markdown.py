"""The form of the tables in docs/benchmarks/results.md, for printing and reading them."""

import math
import re
from collections.abc import Iterable, Sequence
from statistics import median

# The headings of the columns that are aligned left.
TEXT = ("work", "figure", "fault", "command", "server", "priority of the clients", "bytes per put", "CPU time, s")


def head(headings: Sequence[str]) -> str:
    return row(headings) + "\n|" + "".join("---|" if heading in TEXT else "--:|" for heading in headings)


def row(cells: Iterable[str]) -> str:
    return "|" + "".join(f" {text} |" if text else " |" for text in cells)


def cell(value: float) -> str:
    if math.isinf(value):
        return "none"
    return f"{value:,.0f}" if value >= 100 or isinstance(value, int) else f"{value:.{1 if value >= 1 else 2}f}"


def with_range(values: Sequence[float]) -> str:
    """For example `19 (12 to 40)`, or `19` if all values are the same."""
    middle, low, high = (f"{combine(values):,.0f}" for combine in (median, min, max))
    return middle if low == high else f"{middle} ({low} to {high})"


def numbers(text: str) -> list[float]:
    """The numbers in a cell. The median is the first."""
    return [float(word.replace(",", "")) for word in re.findall(r"\d[\d,.]*", text)]


def find_table(page: str, heading: str) -> list[dict[str, str]]:
    """The rows of the first table with this column. `Driftless` after `time: etcd` is named `time: Driftless`."""
    for table in re.findall(r"(?:^\|.*\n)+", page, re.MULTILINE):
        headings, _, *rows = ([text.strip() for text in line.split("|")[1:-1]] for line in table.splitlines())
        for i in range(1, len(headings)):
            if headings[i - 1].endswith(": etcd"):
                headings[i] = headings[i - 1].removesuffix("etcd") + headings[i]
        if heading in headings:
            return [dict(zip(headings, cells, strict=True)) for cells in rows]
    raise LookupError(f"there is no table with the column {heading!r}")
