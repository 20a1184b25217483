"""1598_G: the output is two adjacent substrings, from left to right, whose numbers add up to x."""

from itertools import zip_longest

from checker_prelude import Answer, Input, Reader, check_single_case, require, require_legal


def check(case: Reader, answer: Answer) -> None:
    digits = case.word()
    total = case.word()
    first_start, first_end, second_start, second_end = answer.integers(4)

    require_legal(digits.isdecimal())
    require(second_start == first_end + 1, "the second term does not start right after the first")
    is_inside = 1 <= first_start <= first_end < second_end <= len(digits)
    require(is_inside, "a term is empty or lies outside the string")

    first = digits[first_start - 1 : first_end]
    second = digits[second_start - 1 : second_end]
    require(add(first, second).lstrip("0") == total.lstrip("0"), "the terms do not add up to x")


def add(first: str, second: str) -> str:
    """Adds digit by digit, because `int` is slow for long numbers, and newer Pythons refuse them."""
    digits = []
    carry = 0
    for upper, lower in zip_longest(reversed(first), reversed(second), fillvalue="0"):
        carry, digit = divmod(int(upper) + int(lower) + carry, 10)
        digits.append(str(digit))
    return str(carry) + "".join(reversed(digits))


def validate(test: Input) -> None:
    test.word("s", b"123456789", 2, 500_000)
    total = test.word("x", b"123456789", 1, 200_000)
    test.require(total != b"1", "x is 1, but must be at least 2")


check_single_case(check, validate)
