"""Tables of measurements, in the form that docs/benchmarks.md has."""

import statistics


def markdown(rows: list[list[str]]) -> str:
    """The first row is the head."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = ["| " + " | ".join(map(str.ljust, row, widths)) + " |" for row in rows]
    return "\n".join([lines[0], "|" + "|".join("-" * (width + 2) for width in widths) + "|", *lines[1:]])


def spread(values: list[float]) -> str:
    return figure(statistics.median(values)) + f" ({figure(min(values))} to {figure(max(values))})" * (len(values) > 1)


def figure(value: float) -> str:
    return f"{value:.{0 if value >= 100 or isinstance(value, int) else 1 if value >= 10 else 2}f}"


def ratio(ours: float, theirs: float) -> str:
    """As in the other tables: two significant digits, and a fraction below a tenth."""
    def digits(value: float) -> str:
        return f"{value:#.2g}".rstrip(".") if value < 99.5 else f"{float(f'{value:.2g}'):.0f}"

    if not ours or not theirs:
        return ""
    return f"1/{digits(theirs / ours)}" if ours < theirs / 10 else f"{digits(ours / theirs)} ×"
