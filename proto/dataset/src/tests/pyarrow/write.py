"""Writes the files in this directory with pyarrow. Run it again after a change: `python write.py`."""

import json
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

HERE = Path(__file__).parent
MOMENT = datetime(2024, 5, 13, 1, 2, 3, tzinfo=UTC)
LONG = "a text of more than twelve bytes, é"
SAME = object()

# The name, the type, two values, and the JSON of these values. A third row has null in every column.
TYPES = [
    ("null", pa.null(), [None, None], SAME),
    ("bool", pa.bool_(), [False, True], SAME),
    ("int8", pa.int8(), [-128, 7], SAME),
    ("uint32", pa.uint32(), [2**32 - 1, 0], SAME),
    ("int64", pa.int64(), [-(2**63), 1], SAME),
    ("uint64", pa.uint64(), [2**64 - 1, 1], SAME),
    ("float16", pa.float16(), [1.5, -0.25], SAME),
    ("float32", pa.float32(), [0.1, float("inf")], SAME),
    ("float64", pa.float64(), [-2.5, float("nan")], SAME),
    ("decimal", pa.decimal128(9, 2), [Decimal("-0.05"), Decimal("12.34")], [-0.05, 12.34]),
    ("decimal256", pa.decimal256(50, 0), [Decimal(-7), Decimal(10**30)], [-7, 10**30]),
    ("string", pa.string(), ["", LONG], SAME),
    ("large_string", pa.large_string(), [LONG, ""], SAME),
    ("string_view", pa.string_view(), ["short", LONG], SAME),
    ("binary", pa.binary(), [b"a", b"b\xff"], ["a", "b\ufffd"]),
    ("large_binary", pa.large_binary(), [b"a", b"bc"], ["a", "bc"]),
    ("fixed_binary", pa.binary(2), [b"ab", b"cd"], ["ab", "cd"]),
    ("dictionary", pa.dictionary(pa.int8(), pa.string()), ["easy", "hard"], SAME),
    ("date32", pa.date32(), [date(1969, 12, 31), MOMENT.date()], ["1969-12-31", "2024-05-13"]),
    ("date64", pa.date64(), [date(1969, 12, 31), MOMENT.date()], ["1969-12-31", "2024-05-13"]),
    *[
        (unit, pa.timestamp(unit, zone), [MOMENT, None], ["2024-05-13T01:02:03Z", None])
        for unit, zone in [("s", None), ("ms", "UTC"), ("us", "Asia/Tokyo"), ("ns", None)]
    ],
    ("time", pa.time32("ms"), [time(0, 0, 1), time()], [1000, 0]),
    ("duration", pa.duration("s"), [timedelta(seconds=3), timedelta()], [3, 0]),
    ("list", pa.list_(pa.string()), [[], ["a", None, ""]], SAME),
    ("large_list", pa.large_list(pa.list_(pa.int32())), [[[1, 2], [], None, [3]], [[]]], SAME),
    ("list_view", pa.list_view(pa.int32()), [[1, 2], [3]], SAME),
    ("fixed_list", pa.list_(pa.list_(pa.int32(), 2)), [[[1, 2]], [[3, 4], [5, 6]]], SAME),
    ("one_field", pa.list_(pa.struct({"a": pa.int8()})), [[{"a": 1}, None, {"a": None}], []], SAME),
    (
        "struct",
        pa.struct({"a": pa.list_(pa.dictionary(pa.int32(), pa.string())), "b": pa.struct({"c": pa.bool_()})}),
        [{"a": ["x", "y", "x"], "b": None}, {"a": None, "b": {"c": True}}],
        SAME,
    ),
    ("map", pa.map_(pa.string(), pa.list_(pa.int8())), [{"k": [1], "l": None}, {}], SAME),
    ("number_map", pa.map_(pa.int8(), pa.string()), [{1: "a"}, {2: "b"}], SAME),
]


def problem(number):
    def texts(count):
        return [f"{number} {test} {'xy' * 30}\n" for test in range(count)]

    return {
        "name": f"p{number}",
        "description": f"Problem {number % 3}.",
        "public_tests": {"input": texts(1), "output": ["1\n"]},
        "generated_tests": {"input": texts(number % 4), "output": texts(number % 4)},
        "time_limit": {"seconds": 2, "nanos": 0} if number % 2 else None,
    }


def write_json(name, rows):
    (HERE / name).write_text("".join(json.dumps(row) + "\n" for row in rows))


def write_arrow(name, table, rows, new=pa.ipc.new_stream, **options):
    with new(HERE / name, table.schema, options=pa.ipc.IpcWriteOptions(**options)) as writer:
        writer.write_table(table, max_chunksize=rows)


def write_parquet(name, table, **options):
    pq.write_table(table, HERE / name, write_statistics=False, store_schema=False, **options)


def write_types():
    table = pa.table({name: pa.array([*values, None], kind) for name, kind, values, _ in TYPES})
    columns = {name: [*(values if shown is SAME else shown), None] for name, _, values, shown in TYPES}
    write_json("types.jsonl", [{name: column[row] for name, column in columns.items()} for row in range(3)])
    write_parquet("types.parquet", table)
    write_arrow("types.arrow", table, 3)

    # Parquet has none of these.
    tags, texts = pa.array([0, 1, 0], pa.int8()), pa.array(["a", "b", "c"])
    columns = {
        "sparse": pa.UnionArray.from_sparse(tags, [pa.array([1, 2, 3]), texts]),
        "dense": pa.UnionArray.from_dense(tags, pa.array([0, 0, 1], pa.int32()), [pa.array([1, 2]), texts]),
        "runs": pa.RunEndEncodedArray.from_arrays([2, 3], ["r", "s"]),
        "deltas": pa.chunked_array([pa.DictionaryArray.from_arrays([n], texts[: n + 1]) for n in range(3)]),
    }
    write_json("layouts.jsonl", pa.table(columns).to_pylist())
    write_arrow("layouts.arrow", pa.table(columns), 3, emit_dictionary_deltas=True)

    write_json("int96.jsonl", [{"moment": "2024-05-13T01:02:03Z"}])
    write_parquet("int96.parquet", pa.table({"moment": [MOMENT]}), use_deprecated_int96_timestamps=True)


def write_problems():
    rows = [problem(number) for number in range(12)]
    table = pa.Table.from_pylist(rows)
    write_json("problems.jsonl", rows)
    pages = {"data_page_size": 300, "write_batch_size": 3, "dictionary_pagesize_limit": 300}
    for codec in ["none", "snappy", "gzip", "brotli", "lz4", "zstd"]:
        write_parquet(f"problems.{codec}.parquet", table, compression=codec, **pages)
    plain = {"use_dictionary": False, "data_page_version": "2.0"}
    write_parquet("problems.v2.parquet", table, row_group_size=7, **plain, **pages)
    write_parquet("problems.delta.parquet", table, column_encoding={"name": "DELTA_BYTE_ARRAY"}, **plain)
    write_arrow("problems.stream.arrow", table, 5)
    write_arrow("problems.zstd.arrow", table, 7, compression="zstd")
    write_arrow("problems.lz4.arrow", table, 7, pa.ipc.new_file, compression="lz4")


write_types()
write_problems()
