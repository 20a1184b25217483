# Runs a batch: several cases of one function in one process. Imported by a fork server of `function_driver.py`.
#
# Every case gets an empty module, in which the program runs again. State could outlast that only in the interpreter or
# in a library, so a batch ends at code that names a way to change them. These rules are for honest programs and are no
# defence: a program that searches its interpreter can pass any case of a function anyway.
#
# Standard input is `batch`, and then the inputs of the driver, each behind a NUL. For each case that passes, the output
# has a line: its word, its CPU time and its elapsed time in microseconds. A batch ends at any other case without a line.
import ast
import builtins
import opcode
import sys
import time

# Modules that a program may import.
LIBRARIES = set(
    "__future__ array bisect cmath collections collections.abc copy datetime fractions functools heapq itertools json "
    "math operator re statistics string sys typing".split()
)
# Names that lead to state outside the program's module, besides those that `Batch` finds in the libraries.
STATEFUL = set(
    "FileIO attrgetter delattr eval exec getattr getstate globals input locals methodcaller open "
    "open_code quit register seed setattr setstate update_wrapper vars".split()
)
# Names that the other rules would exclude, and which lead to no such state.
HARMLESS = set(
    "__annotations__ __classcell__ __classdictcell__ __doc__ __eq__ __firstlineno__ __future__ __hash__ __init__ "
    "__lt__ __module__ __name__ __qualname__ __slots__ __static_attributes__ maxsize".split()
)
SETS_ATTRIBUTE = opcode.opmap["STORE_ATTR"], opcode.opmap["DELETE_ATTR"]


class Batch:
    """`names` are those of the program's module after the prelude. The functions are the driver's."""

    def __init__(self, names, split, function):
        self.names, self.split, self.function = names, split, function
        self.excluded = STATEFUL.union(vars(sys))
        for library in (LIBRARIES | {"random"}).intersection(sys.modules):
            for name, value in vars(sys.modules[library]).items():
                if name.startswith("_") or isinstance(value, (dict, list, set)):
                    self.excluded.add(name)
        self.first_names = dict(names, __builtins__=dict(vars(builtins), __import__=self.load))
        self.is_over = False

    def load(self, name, *more, **named):
        """The `__import__` of programs and cases."""
        if name not in LIBRARIES:
            # The program may catch the error.
            self.is_over = True
            raise SystemExit
        return __import__(name, *more, **named)

    def compile(self, source, file):
        """Its code. Ends the batch if it might leave state behind."""
        codes = [compile(source, file, "exec", dont_inherit=True)]
        sets_attribute = False
        for code in codes:
            codes += [constant for constant in code.co_consts if type(constant) is type(code)]
            sets_attribute |= any(map(code.co_code[::2].__contains__, SETS_ATTRIBUTE))
            for name in code.co_names:
                if (name in self.excluded or name.startswith("__")) and name not in HARMLESS:
                    raise SystemExit
        if sets_attribute and any(map(changes_other_object, ast.walk(ast.parse(source)))):
            raise SystemExit
        return codes[0]

    def passes(self, source, inputs):
        """Yields the line of each case, up to the first one that does not pass."""
        names, program = self.names, self.compile(source, "main.py")
        cpu, wall = time.process_time_ns(), time.monotonic_ns()
        # Not checked: it is the data set's own code, and the same for every case.
        first = self.split(inputs[0])[2]
        setup = compile(first, "case", "exec", dont_inherit=True)
        for text in inputs:
            word, name, before, case = self.split(text)
            if before != first:
                return
            code = self.compile(case, "case")
            names.clear()
            names.update(self.first_names)
            exec(setup, names)
            exec(program, names)
            names["candidate"] = self.function(name)
            exec(code, names)
            if self.is_over:
                return
            (cpu, wall), began = (time.process_time_ns(), time.monotonic_ns()), (cpu, wall)
            yield b"%s %d %d\n" % (word, (cpu - began[0]) // 1000, (wall - began[1]) // 1000)


def changes_other_object(node):
    """Whether it sets or deletes an attribute of something other than `self`."""
    is_change = isinstance(node, ast.Attribute) and not isinstance(node.ctx, ast.Load)
    return is_change and getattr(node.value, "id", None) != "self"
