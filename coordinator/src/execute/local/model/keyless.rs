//! Finds the endpoint for `--dry-run`, which calls no model and so needs no key.

use std::fs::File;

use roundhouse_core::limits::endpoint::named_after;
use roundhouse_runtime::endpoint::{BASE_URL_ENDPOINT, VENDORS, Vendor, vendor};

use crate::console::exit_code::usage;
use crate::console::messages::{notice, warning};
use crate::request::machine::EndpointOptions;
use crate::request::options::RunOptions;
use crate::spec::endpoints::ConfiguredEndpoints;
use crate::spec::model_source::is_offline;

/// Returns this machine's endpoints. If none has the model, adds the one that its vendor's key would define.
pub(crate) fn endpoints(
    flags: &EndpointOptions,
    options: &RunOptions,
    variable: fn(&str) -> Option<String>,
) -> anyhow::Result<ConfiguredEndpoints> {
    for file in &flags.api_key_file {
        if let Err(error) = File::open(&file.value) {
            warning!("the run will need the key in `{}`: {error}", file.value.display());
        }
    }

    let model = options.model.as_deref();
    let has_model = |endpoints: &ConfiguredEndpoints| endpoints.choose(model).is_ok();
    let configured = ConfiguredEndpoints::new(flags, options.api, variable).map_err(usage);
    if model.is_some_and(is_offline) || configured.as_ref().is_ok_and(has_model) {
        return configured;
    }
    let Some(vendor) = likely_vendor(flags, options) else {
        return configured;
    };

    let with_key = |name: &str| {
        if name == vendor.key_variable {
            Some("unused".to_owned())
        } else {
            variable(name)
        }
    };
    match ConfiguredEndpoints::new(flags, options.api, with_key) {
        Ok(assumed) if has_model(&assumed) => {
            // The endpoint's name decides which stored runs an experiment finds.
            notice!(
                "the estimate assumes the endpoint `{}`, for which the run will need `{}`",
                vendor.name,
                vendor.key_variable
            );
            Ok(assumed)
        }
        Ok(_) | Err(_) => configured,
    }
}

/// Returns the vendor that `--endpoint` names, or else the one that the model is named after, or else the usual one.
fn likely_vendor(flags: &EndpointOptions, options: &RunOptions) -> Option<&'static Vendor> {
    if let Some(name) = flags.asked().ok()? {
        return vendor(name.as_str());
    }

    let model = options.model.as_deref().unwrap_or_default();
    let names = VENDORS.iter().map(|vendor| vendor.name);
    vendor(named_after(model, names).unwrap_or(BASE_URL_ENDPOINT))
}
