"""1591_E: each answer is a value that can come k-th by frequency on the path to the root, or -1 if none can.

A test may have a million cases, which is too many for `check_cases`. So this checker applies the same rule to
each question, and examines only the disputed ones, whose answer differs from the expected one.
"""

from array import array

from checker_prelude import ILLEGAL_TEST, Input, Reader, WrongAnswer, open_test, reject, require_legal

# A longer number overflows anyway, and `int` would be slow for a very long one.
NUMBER_LENGTH_MAX = 40


def main() -> None:
    test, output, expected = open_test(validate)
    numbers = read_numbers(test)
    answers = read_disputed_answers(output.tokens, expected.tokens)
    question_count, is_complete = check_all_cases(numbers, answers)

    # If the expected output has more or fewer answers than the input has questions, either number is fine.
    if any(answer is not None for answer in answers[question_count:]):
        reject("the output goes on after the last answer" if is_complete else ILLEGAL_TEST, validate)
    if len(answers) != len(expected.tokens) and not (is_complete and len(answers) == question_count):
        reject("the output does not have one answer for each question", validate)


def read_numbers(test: Reader) -> "array[int]":
    """Returns the input as an array, whose compactness speeds up the walk over a large tree."""
    try:
        return array("i", (int(token[:NUMBER_LENGTH_MAX]) for token in test.tokens or [b"0"]))
    except (ValueError, OverflowError):
        reject(ILLEGAL_TEST, validate)


def read_disputed_answers(tokens: "list[bytes]", expected_tokens: "list[bytes]") -> "list[int | None]":
    """Returns the program's answers, with None for each that equals the expected one."""
    matches = [token == expected_token for token, expected_token in zip(tokens, expected_tokens)]
    matches += [False] * (len(tokens) - len(matches))

    reader = Reader([b"0" if is_same else token for token, is_same in zip(tokens, matches)])
    answers = reader.integers(len(tokens))
    if reader.junk:
        reject("an answer is not a valid integer", validate)
    return [None if is_same else answer for answer, is_same in zip(answers, matches)]


def check_all_cases(numbers: "array[int]", answers: "list[int | None]") -> "tuple[int, bool]":
    """Returns the number of questions in the cases that can be read, and whether all cases can."""
    start = 1
    asked = 0
    for number in range(1, numbers[0] + 1):
        if start + 2 > len(numbers):
            return asked, False
        size, question_count = numbers[start], max(numbers[start + 1], 0)
        end = start + 1 + 2 * size + 3 * question_count
        if size < 1 or end > len(numbers):
            return asked, False

        case_answers = answers[asked : asked + question_count]
        if case_answers.count(None) < len(case_answers):
            try:
                check_case(size, numbers[start + 2 : end], case_answers)
            except WrongAnswer as error:
                reject(f"case {number}: {error}", validate)
        start = end
        asked += question_count
    return asked, True


def check_case(size: int, numbers: "array[int]", answers: "list[int | None]") -> None:
    """Walks the tree. `numbers` holds the values, the parents and the questions, as the input does."""
    # Each vertex has a linked list of its disputed questions and then its children. An item is the index at
    # which `numbers` names the vertex, and 0 ends the list.
    first_question = 2 * size - 1
    disputes = [first_question + 3 * index for index, answer in enumerate(answers) if answer is not None]
    first_items = array("i", [0]) * (size + 1)
    next_items = array("i", [0]) * len(numbers)
    for item in (*range(size, first_question), *disputes):
        vertex = numbers[item]
        if 1 <= vertex <= size:
            next_items[item] = first_items[vertex]
            first_items[vertex] = item

    frequencies: dict[int, int] = {}
    # How many values occur at least that many times on the current path.
    at_least = [0] * (size + 2)
    checked_count = 0
    # A negative vertex is one that the walk leaves.
    stack = [1]
    while stack:
        vertex = stack.pop()
        value = numbers[abs(vertex) - 1]
        frequency = frequencies.get(value, 0)
        if vertex < 0:
            at_least[frequency] -= 1
            frequencies[value] = frequency - 1
            continue
        at_least[frequency + 1] += 1
        frequencies[value] = frequency + 1

        stack.append(-vertex)
        item = first_items[vertex]
        while item >= first_question:
            index = (item - first_question) // 3
            answer = answers[index] or 0
            minimum, rank = numbers[item + 1], numbers[item + 2]
            if not is_right(answer, frequencies.get(answer, 0), minimum, rank, at_least):
                raise WrongAnswer(f"{answer} is not a possible answer to question {index + 1}")
            checked_count += 1
            item = next_items[item]
        while item:
            stack.append(item - size + 2)
            item = next_items[item]

    require_legal(checked_count == len(disputes))


def is_right(answer: int, frequency: int, minimum: int, rank: int, at_least: "list[int]") -> bool:
    minimum = max(minimum, 1)
    length = at_least[minimum] if minimum < len(at_least) else 0
    if length < rank:
        return answer == -1
    return frequency >= minimum and length - at_least[frequency] < rank <= length - at_least[frequency + 1]


def validate(test: Input) -> None:
    for _ in test.cases(10**6):
        size, question_count = test.row(n=(1, 10**6), q=(1, 10**6))
        test.array("a_i", size, 1, size)
        parents = test.array("p_i", size - 1, 1, size)
        test.require_connected(size, enumerate(parents, 2))
        test.rows(question_count, v=(1, size), l=(1, size), k=(1, size))


main()
