//! Every layout of problems and of samples reads alike from a sheet and from JSON Lines.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use roundhouse_tests::fuzz::fuzz;

use super::*;
use crate::parse::parse;
use crate::rows::python;
use crate::samples::{SampleOptions, SampleSet};
use crate::value::{JsonObject, RowValue};

/// A row of each layout. `§` stands for a random text.
const PROBLEMS: &str = r#"
{"problem_id":1,"question":"§","input_output":{"inputs":[[1,"§"]],"outputs":[true],"fn_name":"f"},"solutions":["§","b"],"starter_code":null}
{"question":"§","input_output":{"inputs":["§"],"outputs":["2"]},"skill_types":[],"time_limit":"2 seconds","id":null}
{"task_id":"B/1","complete_prompt":"§","code_prompt":"§","test":"§","entry_point":"f","canonical_solution":"§"}
{"id":"a","description":"§","test_cases":[{"input":"§","output":""},{"input":"","output":"§"}],"checker":null,"time_limit":2000.0}
{"name":"a","description":"§","public_tests":{"input":["§","1"],"output":["§","2"]},"private_tests":null,"difficulty":7,"cf_rating":900,"cf_tags":["a","b"],"time_limit":{"seconds":2,"nanos":0}}
{"problem_id":"007","description":"§","all_test_cases":{"inputs":["§"],"outputs":["§"]},"time_limit":null}
{"id":"sample_0","code":"def f(x): return x","input":"[1, 2]","output":"[1, 2]"}
{"task_id":"H/0","prompt":"§","entry_point":"f","test":"def check(f): assert f()","canonical_solution":"§"}
{"task_id":"H/0","prompt":"§","entry_point":"f","test":"def check(f):\n for _ in enumerate(zip(inputs, results)): assert f()"}
{"task_id":"H/0","prompt":"§","entry_point":"f","test_case_list":["assert f(1)","assert f(2)"]}
{"task_id":3,"text":"§","test_list":["assert f(1)","assert f(2)","assert f(3)","assert f(404)"]}
{"task_id":"H/0","prompt":"§","suffix":"","entry_point":"f","test":"def check(f): assert f()","canonical_solution":" "}
{"task_id":"HumanEval/0","prompt":"§","entry_point":"f","canonical_solution":"§","base_input":[["§",null],[1,2]],"plus_input":null,"atol":0.5}
{"task_id":"Mbpp/2","prompt":"§","entry_point":"f","canonical_solution":"§","base_input":[[1]],"plus_input":[["§"]],"atol":0}
{"task_id":"CPP/0","prompt":"§","declaration":"§","buggy_solution":"§","canonical_solution":"§","entry_point":"f","test":"int main() {}"}
{"task_id":"a","prompt":"import re","entry_point":"Solution().f","test":"def check(f): assert f()","meta":{"query":"§"},"estimated_date":null,"completion":null}
{"question_id":"1","question_content":"§","public_test_cases":[{"input":"1","output":"2"}],"metadata":{"func_name":"f"},"contest_date":"2024-05-13"}
{"task_id":2,"text":"§","code":null,"test_list":["assert f(1)","assert f('a')"],"test_imports":null}
{"task_id":2,"prompt":"§","code":"§","test_list":["assert f(1)"],"test_imports":["import re","import os"],"test":"assert f(2)"}
{"name":"a","prompt":"§","tests":"}","stop_tokens":["\n}","§"],"language":"cpp"}
{"name":"a","prompt":"§","tests":"f();","stop_tokens":["\n}","§"],"language":"js"}
{"problem":null,"question":"§","inputs":["§","2"],"outputs":["§","4"]}
{"question":"§","inputs":"§","outputs":"§"}
{"question":"§","inputs":[[1,"§"],[2,""]],"outputs":[true,null],"fn_name":"f"}
{"prompt":[{"role":"user","content":"§"}],"reward_model":{"ground_truth":["assert f(1)","assert f(2)"]},"tests":3,"extra_info":{"reference":"§"}}
"#;

const SAMPLES: &str = r#"
{"task_id":2,"solution":"§","language":null,"code_list":null}
{"task_id":2.0,"completion":""}
{"task_id":2,"code":"['a']","patched":["import re"],"language":"cpp"}
{"question_id":"2","code_list":["§",""]}
{"task_id":2,"prompt":"§","completions":["§","b"]}
{"task_id":2,"prompt":"§","output":["f()\n","§"]}
{"task_id":2,"response":"[PYTHON]§"}
{"task_id":2,"reply":["f()\n","§"]}
{"task_id":2,"responses":["§","b"]}
{"task_id":2,"replies":"[PYTHON]§"}
{"doc":{"task_id":2},"filtered_resps":[["§","b"]]}
"#;

