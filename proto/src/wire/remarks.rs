//! Wire conversions of remarks and notices.

use super::fields::{cut, number_of, same_words};
use super::v1::notice::Kind;
use super::v1::remark::Fact;
use super::{FieldReader, WireError, v1};
use crate::{ExpectedBill, Notice, Remark, TokenBound};

same_words!(TokenBound {
    Context,
    RateLimit,
    Quota,
    Unknown
});

impl From<Remark> for v1::Remark {
    fn from(remark: Remark) -> Self {
        let fact = match remark {
            Remark::UnknownFinish { reason } => Fact::UnknownFinish(cut(reason)),
            Remark::IgnoredParameter { name } => Fact::IgnoredParameter(cut(name)),
            Remark::UnsupportedParameter { name } => Fact::UnsupportedParameter(cut(name)),
            Remark::LoweredToFit { bound } => Fact::LoweredToFit(number_of::<_, v1::TokenBound>(bound)),
            Remark::LoweredForModel { wanted, allowed } => {
                Fact::LoweredForModel(v1::LoweredLimit { wanted, allowed })
            }
            Remark::LoweredForMethod { tokens } => Fact::LoweredForMethod(tokens),
            Remark::RaisedLimit { tokens } => Fact::RaisedLimit(tokens),
            Remark::RaisedForLongAnswer { tokens } => Fact::RaisedForLongAnswer(tokens),
            Remark::ExceededLimit => Fact::ExceededLimit(true),
            Remark::SecondLimit => Fact::SecondLimit(true),
            Remark::OutgrownContext { tokens } => Fact::OutgrownContext(tokens),
            Remark::SpoiledByContext { tokens } => Fact::SpoiledByContext(tokens),
            Remark::SmallContext { tokens } => Fact::SmallContext(tokens),
            Remark::AnsweringModel { asked, reported } => Fact::AnsweringModel(v1::ModelNames {
                asked: cut(asked),
                reported: cut(reported),
            }),
            Remark::CutPrompt { tokens } => Fact::CutPrompt(tokens),
            Remark::Redrawn => Fact::Redrawn(true),
            Remark::SeveralPrograms => Fact::SeveralPrograms(true),
            Remark::OlderExtraction => Fact::OlderExtraction(true),
            Remark::Other(other) => Fact::Other(cut(other.text)),
        };
        Self { fact: Some(fact) }
    }
}

impl TryFrom<v1::Remark> for Remark {
    type Error = WireError;
    fn try_from(wire: v1::Remark) -> Result<Self, WireError> {
        let fields = FieldReader::new("Remark");

        Ok(match wire.fact.ok_or_else(|| fields.missing("fact"))? {
            Fact::UnknownFinish(reason) => Self::UnknownFinish {
                reason: fields.reason("unknown_finish", reason)?,
            },
            Fact::IgnoredParameter(name) => Self::IgnoredParameter {
                name: fields.reason("ignored_parameter", name)?,
            },
            Fact::UnsupportedParameter(name) => Self::UnsupportedParameter {
                name: fields.reason("unsupported_parameter", name)?,
            },
            Fact::LoweredToFit(bound) => Self::LoweredToFit {
                bound: fields.choice::<v1::TokenBound, _>("lowered_to_fit", bound)?,
            },
            Fact::LoweredForModel(v1::LoweredLimit { wanted, allowed }) => {
                Self::LoweredForModel { wanted, allowed }
            }
            Fact::LoweredForMethod(tokens) => Self::LoweredForMethod { tokens },
            Fact::RaisedLimit(tokens) => Self::RaisedLimit { tokens },
            Fact::RaisedForLongAnswer(tokens) => Self::RaisedForLongAnswer { tokens },
            Fact::ExceededLimit(_) => Self::ExceededLimit,
            Fact::SecondLimit(_) => Self::SecondLimit,
            Fact::OutgrownContext(tokens) => Self::OutgrownContext { tokens },
            Fact::SpoiledByContext(tokens) => Self::SpoiledByContext { tokens },
            Fact::SmallContext(tokens) => Self::SmallContext { tokens },
            Fact::AnsweringModel(names) => Self::AnsweringModel {
                asked: fields.reason("answering_model.asked", names.asked)?,
                reported: fields.reason("answering_model.reported", names.reported)?,
            },
            Fact::CutPrompt(tokens) => Self::CutPrompt { tokens },
            Fact::Redrawn(_) => Self::Redrawn,
            Fact::SeveralPrograms(_) => Self::SeveralPrograms,
            Fact::OlderExtraction(_) => Self::OlderExtraction,
            Fact::Other(text) => Self::other(fields.reason("other", text)?),
        })
    }
}

impl From<Notice> for v1::Notice {
    fn from(notice: Notice) -> Self {
        let kind = match notice {
            Notice::Remark(remark) => Kind::Remark(remark.into()),
            Notice::BudgetHoldsCalls => Kind::BudgetHoldsCalls(true),
            Notice::Estimate {
                basis,
                total,
                bill: ExpectedBill { tokens, dollars },
                minutes_left,
            } => Kind::Estimate(v1::RunEstimate {
                basis,
                total,
                tokens,
                dollars,
                minutes_left,
            }),
            Notice::LossesRepeated { count } => Kind::LossesRepeated(count),
            Notice::Other(text) => Kind::Other(cut(text)),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<v1::Notice> for Notice {
    type Error = WireError;
    fn try_from(wire: v1::Notice) -> Result<Self, WireError> {
        let fields = FieldReader::new("Notice");

        Ok(match wire.kind.ok_or_else(|| fields.missing("kind"))? {
            Kind::Remark(remark) => Self::Remark(fields.part("remark", remark)?),
            Kind::BudgetHoldsCalls(_) => Self::BudgetHoldsCalls,
            Kind::LossesRepeated(count) => Self::LossesRepeated { count },
            Kind::Estimate(estimate) => Self::Estimate {
                basis: estimate.basis,
                total: estimate.total,
                bill: ExpectedBill {
                    tokens: estimate.tokens,
                    dollars: estimate.dollars,
                },
                minutes_left: estimate.minutes_left,
            },
            Kind::Other(text) => Self::Other(fields.reason("other", text)?),
        })
    }
}
