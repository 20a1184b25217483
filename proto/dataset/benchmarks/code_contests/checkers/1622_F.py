"""1622_F: the output is a largest subset of 1 to n whose factorials multiply to a square."""

from checker_prelude import Answer, Input, Reader, check_single_case, require, require_legal

# The statement allows a million. Sieving far more numbers would take too long.
LIMIT_MAX = 2 * 10**6


def check(case: Reader, answer: Answer) -> None:
    limit = case.integer()
    members = answer.integers(answer.count())

    require_legal(1 <= limit <= LIMIT_MAX)
    answer.maximize(len(members), "the size of the subset")
    require(all(1 <= member <= limit for member in members), "an element is not between 1 and n")
    member_set = set(members)
    require(len(member_set) == len(members), "an element is repeated")

    # A number is a factor of the product once for each member that is at least as large.
    is_odd_factor = bytearray(limit + 2)
    for number in range(limit, 0, -1):
        is_odd_factor[number] = is_odd_factor[number + 1] ^ (number in member_set)

    for prime in find_primes(limit):
        exponent = 0
        power = prime
        while power <= limit:
            exponent += is_odd_factor[power::power].count(1)
            power *= prime
        require(exponent % 2 == 0, "the product of the factorials is not a square")


def find_primes(limit: int) -> "list[int]":
    is_composite = bytearray(limit + 1)
    for divisor in range(2, int(limit**0.5) + 1):
        multiple_count = limit // divisor - 1
        is_composite[2 * divisor :: divisor] = b"\1" * multiple_count
    return [number for number in range(2, limit + 1) if not is_composite[number]]


def validate(test: Input) -> None:
    test.integer("n", 1, 10**6)


check_single_case(check, validate)
