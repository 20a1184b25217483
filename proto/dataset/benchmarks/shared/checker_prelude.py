"""What the built-in checkers share: a token reader, and the rule for a case.

A checker passes a function to `check_cases` or `check_single_case`. The function reads one case, then reads
one whole answer, and only then states its rules. It runs on the expected answer first, and then on the
program's. A case passes if its tokens equal the expected ones, or if it obeys the rules and is as good as the
expected answer. Both outputs are read in lower case, unless the checker passes `keeps_case`.

A generated test may break its statement, and so may its expected answer. An answer may therefore break a
`forbid` rule as often as the expected one does. No other rule is ever waived. If the rules cannot decide,
only the expected answer passes.

This file and a checker are loaded as one text, so a checker must not redefine a name from here. That text runs
anew for every test, so this file imports nothing slow.
"""

from __future__ import annotations

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    Check = Callable[["Reader", "Answer"], None]

ILLEGAL_TEST = "the answer differs from the expected one, and the test breaks the statement's rules"
# No right output has this many tokens more than the expected one. Splitting 64 MiB would exhaust the memory.
_EXTRA_TOKENS_MAX = 2_000_000
_INTEGER_LENGTH_MAX = 40


class WrongAnswer(Exception):
    """The answer breaks a rule. The argument is the reason that the user sees."""


class NoSolution(Exception):
    """The answer says that the case has no solution."""


class Reader:
    """Reads tokens in order, and raises `EOFError` if too few are left. A negative count reads nothing."""

    end_reason = ILLEGAL_TEST

    def __init__(self, tokens: list[bytes]) -> None:
        self.tokens = tokens
        self.position = 0
        # The first token that should have been an integer. It reads as 0, so that the case's end is found.
        self.junk = b""

    def take(self, count: int) -> list[bytes]:
        start = self.position
        end = start + count if count > 0 else start
        if end > len(self.tokens):
            raise EOFError(self.end_reason)
        self.position = end
        return self.tokens[start:end]

    def word(self) -> str:
        return self.take(1)[0].decode("latin-1")

    def integer(self) -> int:
        return self._parse(self.take(1)[0])

    def integers(self, count: int) -> list[int]:
        return [
            int(token) if token.isdigit() and len(token) <= _INTEGER_LENGTH_MAX else self._parse(token)
            for token in self.take(count)
        ]

    def rows(self, count: int, width: int) -> list[tuple[int, ...]]:
        values = iter(self.integers(count * width))
        return list(zip(*[values] * width))

    def _parse(self, token: bytes) -> int:
        if len(token) <= _INTEGER_LENGTH_MAX and _is_integer(token):
            return int(token)
        self.junk = self.junk or token
        return 0


class Answer(Reader):
    """Reads an output, and records how good the current case's answer is."""

    end_reason = "the output ends too early"
    costs: dict[str, int]
    offenders: dict[str, list[int]]

    def skip(self, word: bytes) -> bool:
        """Consumes the next token if it is `word`, and returns whether it was."""
        is_next = self.tokens[self.position : self.position + 1] == [word]
        self.position += is_next
        return is_next

    def says_yes(self) -> bool:
        """Reads YES or NO, in any letter case."""
        word = self.word().lower()
        require(word in ("yes", "no"), "the answer starts with neither YES nor NO")
        return word == "yes"

    def count(self) -> int:
        count = self.integer()
        require(count >= 0, "a count is negative")
        return count

    def minimize(self, value: int, name: str) -> None:
        """Demands that `value` is at most the expected answer's."""
        self.costs[name] = value

    def maximize(self, value: int, name: str) -> None:
        """Demands that `value` is at least the expected answer's."""
        self.costs[name] = -value

    def forbid(self, offenders: list[int], reason: str) -> None:
        """Allows only as many offenders as the expected answer has. The first replaces `{}` in `reason`."""
        self.offenders[reason] = offenders


def require(condition: bool, reason: str) -> None:
    if not condition:
        raise WrongAnswer(reason)


def require_legal(condition: bool) -> None:
    """States what the rules assume about the input. Without it, only the expected answer passes."""
    require(condition, ILLEGAL_TEST)


def is_permutation(values: list[int]) -> bool:
    return sorted(values) == list(range(1, len(values) + 1))


def check_cases(check: Check, *, keeps_case: bool = False) -> None:
    """Judges a test whose input starts with the number of cases."""
    test, output, expected = open_test(keeps_case=keeps_case)
    count = test.integer() if test.tokens else 0
    _check_all(check, test, output, expected, count, "case {}: ")


