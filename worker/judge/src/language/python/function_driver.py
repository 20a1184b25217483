# Runs a harness, then `main.py` in the same module, and then one case, a piece of code that calls a function of it. Given
# to `python -c`. Its arguments are the modules to import and, if there is a harness, the length of that in bytes.
# Standard input is a line and then the case. The line has two fields between spaces: a word that is this run's own and,
# in hexadecimal, the function's name.
# `Solution.f` names the method `f` of an object of that class or, in a program without the class, the function `f`.
#
# A line `#: program` in a case parts its setup, which runs between the harness and the program, from its code.
#
# The program gets neither standard input nor standard output. The real output begins with `+` once a harness has run. At
# the end it has, behind the word, what the case came to: `passed`, or `wrong` where its own assertion failed, and on
# further lines the value on the assertion's left side; or `invalid` where the harness, the setup or compiling the
# case failed, and then the reason. Without such a line the program ended before its case did, whatever its exit status.
#
# With ROUNDHOUSE_ZYGOTE, the directory of `zygote.py` and `harness.py`, this is a fork server. It forks before it has run
# the harness, or read anything of a program or a case. Without it, the harness comes first on standard input. All else
# is the same.
def drive():
    import _ast
    import gc
    import os
    import sys

    # Kept under names of this function: the program may put others in their places.
    run, value_of, part_of, is_a, any_class = exec, eval, getattr, isinstance, type
    any_error, assertion_error = BaseException, AssertionError
    write, leave, stderr, modules = os.write, os._exit, sys.stderr, sys.modules
    process, code_of = os.getpid, compile
    _, imports, *harness_bytes = sys.argv
    sys.argv[:] = ["main.py"]
    module = type(sys)("main")
    module.__file__ = "main.py"
    modules["main"] = module
    names = module.__dict__

    def connect(directory):
        sys.path.insert(0, directory)
        known = set(modules)
        import zygote

        del sys.path[0]
        zygote.forget(directory)
        for name in set(modules) - known:
            del modules[name]
        return zygote.Link()

    def read_all(file):
        with open(file, "rb", 0, closefd=file != 0) as opened:
            return opened.readall()

    def run_harness():
        # Returns the reason if it fails.
        if not harness or is_a(harness, str):
            return harness
        names["_recorded"] = b""
        try:
            run(harness, names)
        except any_error as error:
            trace = error.__traceback__.tb_next
            return ascii(error) + (" in line %d" % trace.tb_lineno if trace else "")
        if process() != own:
            leave(1)

    def prepare(setup):
        try:
            run(compile(setup, "case", "exec", dont_inherit=True), names)
        except any_error as error:
            return ascii(error)

    def split(text):
        # The two fields, the setup and the code. Both keep their line numbers, so that a report names the right ones.
        # With `#: program`, these continue the lines of the harness.
        head, _, case = text.partition(b"\n")
        word, name = head.split(b" ")
        fields = word, bytes.fromhex(name.decode()).decode()
        if case.startswith(b"#: program\n"):
            return (*fields, b"", harness_lines + case)
        before, line, after = case.partition(b"\n#: program\n")
        if not line:
            return (*fields, b"", case)
        return (*fields, harness_lines + before, harness_lines + b"\n" * (before.count(b"\n") + 2) + after)

    def compile_case(case):
        # A tree takes longer than the code, and only an assertion at the top level needs it.
        if case.startswith(b"assert") or b"\nassert" in case or b";" in case:
            case = with_left_side(compile(case, "case", "exec", _ast.PyCF_ONLY_AST, dont_inherit=True))
        return compile(case, "case", "exec", dont_inherit=True)

    def with_left_side(tree):
        # A last `assert CALL == VALUE` keeps what the call gave.
        last = tree.body and tree.body[-1]
        if not isinstance(last, _ast.Assert) or not isinstance(last.test, _ast.Compare):
            return tree
        left = last.test.left
        if len(last.test.ops) == 1 and isinstance(last.test.ops[0], _ast.Eq) and isinstance(left, _ast.Call):
            place = {name: getattr(left, name) for name in left._attributes}
            target = _ast.Name(id="__left", ctx=_ast.Store(), **place)
            last.test.left = _ast.NamedExpr(target=target, value=left, **place)
        return tree

    def tell(outcome):
        # A child of the program is not what is judged.
        if process() != own:
            leave(1)
        write(told, word + outcome)

    def function(name):
        owner, _, method = name.rpartition(".")
        if owner and owner not in names:
            return names[method]
        if is_a(names.get(owner), any_class):
            return method_of(names[owner], method)
        if name in names:
            return names[name]
        return value_of(code_of(name, "<function>", "eval", dont_inherit=True), names)

    def report(error, trace, case, file):
        import linecache
        import traceback

        lines = case.decode("utf-8", "replace").splitlines(True)
        linecache.cache["case"] = (len(case), None, lines, "case")
        traceback.print_exception(type(error), error, trace, file=file)
        file.flush()

    def fail(error):
        try:
            # The first frame is this file's.
            report(error, error.__traceback__ and error.__traceback__.tb_next, case, stderr)
        finally:
            leave(1)

    # Tracebacks that a model is shown name lines of the functions above, and recordings depend on these numbers.

    def method_of(kind, name):
        if "_new_objects" in names:
            return lambda *given, **named: part_of(kind(), name)(*given, **named)
        return part_of(kind(), name)

    def load_harness():
        # Its code or why it has none, and as many empty lines as it has lines.
        source = read_all(directory + "/harness.py") if directory else os.read(0, int(*harness_bytes))
        try:
            return compile(source, "harness", "exec", dont_inherit=True), b"\n" * source.count(b"\n")
        except any_error as error:
            return "%s: %s" % (type(error).__name__, ascii(str(error))[1:-1]), b""

    def rehearse():
        # What the interpreter sets up at the first uses of something is then there for every run.
        import io
        import linecache

        known, case = set(modules), b"assert f([1]) == []"
        for _ in range(10):
            read_all(os.devnull)
            try:
                own = {}
                run(compile(b"from collections import Counter\ndef f(a): return sorted(Counter(a))", "main.py", "exec"), own)
                run(compile_case(case), own)
            except assertion_error as error:
                report(error, error.__traceback__.tb_next, case, io.StringIO())
        linecache.clearcache()
        for name in set(modules) - known:
            del modules[name]

    # A server outlives the program, so it must import nothing from the program's directory.
    work = sys.path.pop(0)
    directory = os.environ.pop("ROUNDHOUSE_ZYGOTE", None)
    for name in imports.split():
        try:
            __import__(name)
        except ImportError:
            # The harness that needs it will fail.
            pass
    harness, harness_lines = load_harness() if harness_bytes else (None, b"")
    link = connect(directory) if directory else None
    numpy_random = modules.get("numpy.random")
    if link:
        rehearse()
        link.server_state = link.fork_per_run()
        if numpy_random:
            numpy_random.seed()
    sys.path.insert(0, work)
    if hasattr(gc, "freeze"):
        # The collector would copy the server's memory. From here on it also runs at the same times after every start.
        gc.freeze()

    own, told = process(), os.dup(1)
    text = read_all(0)
    nothing = os.open(os.devnull, os.O_RDWR)
    os.dup2(nothing, 0)
    os.dup2(nothing, 1)
    os.close(nothing)
    word, name, before, case = split(text)
    del text
    invalid = run_harness()
    if harness and not invalid:
        write(told, b"+")
    invalid = invalid or before and prepare(before)
    if invalid:
        tell(b" invalid\n" + invalid.encode())
        leave(0)

    # Compiled before the program runs, so that it cannot meddle; told of after it, so that it is judged first.
    try:
        program = compile(read_all("main.py"), "main.py", "exec", dont_inherit=True)
    except any_error as error:
        # Without a traceback, as where the interpreter itself finds it.
        import traceback

        stderr.write("".join(traceback.format_exception_only(type(error), error)))
        stderr.flush()
        leave(1)
    case_error = None
    try:
        code = compile_case(case)
    except any_error as error:
        case_error = error

    try:
        run(program, names)
        found = function(name)
        if names.get("candidate", found) is not found:
            # The program needs that name for something else.
            names = dict(names)
        names["candidate"] = found
    except any_error as error:
        fail(error)

    def fail_uncompiled(error):
        tell(b" invalid\n" + ascii("%s: %s" % (type(error).__name__, error))[1:-1].encode())
        fail(error)

    if case_error is not None:
        fail_uncompiled(case_error)
    # A case with this last line reports `printed` instead of `passed`, and then what it and its calls printed.
    printed = None
    if case.endswith(b"\n#: output\n"):
        import io

        printed = sys.stdout = io.TextIOWrapper(io.BytesIO(), "utf-8", "replace", write_through=True)
    try:
        run(code, names)
    except assertion_error as error:
        # An assertion of the program's own is no wrong answer.
        last = error.__traceback__
        while last.tb_next:
            last = last.tb_next
            if last.tb_frame.f_code.co_filename == "main.py":
                fail(error)
        tell(b" wrong\n")
        try:
            if last.tb_frame.f_code.co_name == "<module>" and "__left" in names:
                left = repr(names["__left"]).encode("utf-8", "replace")
                while left:
                    left = left[write(told, left):]
            report(error, error.__traceback__.tb_next, case, stderr)
        finally:
            leave(0)
    except any_error as error:
        # The runner of tests in pytest's form compiles their file.
        last = error.__traceback__.tb_next
        is_runners = last and last.tb_next and not last.tb_next.tb_next
        if is_runners and last.tb_next.tb_frame.f_code.co_filename == "<roundhouse pytest>" and is_a(error, SyntaxError):
            fail_uncompiled(error)
        fail(error)
    left = printed and printed.buffer and not printed.closed and printed.buffer.getvalue()
    tell(b" printed\n" if left else b" passed\n")
    while left:
        left = left[write(told, left):]
    leave(0)


drive()
