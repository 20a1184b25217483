//! Tests `coordinator doctor`.

use super::*;

#[test]
fn doctor_lists_layers_and_remedies() {
    let Some(place) = place() else { return };
    // Without a PATH, no time goes into probing compilers.
    let doctor = "/usr/bin/env PATH=/nowhere \"$(command -v coordinator)\" doctor";
    let text = expect(0, &place, "", doctor).stdout;
    assert_has(&text, "  ok       mount namespace\n");
    assert_has(&text, "This host can judge programs in python3.");

    let ran = expect(
        78,
        &place,
        &without("unshare,landlock"),
        &format!("{doctor} --json"),
    );
    let report: serde_json::Value = serde_json::from_str(&ran.stdout).unwrap();
    assert_eq!(
        json!([report["can_judge"], report["isolation"]]),
        json!([false, "none"])
    );
    let missing = json!({"name": "landlock", "present": false});
    assert!(
        report["layers"].as_array().unwrap().contains(&missing),
        "{report}"
    );
    assert_has(&report["remedies"].to_string(), "--i-know-this-is-unsafe");
    assert_has(&report["languages"]["python3"].to_string(), "CPython 3.");
}
