//! A table with a row for each sample: CSV for spreadsheets, Parquet for data frames.

use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{LogicalType, Repetition, Type as Physical};
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DoubleType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::types::Type;
use roundhouse_proto::run::benchmark::OFFICIAL_SCORE;
use roundhouse_text::csv::row;

use super::{ExportError, ExportedRun, ProblemResult};
use crate::model::caveat::Caveat;
use crate::model::run_data::SampleTableRow;

/// The values of a column, in the order of the samples.
enum ExportColumn {
    Text(Vec<String>),
    Count(Vec<i64>),
    Number(Vec<f64>),
    /// An unknown amount is empty in CSV, and null in Parquet.
    Amount(Vec<Option<f64>>),
    Flag(Vec<bool>),
}

/// Returns the columns. `rows` has the cost and the time of each sample.
fn columns(run: &ExportedRun, rows: &[SampleTableRow]) -> Vec<(&'static str, ExportColumn)> {
    let text = |field: fn(&ProblemResult) -> &str| {
        ExportColumn::Text(
            run.results
                .iter()
                .map(|sample| field(sample).to_owned())
                .collect(),
        )
    };
    let count =
        |field: fn(&ProblemResult) -> i64| ExportColumn::Count(run.results.iter().map(field).collect());
    let same = |name: String| ExportColumn::Text(vec![name; run.results.len()]);

    let subject = run.subject();
    let label = subject.shown_method().unwrap_or_default().to_owned();
    let mut columns = vec![
        ("problem", text(|sample| &sample.instance_id)),
        ("id", text(ProblemResult::task)),
        ("sample", count(|sample| sample.sample.into())),
        ("outcome", text(|sample| sample.outcome().into())),
        (
            "passed",
            ExportColumn::Flag(run.results.iter().map(|sample| sample.passed).collect()),
        ),
        ("verdict", text(ProblemResult::verdict)),
        (
            "accuracy",
            ExportColumn::Number(run.results.iter().map(|sample| sample.accuracy).collect()),
        ),
        ("tests", count(|sample| sample.test_count.into())),
        ("passed_tests", count(|sample| sample.passed_tests.into())),
        (
            "rounds",
            count(|sample| i64::try_from(sample.rounds).unwrap_or(i64::MAX)),
        ),
        (
            "stop_reason",
            text(|sample| sample.stop_reason.as_deref().unwrap_or_default()),
        ),
        (
            "tokens",
            count(|sample| i64::try_from(sample.tokens_used).unwrap_or(i64::MAX)),
        ),
        (
            "program",
            text(|sample| sample.code.as_deref().unwrap_or_default()),
        ),
        (
            "run_finished",
            ExportColumn::Flag(vec![run.without_verdict() == 0; run.results.len()]),
        ),
        ("model", same(subject.model)),
        ("method", same(subject.method.unwrap_or_default())),
        ("benchmark", same(subject.benchmark)),
        ("difficulty", text(|sample| &sample.difficulty)),
        (
            "tags",
            ExportColumn::Text(rows.iter().map(|row| row.tags.join(";")).collect()),
        ),
        ("date", text(|sample| &sample.date)),
        (
            "cost_usd",
            ExportColumn::Amount(rows.iter().map(|row| row.usd.map(rounded)).collect()),
        ),
        (
            "seconds",
            ExportColumn::Number(rows.iter().map(|row| rounded(row.seconds)).collect()),
        ),
        (
            "failure_cause",
            text(|sample| sample.failure_cause.map_or("", Into::into)),
        ),
        ("answered_by", text(|sample| &sample.answered_by)),
        (
            "round_outcomes",
            ExportColumn::Text(run.results.iter().map(ProblemResult::round_outcomes).collect()),
        ),
        ("skipped_tests", count(|sample| sample.skipped_tests.into())),
    ];

    if run.results.iter().any(|sample| sample.points_max.is_some()) {
        let amount = |field: fn(&ProblemResult) -> Option<f64>| {
            ExportColumn::Amount(run.results.iter().map(field).collect())
        };
        columns.push(("points", amount(|sample| sample.points)));
        columns.push(("points_max", amount(|sample| sample.points_max)));
    }
    if run.summary.official_score().is_some() {
        let passes = run.results.iter().map(ProblemResult::passes_officially);
        columns.push((OFFICIAL_SCORE, ExportColumn::Flag(passes.collect())));
    }
    if let Some(stage) = run.summary.stage {
        let number = i64::try_from(stage.number).unwrap_or(i64::MAX);
        columns.push(("stage", ExportColumn::Count(vec![number; run.results.len()])));
    }

    columns.extend(copy_columns(rows));
    columns.push(("method_label", same(label)));
    columns.push(("caveats", same(Caveat::kinds(&run.summary.caveats()).join(";"))));
    columns.push((
        "belief",
        text(|sample| sample.diagnosis.belief.map_or("", Into::into)),
    ));
    columns
}

