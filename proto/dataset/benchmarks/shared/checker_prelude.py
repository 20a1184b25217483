"""What the built-in checkers share: readers for a test, and the rule for a case.

A checker passes a function to `check_cases` or `check_single_case`. The function reads one case, then reads
one whole answer, and only then states its rules. It runs on the expected answer first, and then on the
program's. A case passes if its tokens equal the expected ones, or if it obeys the rules and is as good as the
expected answer. Both outputs are read in lower case, unless the checker passes `keeps_case`.

A generated test may break its statement, and so may its expected answer. An answer may therefore break a
`forbid` rule as often as the expected one does. No other rule is ever waived. If the rules cannot decide,
only the expected answer passes.

A checker may also pass a function that validates the whole input against the statement's constraints. It runs
only after a rejection, and never changes a verdict: the message then names the first broken constraint.

This file and a checker are loaded as one text, so a checker must not redefine a name from here. That text runs
anew for every test, so this file imports nothing slow.
"""

from __future__ import annotations

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence
    from typing import NoReturn

    Check = Callable[["Reader", "Answer"], None]
    Validate = Callable[["Input"], None]

ILLEGAL_TEST = "the answer differs from the expected one, and the test breaks the statement's rules"
# No right output has this many tokens more than the expected one. Splitting 64 MiB would exhaust the memory.
_EXTRA_TOKENS_MAX = 2_000_000
_INTEGER_LENGTH_MAX = 40
# Validating a larger input could use up the checker's time, and the verdict would be lost.
_VALIDATED_BYTES_MAX = 1 << 20


class WrongAnswer(Exception):
    """The answer breaks a rule. The argument is the reason that the user sees."""


class NoSolution(Exception):
    """The answer says that the case has no solution."""


class BrokenConstraint(Exception):
    """The input breaks a constraint of the statement. The argument says which."""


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


class Input:
    """Reads an input by lines, and raises `BrokenConstraint` where it differs from the statement.

    Blank lines are skipped. Names are the statement's, and bounds include both ends.
    """

    def __init__(self, text: bytes) -> None:
        self.lines = ((number, line) for number, line in enumerate(text.split(b"\n"), 1) if line.strip())
        self.totals: dict[str, int] = {}

    def cases(self, count_max: int) -> range:
        return range(self.integer("t", 1, count_max))

    def integer(self, name: str, low: int, high: int) -> int:
        return self.array(name, 1, low, high)[0]

    def array(self, name: str, count: int, low: int, high: int) -> list[int]:
        return [self.parse(name, token, low, high) for token in self.line(count)]

    def row(self, **bounds: tuple[int, int]) -> list[int]:
        """Reads a line that has one integer for each name."""
        tokens = self.line(len(bounds))
        return [self.parse(name, token, *bounds[name]) for name, token in zip(bounds, tokens)]

    def rows(self, count: int, **bounds: tuple[int, int]) -> list[list[int]]:
        return [self.row(**bounds) for _ in range(count)]

    def word(self, name: str, letters: bytes, length_min: int, length_max: int) -> bytes:
        word = self.line(1)[0]
        self.require_letters(name, word, letters)
        self.require_between(f"the length of {name}", len(word), length_min, length_max)
        return word

    def line(self, token_count: int) -> list[bytes]:
        if token_count == 0:
            return []
        number, line = next(self.lines, (0, b""))
        self.require(number > 0, "the input ends too early")

        tokens = line.split()
        self.require_between(f"the number of values in line {number}", len(tokens), token_count, token_count)
        return tokens

    def parse(self, name: str, token: bytes, low: int, high: int) -> int:
        if len(token) > _INTEGER_LENGTH_MAX or not _is_integer(token):
            raise BrokenConstraint(f"{name} is {_quote(token)}, but must be from {low} to {high}")
        self.require_between(name, int(token), low, high)
        return int(token)

    def add_to_total(self, name: str, value: int, total_max: int) -> None:
        """Bounds the sum of `name` over all cases."""
        self.totals[name] = self.totals.get(name, 0) + value
        self.require(self.totals[name] <= total_max, f"the sum of {name} exceeds {total_max}")

    def require(self, condition: bool, fault: str) -> None:
        if not condition:
            raise BrokenConstraint(fault)

    def require_between(self, name: str, value: int, low: int, high: int) -> None:
        if not low <= value <= high:
            allowed = str(low) if low == high else f"from {low} to {high}"
            raise BrokenConstraint(f"{name} is {value}, but must be {allowed}")

    def require_letters(self, name: str, word: bytes, letters: bytes) -> None:
        others = word.translate(None, letters)
        self.require(
            not others, f"{name} contains {_quote(others[:1])}, which is not in {letters.decode()!r}"
        )

    def require_distinct(self, name: str, values: Sequence[object]) -> None:
        self.require(len(set(values)) == len(values), f"{name} are not distinct")

    def require_connected(self, size: int, edges: Iterable[Sequence[int]]) -> None:
        """The nodes are 1 to `size`, and an edge starts with its two ends."""
        neighbors: list[list[int]] = [[] for _ in range(size + 1)]
        for first, second, *_ in edges:
            neighbors[first].append(second)
            neighbors[second].append(first)

        reached = {1}
        stack = [1]
        while stack:
            new_nodes = set(neighbors[stack.pop()]) - reached
            reached |= new_nodes
            stack += new_nodes
        self.require(len(reached) == size, "the edges do not connect all nodes")