/// One way to save a row.
#[derive(Debug)]
struct SheetStyle {
    text: String,
    title: &'static str,
    delimiter: u8,
    write_heading: fn(&str) -> String,
    write_value: fn(&RowValue) -> String,
}

prop_compose! {
    fn styles()(
        pieces in vec(select(&["a", " ", ",", ";", "\t", "\n", "\"", "'", "[", "]", "\\", "题"]), 0..8),
        title in select(&["", "\u{feff}", "Week 3,,\n,,\n", "Tests\r\nName;Ann\r\n\r\n"]),
        delimiter in select(&b",;\t"[..]),
        write_heading in select(vec![str::to_owned as fn(&str) -> String, as_typed]),
        write_value in select(vec![RowValue::to_json as fn(&RowValue) -> String, python::value, as_numpy]),
    ) -> SheetStyle {
        let text = format!("0{}", pieces.concat());
        SheetStyle { text, title, delimiter, write_heading, write_value }
    }
}

fn as_typed(name: &str) -> String {
    name.replace('_', " ").to_uppercase()
}

fn as_numpy(value: &RowValue) -> String {
    let RowValue::List(items) = value else {
        return python::value(value);
    };
    let items: Vec<String> = items.iter().map(python::value).collect();
    format!("[{}]", items.join("\n "))
}

impl SheetStyle {
    /// Saves a row as JSON Lines and as a sheet.
    fn files(&self, row: &str) -> [TempDataFile; 2] {
        let text = RowValue::Text(self.text.clone()).to_json();
        let line = row.replace('§', &text[1..text.len() - 1]);
        let Ok(RowValue::Object(JsonObject(fields))) = parse(&line) else {
            panic!("expected an object: {line}");
        };

        let headings = fields.iter().map(|(name, _)| (self.write_heading)(name));
        let cells = fields.iter().map(|(_, value)| match value {
            RowValue::Null => String::new(),
            RowValue::Text(text) => text.clone(),
            other => (self.write_value)(other),
        });
        let mut sheet = csv::WriterBuilder::new()
            .delimiter(self.delimiter)
            .from_writer(Vec::from(self.title));
        sheet.write_record(headings).unwrap();
        sheet.write_record(cells).unwrap();

        [line.into_bytes(), sheet.into_inner().unwrap()].map(|bytes| TempDataFile::new(&bytes))
    }
}

#[test]
fn problems_read_alike() {
    let mut covered = BTreeSet::new();
    fuzz(6, &styles(), |style| {
        for row in PROBLEMS.trim().lines() {
            let benchmark = if row.contains("sample_0") {
                Benchmark::named("cruxeval").unwrap().for_variant("output")
            } else if row.contains("f(404)") {
                Benchmark::named("mbpp-et")
            } else if row.contains("test_case_list") {
                Benchmark::named("humaneval-et")
            } else {
                None
            };

            let [from_lines, from_sheet] = style.files(row).map(|file| {
                let loaded = load(&[file.path()], benchmark).expect(row);
                let layout = &loaded.info.layout;
                covered.insert(benchmark.map_or(layout.digest, |named| super::layout(&named.name, 0).digest));

                let head = &loaded.problems[0];
                let unpacked = loaded.unpack([head], Language::all()).next().unwrap().expect(row);
                (
                    layout.digest,
                    head.date,
                    head.category.clone(),
                    comparable(unpacked, layout),
                )
            });
            assert_eq!(from_sheet, from_lines, "{row}");
        }
    });

    for layout in Benchmark::built_in().flat_map(Benchmark::layouts) {
        assert!(
            layout.packages.is_some() || covered.contains(&layout.digest),
            "no row of {}",
            layout.title
        );
    }
}

/// Replaces the raw fields of a problem, in which an id may be a number or a text, with the prompt that they give.
fn comparable(mut unpacked: UnpackedProblem, layout: &RowLayout) -> (UnpackedProblem, String) {
    let prompt = layout.base_prompt(&unpacked, unpacked.language.unwrap_or(Language::Python3));
    unpacked.base_fields = JsonObject::default();
    (unpacked, format!("{prompt:?}"))
}

#[test]
fn samples_read_alike() {
    let problem = r#"{"task_id":2,"text":"a","test_list":["assert f()"]}"#;
    let loaded = load_bytes("P", problem.as_bytes()).unwrap();

    fuzz(10, &styles(), |style| {
        for row in SAMPLES.trim().lines() {
            let [from_lines, from_sheet] = style.files(row).map(|file| {
                SampleSet::read(
                    &file.path(),
                    &loaded,
                    SampleOptions::default(),
                    |_| Ok(Vec::new()),
                )
                .expect(row)
            });
            assert_eq!(from_sheet, from_lines, "{row}");
        }
    });
}
