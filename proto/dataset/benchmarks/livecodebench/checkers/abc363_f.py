"""abc363_f: the output is a palindrome that is a product with the value N and has no digit 0, or -1."""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    wanted = case.integer()
    if answer.skip(b"-1"):
        raise NoSolution
    formula = answer.word()

    require(len(formula) <= 1000, "the string has more than 1000 characters")
    require(set(formula) <= set("123456789*"), "a character is neither * nor a digit from 1 to 9")
    require(formula == formula[::-1], "the string is not a palindrome")

    product = 1
    for factor in formula.split("*"):
        require(factor != "", "a * does not stand between two numbers")
        product *= int(factor)
    require(product == wanted, "the value of the formula is not N")


check_single_case(check, keeps_case=True)
