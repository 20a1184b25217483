#: tests
#: record
def _EvalPlus():
    """The class that compares a function with the reference solution as EvalPlus 0.3 does."""
    # The function under test is in this module, and may have the name of a built-in one.
    import json
    import marshal
    from builtins import abs, all, bool, complex, enumerate, float, hasattr, int, isinstance, len, list, map, max
    from builtins import min, next, round, set, str, sum, tuple, type, zip
    from itertools import starmap
    from time import thread_time

    sets = {
        "similar_elements", "find_char_long", "common_in_nested_lists", "extract_singly", "larg_nnum",
        "intersection_array", "find_dissimilar", "Diff",
    }
    not_none = {"check_str", "text_match_three", "text_starta_endb"}

    # Results that take this long are kept for later programs, up to so many bytes for each test.
    kept_seconds_min, kept_bytes_max = 0.0002, 256 << 10
    module = globals()

    class EvalPlus:
        def __init__(self, suite, name, reference, atol, shape):
            names = {"__name__": "reference"}
            exec(compile(reference, "reference", "exec"), names)
            self.reference, self.suite, self.name, self.atol = names[name], suite, name, atol
            self.shape = eval(shape, {})
            # A test begins with the limit that the user has chosen for each call, if any.
            self.call_seconds = module.get("_call_seconds") or 4.0

        def check(self, candidate, inputs):
            known = marshal.loads(module["_recorded"]) if module["_recorded"] else {}
            quick = []
            # Each function gets arguments of its own, since it may change them.
            for place, (arguments, copy) in enumerate(zip(self.read(inputs), self.read(inputs))):
                if place in known:
                    expected, seconds = marshal.loads(known[place])
                else:
                    start = thread_time()
                    expected, seconds = self.reference(*copy), thread_time() - start
                    if seconds >= kept_seconds_min:
                        self.keep(known, place, (expected, seconds))
                quick.append((place, arguments, expected, seconds))
                if seconds > 0.001 or len(quick) == 128:
                    self.compare(candidate, quick)
                    quick = []
            self.compare(candidate, quick)

        def compare(self, candidate, calls):
            inputs = [call[1] for call in calls]
            # Only the stub of a separate task has this method.
            values = candidate.starmap(inputs) if hasattr(candidate, "starmap") else starmap(candidate, inputs)
            for place, arguments, expected, seconds in calls:
                module["_call_seconds"] = max(self.call_seconds, 4 * seconds) + self.passing_seconds(expected)
                assert self.agrees(next(values), expected, arguments), "input %d" % place

        def passing_seconds(self, value):
            """An allowance for passing a result of this size from one process to the other."""
            cells = 1
            while isinstance(value, (list, tuple)) and value:
                cells, value = cells * len(value), value[0]
            return min(cells * 3e-7, 60)

        def keep(self, known, place, result):
            """Leaves out a result that is too long or unequal to its stored form."""
            # Each entry has a key and a head of five bytes each.
            room = kept_bytes_max - (len(module["_recorded"]) or 2) - 10
            if hasattr(result[0], "__len__") and len(result[0]) > room:
                return
            try:
                stored = marshal.dumps(result)
            except ValueError:
                return
            if len(stored) <= room and marshal.loads(stored) == result:
                known[place] = stored
                module["_recorded"] = marshal.dumps(known)

        def read(self, inputs):
            return map(self.shape, json.loads(inputs))

        def agrees(self, value, expected, arguments):
            if self.suite == "humaneval" and self.name == "find_zero":
                return abs(sum(factor * value**power for power, factor in enumerate(*arguments))) <= self.atol
            is_same = value == expected
            if self.suite == "mbpp":
                if self.name == "are_equivalent":
                    is_same = True
                elif self.name == "sum_div":
                    is_same = is_same or value == 0
                elif self.name == "surface_Area":
                    is_same = is_same or abs(value - self.surface(*arguments)) <= self.atol
                elif self.name == "digit_distance_nums":
                    is_same = is_same or value == self.digit_distance(*arguments)
                elif self.name in sets:
                    is_same = set(value) == set(expected)
                elif self.name in not_none:
                    expected = expected is not None
                    is_same = (value if isinstance(value, bool) else value is not None) == expected
            # The tolerance stays for the inputs that follow, as there.
            if self.atol == 0 and self.is_floats(expected):
                self.atol = 1e-6
            if is_same or self.atol == 0:
                return is_same
            shape = self.size(expected)
            is_alike = type(value) is type(expected) and shape and shape == self.size(value)
            return is_alike and self.is_close(value, expected)

        def is_floats(self, value):
            if isinstance(value, (list, tuple)):
                return bool(value) and all(isinstance(item, float) for item in value)
            return isinstance(value, float)

        def size(self, value):
            """The lengths of a regular array of numbers, and a 1; None for anything else."""
            if isinstance(value, (list, tuple)):
                sizes = {self.size(item) for item in value} or {(1,)}
                size = sizes.pop()
                return None if sizes or size is None else (len(value), *size)
            return (1,) if isinstance(value, (int, float, complex)) else None

        def is_close(self, value, expected):
            if isinstance(expected, (list, tuple)):
                return all(map(self.is_close, value, expected))
            return value == expected or abs(value - expected) <= self.atol + 1e-7 * abs(expected) < float("inf")

        def surface(self, edge, height):
            slant = ((edge / 2) ** 2 + height**2) ** 0.5
            return round(edge**2 + 2 * edge * slant)

        def digit_distance(self, left, right):
            left, right = str(left), str(right)
            width = max(len(left), len(right))
            return sum(abs(int(a) - int(b)) for a, b in zip(left.zfill(width), right.zfill(width)))

    return EvalPlus


_EvalPlus = _EvalPlus()