/// Returns the columns with which the costs of several runs can be added up.
fn copy_columns(rows: &[SampleTableRow]) -> [(&'static str, ExportColumn); 3] {
    let copies = || rows.iter().map(|row| row.copied.clone().unwrap_or_default());
    let payers = copies().map(|copy| copy.payers());
    let tokens = copies().map(|copy| i64::try_from(copy.tokens).unwrap_or(i64::MAX));
    let paid = rows.iter().map(|row| row.paid_usd().map(rounded));

    [
        ("copied_from", ExportColumn::Text(payers.collect())),
        ("copied_tokens", ExportColumn::Count(tokens.collect())),
        ("paid_usd", ExportColumn::Amount(paid.collect())),
    ]
}

/// Removes the noise that a sum of floating-point numbers has in its last digits.
fn rounded(sum: f64) -> f64 {
    (sum * 1e9).round() / 1e9
}

impl ExportColumn {
    fn cell(&self, index: usize) -> String {
        match self {
            Self::Text(values) => values[index].clone(),
            Self::Count(values) => values[index].to_string(),
            Self::Number(values) => values[index].to_string(),
            Self::Amount(values) => values[index].map(|amount| amount.to_string()).unwrap_or_default(),
            Self::Flag(values) => values[index].to_string(),
        }
    }

    fn physical(&self) -> Physical {
        match self {
            Self::Text(_) => Physical::BYTE_ARRAY,
            Self::Count(_) => Physical::INT64,
            Self::Number(_) | Self::Amount(_) => Physical::DOUBLE,
            Self::Flag(_) => Physical::BOOLEAN,
        }
    }

    fn parquet_field(&self, name: &str) -> Result<Type, ParquetError> {
        let logical = matches!(self, Self::Text(_)).then_some(LogicalType::String);
        let repetition = match self {
            Self::Amount(_) => Repetition::OPTIONAL,
            _ => Repetition::REQUIRED,
        };

        Type::primitive_type_builder(name, self.physical())
            .with_repetition(repetition)
            .with_logical_type(logical)
            .build()
    }

    fn write_parquet(&self, mut chunk: SerializedColumnWriter<'_>) -> Result<(), ParquetError> {
        match self {
            Self::Text(values) => {
                let values: Vec<ByteArray> = values.iter().map(|text| text.as_str().into()).collect();
                chunk.typed::<ByteArrayType>().write_batch(&values, None, None)?
            }
            Self::Count(values) => chunk.typed::<Int64Type>().write_batch(values, None, None)?,
            Self::Amount(values) => {
                // Parquet stores a null as the definition level 0, without a value.
                let known: Vec<f64> = values.iter().flatten().copied().collect();
                let levels: Vec<i16> = values.iter().map(|amount| i16::from(amount.is_some())).collect();
                chunk
                    .typed::<DoubleType>()
                    .write_batch(&known, Some(&levels), None)?
            }
            Self::Number(values) => chunk.typed::<DoubleType>().write_batch(values, None, None)?,
            Self::Flag(values) => chunk.typed::<BoolType>().write_batch(values, None, None)?,
        };

        chunk.close()
    }
}

pub(super) fn csv(run: &ExportedRun, rows: &[SampleTableRow]) -> Bytes {
    let columns = columns(run, rows);
    let mut table = row(columns.iter().map(|(name, _)| *name));
    for index in 0..run.results.len() {
        let cells: Vec<String> = columns.iter().map(|(_, column)| column.cell(index)).collect();
        table.push_str(&row(cells.iter().map(String::as_str)));
    }
    table.into()
}

pub(super) fn parquet(run: &ExportedRun, rows: &[SampleTableRow]) -> Result<Bytes, ExportError> {
    let columns = columns(run, rows);

    let mut fields = Vec::new();
    for (name, column) in &columns {
        fields.push(Arc::new(column.parquet_field(name)?));
    }
    let schema = Arc::new(Type::group_type_builder("run").with_fields(fields).build()?);

    let mut writer = SerializedFileWriter::new(Vec::new(), schema, Arc::new(WriterProperties::default()))?;
    let mut row_group = writer.next_row_group()?;
    for (_, column) in &columns {
        let chunk = row_group
            .next_column()?
            .expect("there is a chunk for each column");
        column.write_parquet(chunk)?;
    }
    row_group.close()?;

    Ok(writer.into_inner()?.into())
}
