"""Every operator of filter expressions."""

from collections.abc import Iterable

_WITH_VALUE = ("{0} == {1}", "{0} != {1}", "{1} in {0}", "{1} not in {0}", "{0} contains {1}", "{0} not contains {1}")
_PATTERNS = ("{0} matches {1}", "{0} not matches {1}")


def comparisons(selector: str, values: Iterable[str]) -> list[str]:
    """The selector with each operator, and each value in quotes."""
    with_values = [form.format(selector, f'"{value}"') for value in values for form in (*_WITH_VALUE, *_PATTERNS)]
    return [f"{selector} is empty", f"{selector} is not empty", *with_values]
