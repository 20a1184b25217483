def _keyed(value: object) -> object:
    try:
        return {int(key): item for key, item in value.items()}  # type: ignore[attr-defined]
    except (AttributeError, ValueError):
        return value
def _arguments(values: list) -> list:
    return [_keyed(values[0]), *values[1:]] if values else values
class _Expected:
    def __init__(self, value: object) -> None:
        first = value[:1] if isinstance(value, list) else []
        self.any = [_keyed(item) for item in [value, *first]]
    def __eq__(self, result: object) -> bool:
        if isinstance(result, tuple):
            result = list(result)
        if isinstance(result, list) and result and isinstance(result[0], tuple):
            return result in self.any or [list(item) for item in result] in self.any
        return result in self.any
