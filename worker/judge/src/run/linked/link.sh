#!/bin/sh
# Builds `program` from the files below `src/`, with the variables of a toolchain's probe.
# The arguments are the language, the answer's file or nothing, the entry point, and the package's own sources.
# Status 70 means that those sources are at fault, and not the answer.
# shellcheck disable=SC2086,SC2153,SC2154
language=$1 answer=$2 entry=$3
shift 3

# Ends a failed build. Where the package's sources cannot be compiled without the answer, a wrong answer causes errors in
# them too. They are therefore at fault only if the command in the arguments, which checks their syntax, fails.
assign_fault() {
    "$@" >/dev/null 2>&1 || exit 70
    exit 1
}

case $language in
c | cpp)
    if test "$language" = c; then
        flags="-x c -O2 -DONLINE_JUDGE -fsigned-char -ffp-contract=off -std=gnu17"
        other_standards=
    else
        flags=$FLAGS
        other_standards="gnu++17 gnu++2b"
    fi

    objects='' count=0
    compile() {
        count=$((count + 1))
        objects="$count.o $objects"
        "$COMMAND" $flags ${PREPARED:+"-I$PREPARED"} -fmax-errors=5 -w -c "$1" -o $count.o && return
        for standard in $other_standards; do
            "$COMMAND" $flags -std=$standard -fmax-errors=1 -w -c "$1" -o $count.o 2>/dev/null && return
        done
        return 1
    }

    for source; do
        compile "$source" || exit 70
    done
    test -z "$answer" || compile "$answer"
    "$COMMAND" -s $STATIC $objects -o program -lm -lpthread ||
        "$COMMAND" -s $objects -o program -lm -lpthread 2>/dev/null
    ;;
go)
    compile() { "$TOOLS/compile" -p main -complete -importcfg "$PREPARED/imports" -pack -o main.a "$@"; }
    parse() { ! compile "$@" | grep -q ': syntax error: '; }

    compile "$answer" "$@" || assign_fault parse "$@"
    "$TOOLS/link" -s -w -buildmode=exe -importcfg "$PREPARED/imports" -o program main.a
    ;;
java)
    export LC_ALL=C.UTF-8
    short="-J-XX:+UseSerialGC -J-XX:TieredStopAtLevel=1"
    compile() { "$JAVA/bin/javac" $short -nowarn -encoding UTF-8 -d classes "$@"; }
    parse() {
        syntax_error='compiler\.err\.(expected|illegal\.(char|start)|not\.stmt|premature\.eof|preview\.feature|unclosed)'
        ! compile -XDrawDiagnostics "$@" 2>&1 | grep -qE "$syntax_error"
    }

    mkdir classes
    compile -sourcepath src "$answer" "$@" || assign_fault parse "$@"
    "$JAVA/bin/jar" $short --create --no-compress --file program --main-class "$entry" -C classes .
    ;;
pypy3)
    parse() {
        "$PYPY" -S -c 'import sys; sys.tracebacklimit = 0; path = sys.argv[1]; compile(open(path, "rb").read(), path, "exec")' "$1"
    }

    # Only these two files are certain to run.
    test -z "$answer" || parse "$answer"
    parse "$entry" || exit 70
    # This script unpacks and starts the program.
    cp main.py program
    ;;
rust)
    compile() {
        "$RUST/bin/rustc" --edition="$1" -O --cfg ONLINE_JUDGE --cfg online_judge -Awarnings -Cstrip=symbols \
            -Clinker="$LINKER" $STATIC "$entry" -o program
    }
    # A crate that is configured out is only parsed. Other files may be fragments for `include!`.
    parse() {
        test "$entry" != "$answer" || return 0
        for edition in 2021 2024; do
            { echo '#![cfg(any())]' && sed '1s,^#!/,//,' "$entry"; } |
                "$RUST/bin/rustc" --edition=$edition --crate-type=lib --emit=metadata - && return
        done
    }

    compile 2021 || compile 2024 2>/dev/null || assign_fault parse
    ;;
*)
    echo "this worker cannot add code to a program in $language"
    exit 70
    ;;
esac
