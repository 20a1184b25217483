"""1619_F: an answer seats all players evenly in each game, and shares the larger tables evenly among them."""

from checker_prelude import Answer, Input, Reader, check_cases, is_permutation, require, require_legal


def check(case: Reader, answer: Answer) -> None:
    size, table_count, game_count = case.integers(3)
    tables = [answer.integers(answer.count()) for _ in range(table_count * game_count)]

    require_legal(min(size, table_count, game_count) >= 1)
    for start in range(0, len(tables), table_count):
        players = [player for table in tables[start : start + table_count] for player in table]
        require(len(players) == size and is_permutation(players), "a game does not seat each player once")

    small_size = size // table_count
    large_size = (size + table_count - 1) // table_count
    large_games = [0] * size
    for table in tables:
        require(small_size <= len(table) <= large_size, "a table has too few or too many players")
        if len(table) == large_size:
            for player in table:
                large_games[player - 1] += 1

    is_fair = max(large_games) - min(large_games) <= 1
    require(is_fair, "two players' numbers of games at a large table differ by more than 1")


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        size, table_count, game_count = test.row(n=(2, 200_000), m=(1, 10**5), k=(1, 10**5))
        test.require_between("m", table_count, 1, size // 2)
        test.add_to_total("n * k", size * game_count, 200_000)


check_cases(check, validate)
