#!/bin/sh
# Builds `program` from the files below `src/`, with the language's `compile_functions` in built_in.toml.
# The arguments are the language, the answer's file or nothing, the entry point, and the package's own sources.
# Status 70 means that those sources are at fault, and not the answer.
# shellcheck disable=SC2086,SC2153,SC2154
language=$1 answer=$2 entry=$3
shift 3

# Ends a failed build. Where the package's sources cannot be compiled without the answer, a wrong answer causes errors in
# them too. They are therefore at fault only if the files in the arguments have a syntax error.
assign_fault() {
    check_syntax "$@" >/dev/null 2>&1 || exit 70
    exit 1
}

case $language in
c | cpp)
    objects='' count=0
    add_object() {
        count=$((count + 1))
        objects="$count.o $objects"
        make_object "$1" $count.o
    }

    for source; do
        add_object "$source" || exit 70
    done
    test -z "$answer" || add_object "$answer"
    make_program $STATIC $objects || make_program $objects 2>/dev/null
    ;;
go)
    make_archive "$answer" "$@" || assign_fault "$@"
    make_program
    ;;
java)
    mkdir classes
    make_program . "$entry" -sourcepath src "$answer" "$@" || assign_fault "$@"
    ;;
pypy3)
    # Only these two files are certain to run.
    test -z "$answer" || check_syntax "$answer"
    check_syntax "$entry" || exit 70
    # This script unpacks and starts the program.
    cp main.py program
    ;;
rust)
    if ! make_program "$entry"; then
        test "$entry" != "$answer" || exit 1
        # Other files may be fragments for `include!`.
        assign_fault "$entry"
    fi
    ;;
*)
    echo "this worker cannot add code to a program in $language"
    exit 70
    ;;
esac