def require(condition: bool, reason: str) -> None:
    if not condition:
        raise WrongAnswer(reason)


def require_legal(condition: bool) -> None:
    """States what the rules assume about the input. Without it, only the expected answer passes."""
    require(condition, ILLEGAL_TEST)


def is_permutation(values: list[int]) -> bool:
    return sorted(values) == list(range(1, len(values) + 1))


def check_cases(check: Check, validate: Validate | None = None, *, keeps_case: bool = False) -> None:
    """Judges a test whose input starts with the number of cases."""
    test, output, expected = open_test(validate, keeps_case=keeps_case)
    count = test.integer() if test.tokens else 0
    _check_all(check, validate, test, output, expected, count, "case {}: ")


def check_single_case(check: Check, validate: Validate | None = None, *, keeps_case: bool = False) -> None:
    test, output, expected = open_test(validate, keeps_case=keeps_case)
    _check_all(check, validate, test, output, expected, 1, "")


def open_test(validate: Validate | None = None, *, keeps_case: bool = False) -> tuple[Reader, Answer, Answer]:
    """Returns the input, the output and the expected output. Exits if the output is that one, or is empty."""
    test, output, expected = map(_read_file, sys.argv[1:4])
    if not keeps_case:
        output, expected = output.lower(), expected.lower()

    expected_tokens = expected.split()
    output_tokens = output.split(None, len(expected_tokens) + _EXTRA_TOKENS_MAX)
    if output_tokens == expected_tokens:
        sys.exit(0)
    if not output_tokens:
        reject("the output is empty", validate)
    return Reader(test.split()), Answer(output_tokens), Answer(expected_tokens)


def reject(reason: str, validate: Validate | None, known_fault: str = "") -> NoReturn:
    """Exits with `reason`, and adds how the test breaks the statement: by `validate`, or else `known_fault`."""
    fault = _find_broken_constraint(validate) or known_fault
    if not fault:
        sys.exit(reason)
    if reason.endswith(ILLEGAL_TEST):
        sys.exit(f"{reason}: {fault}")
    sys.exit(f"{reason}; the test breaks the statement: {fault}")


def parse_float(token: bytes) -> float:
    """Returns NaN, which is close to nothing, unless the token is a decimal number."""
    is_decimal = not token.translate(None, b"0123456789+-.eE")
    try:
        return float(token if is_decimal else "nan")
    except ValueError:
        return float("nan")


def _check_all(
    check: Check,
    validate: Validate | None,
    test: Reader,
    output: Answer,
    expected: Answer,
    count: int,
    label: str,
) -> None:
    has_copied_fault = False
    # A wrong expected answer reveals what `validate` cannot see, such as a promised solution that is missing.
    test_fault = ""
    for number in range(1, count + 1):
        case_start, expected_start = test.position, expected.position
        expected_fault = _find_fault(check, test, expected)
        expected_tokens = expected.tokens[expected_start : expected.position]
        output_end = output.position + len(expected_tokens)
        if isinstance(expected_fault, WrongAnswer) or any(expected.offenders.values()):
            test_fault = "its expected output is not a right answer"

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
            reject(label.format(number) + reason, validate, test_fault)

    # The expected output may go on after the last case. If it broke a rule, that may be part of its answer.
    surplus = output.tokens[output.position :]
    if (surplus or has_copied_fault) and surplus != expected.tokens[expected.position :]:
        reason = "the output goes on after the last answer" if surplus else output.end_reason
        reject(reason, validate, test_fault)


def _find_broken_constraint(validate: Validate | None) -> str:
    text = _read_file(sys.argv[1])
    if validate is None or len(text) > _VALIDATED_BYTES_MAX:
        return ""

    test = Input(text)
    try:
        validate(test)
    except BrokenConstraint as error:
        return str(error)
    return "the input has too many lines" if next(test.lines, None) else ""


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
        token = _quote(answer.junk)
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


def _quote(token: bytes) -> str:
    return repr(token[:20])[1:]


def _is_integer(token: bytes) -> bool:
    return token.isdigit() or (token[:1] in b"+-" and token[1:].isdigit())


# In the joined text, this lets the checker's `from checker_prelude import ...` find the names above.
sys.modules.setdefault("checker_prelude", sys.modules[__name__])
