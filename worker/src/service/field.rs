//! A JSON value from a request, paired with its path within the request so that errors can identify the field. A
//! missing field is treated as null.

use serde_json::Value;

use super::refusal::ServiceRefusal;

/// A JSON value from a request, and its path within the request.
#[derive(Debug)]
pub(super) struct RequestField {
    /// The path, such as `[2].config.language`. Empty for the top-level body.
    path: String,
    pub(super) value: Value,
}

impl RequestField {
    /// Parses a request body as JSON.
    pub(super) fn parse(body: &[u8]) -> Result<Self, ServiceRefusal> {
        let value = serde_json::from_slice(body);
        let value =
            value.map_err(|error| ServiceRefusal::Invalid(format!("the body is not JSON: {error}")))?;
        Ok(Self::whole(value))
    }

    /// Wraps a request body that has already been parsed.
    pub(super) fn whole(value: Value) -> Self {
        Self {
            path: String::new(),
            value,
        }
    }

    /// Removes a field from this object and returns it.
    pub(super) fn take(&mut self, name: &str) -> Result<Self, ServiceRefusal> {
        let value = match &mut self.value {
            Value::Object(fields) => fields.remove(name).unwrap_or_default(),
            Value::Null => Value::Null,
            _ => return Err(self.expected("an object")),
        };

        let dot = if self.path.is_empty() { "" } else { "." };
        Ok(Self {
            path: format!("{}{dot}{name}", self.path),
            value,
        })
    }

    /// Takes a field out of this object and parses it, unless it is null.
    pub(super) fn optional<T>(
        &mut self,
        name: &str,
        parse: impl FnOnce(&Self) -> Result<T, ServiceRefusal>,
    ) -> Result<Option<T>, ServiceRefusal> {
        self.take(name)?.given().as_ref().map(parse).transpose()
    }

    /// Returns the items of a list. Fails if there are more than `most`.
    pub(super) fn items(self, most: usize) -> Result<impl Iterator<Item = Self>, ServiceRefusal> {
        match self.value {
            Value::Array(items) if items.len() <= most => {
                let item = move |(at, value)| Self {
                    path: format!("{}[{at}]", self.path),
                    value,
                };
                Ok(items.into_iter().enumerate().map(item))
            }
            _ => Err(self.expected(&format!("a list of at most {most} items"))),
        }
    }

    /// Parses the value if it is a string that contains JSON, as data set columns often do. Any other value is returned
    /// unchanged.
    pub(super) fn decoded(mut self) -> Result<Self, ServiceRefusal> {
        if let Value::String(text) = &self.value {
            let value = serde_json::from_str(text);
            self.value =
                value.map_err(|error| self.refuse(&format!("is a string, but not of JSON: {error}")))?;
        }
        Ok(self)
    }

    /// Returns `None` if the value is null.
    pub(super) fn given(self) -> Option<Self> {
        (!self.value.is_null()).then_some(self)
    }

    pub(super) fn text(self) -> Result<String, ServiceRefusal> {
        match self.value {
            Value::String(text) => Ok(text),
            _ => Err(self.expected("a string")),
        }
    }

    /// Returns the value as a number. Like SandboxFusion, this also accepts a numeric string.
    pub(super) fn number(&self) -> Option<f64> {
        self.value.as_f64().or_else(|| self.value.as_str()?.parse().ok())
    }

    /// Whether the value is truthy by Python's rules.
    pub(super) fn is_set(&self) -> bool {
        match &self.value {
            Value::Null => false,
            Value::Bool(is_set) => *is_set,
            Value::Number(number) => number.as_f64() != Some(0.0),
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            Value::Object(fields) => !fields.is_empty(),
        }
    }

    /// Returns an error if this unsupported field is set.
    pub(super) fn unsupported(&self, advice: &str) -> Result<(), ServiceRefusal> {
        if self.is_set() {
            return Err(self.refuse(&format!("is not supported; {advice}")));
        }
        Ok(())
    }

    /// Builds the error for a value that does not match the description `what`.
    pub(super) fn expected(&self, what: &str) -> ServiceRefusal {
        let fault = if self.value.is_null() {
            "missing"
        } else {
            "not accepted"
        };
        self.refuse(&format!("is {fault}; expected {what}"))
    }

    /// Builds an error that consists of the field's path followed by `why`.
    pub(super) fn refuse(&self, why: &str) -> ServiceRefusal {
        match self.path.as_str() {
            "" => ServiceRefusal::Invalid(format!("the body {why}")),
            path => ServiceRefusal::Field {
                path: path.to_owned(),
                message: format!("field `{path}` {why}"),
            },
        }
    }
}
