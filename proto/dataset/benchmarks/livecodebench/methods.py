def _result(value: object) -> object:
    return list(value) if isinstance(value, tuple) else value