def check_single_case(check: Check, *, keeps_case: bool = False) -> None:
    test, output, expected = open_test(keeps_case=keeps_case)
    _check_all(check, test, output, expected, 1, "")


def open_test(*, keeps_case: bool = False) -> tuple[Reader, Answer, Answer]:
    """Returns the input, the output and the expected output. Exits if the output is that one, or is empty."""
    test, output, expected = map(_read_file, sys.argv[1:4])
    if not keeps_case:
        output, expected = output.lower(), expected.lower()

    expected_tokens = expected.split()
    output_tokens = output.split(None, len(expected_tokens) + _EXTRA_TOKENS_MAX)
    if output_tokens == expected_tokens:
        sys.exit(0)
    if not output_tokens:
        sys.exit("the output is empty")
    return Reader(test.split()), Answer(output_tokens), Answer(expected_tokens)


def parse_float(token: bytes) -> float:
    """Returns NaN, which is close to nothing, unless the token is a decimal number."""
    is_decimal = not token.translate(None, b"0123456789+-.eE")
    try:
        return float(token if is_decimal else "nan")
    except ValueError:
        return float("nan")


def _check_all(check: Check, test: Reader, output: Answer, expected: Answer, count: int, label: str) -> None:
    has_copied_fault = False
    for number in range(1, count + 1):
        case_start, expected_start = test.position, expected.position
        expected_fault = _find_fault(check, test, expected)
        expected_tokens = expected.tokens[expected_start : expected.position]
        output_end = output.position + len(expected_tokens)

        if isinstance(expected_fault, EOFError):
            # The case or its expected answer is incomplete, so the later expected answers are unknown.
            if output.tokens[output.position :] == expected.tokens[expected_start:]:
                return
            expected.position = len(expected.tokens)
        elif output.tokens[output.position : output_end] == expected_tokens:
            output.position = output_end
            has_copied_fault |= isinstance(expected_fault, WrongAnswer)
            continue

        test.position = case_start
        fault = _find_fault(check, test, output)
        reason = _explain(fault, expected_fault) if fault else _compare(output, expected, expected_fault)
        if reason:
            sys.exit(label.format(number) + reason)

    # The expected output may go on after the last case. If it broke a rule, that may be part of its answer.
    surplus = output.tokens[output.position :]
    if (surplus or has_copied_fault) and surplus != expected.tokens[expected.position :]:
        sys.exit("the output goes on after the last answer" if surplus else output.end_reason)


def _find_fault(check: Check, test: Reader, answer: Answer) -> Exception | None:
    """Runs `check` on the next case and the next answer. Returns why the answer is not a solution."""
    test.junk = answer.junk = b""
    answer.costs, answer.offenders = {}, {}
    fault = None
    try:
        check(test, answer)
    except (WrongAnswer, NoSolution) as error:
        fault = error.with_traceback(None)
    except EOFError as error:
        return error.with_traceback(None)

    if test.junk or answer.junk:
        answer.costs, answer.offenders = {}, {}
        token = repr(answer.junk[:20])[1:]
        return WrongAnswer(ILLEGAL_TEST if test.junk else f"a token is not a valid integer: {token}")
    return fault


def _explain(fault: Exception, expected_fault: Exception | None) -> str:
    if not isinstance(fault, NoSolution):
        return str(fault)
    if isinstance(expected_fault, NoSolution):
        return "there is indeed no solution, but the answer differs from the expected one"
    return "the answer says that there is no solution, but the expected output has one"


def _compare(output: Answer, expected: Answer, expected_fault: Exception | None) -> str:
    """Returns why a solution is worse than the expected answer, or an empty string if it is not."""
    for reason, offenders in output.offenders.items():
        if len(offenders) > len(expected.offenders.get(reason, ())):
            return reason.format(offenders[0])

    if isinstance(expected_fault, NoSolution):
        return ""
    for name, cost in output.costs.items():
        if name not in expected.costs:
            return ILLEGAL_TEST
        if cost > expected.costs[name]:
            return f"{name} is {abs(cost)}, but the optimum is {abs(expected.costs[name])}"
    return ""


def _read_file(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def _is_integer(token: bytes) -> bool:
    return token.isdigit() or (token[:1] in b"+-" and token[1:].isdigit())


# In the joined text, this lets the checker's `from checker_prelude import ...` find the names above.
sys.modules.setdefault("checker_prelude", sys.modules[__name__])
