"""arc191_c: an answer is a pair A and M, such that A has the multiplicative order N modulo M."""

from math import gcd, prod

from checker_prelude import Answer, Reader, check_cases, require

# This exceeds the square root of the largest N.
PRIME_LIMIT = 31_700
BLOCK_LENGTH = 60


def check(case: Reader, answer: Answer) -> None:
    order = case.integer()
    base, modulus = answer.integers(2)

    require(1 <= base <= 10**18 and 1 <= modulus <= 10**18, "a number is not between 1 and 10^18")

    one = 1 % modulus
    require(pow(base, order, modulus) == one, "A^N - 1 is not a multiple of M")
    for prime in prime_factors(order):
        exponent = order // prime
        require(pow(base, exponent, modulus) != one, f"A^{exponent} - 1 is already a multiple of M")


def prime_factors(number: int) -> "set[int]":
    factors = set()
    for product, primes in PRIME_BLOCKS:
        if gcd(product, number) == 1:
            continue
        for prime in primes:
            while number % prime == 0:
                factors.add(prime)
                number //= prime
    return factors | {number} if number > 1 else factors


def make_prime_blocks() -> "list[tuple[int, list[int]]]":
    """Returns the small primes in blocks, each with its product, so that one gcd can rule out a block."""
    primes = []
    composites: set[int] = set()
    for number in range(2, PRIME_LIMIT):
        if number not in composites:
            primes.append(number)
            composites.update(range(number * number, PRIME_LIMIT, number))

    blocks = [primes[start : start + BLOCK_LENGTH] for start in range(0, len(primes), BLOCK_LENGTH)]
    return [(prod(block), block) for block in blocks]


PRIME_BLOCKS = make_prime_blocks()

check_cases(check, keeps_case=True)
