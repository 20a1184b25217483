//! Tests which earlier replies a submitted run can get, and whose runs it can replace.

use roundhouse_core::{Owner, OwnerKind};

use super::*;

async fn submit_as(bench: &mut ControlFixture, person: &str, spec: &RunSpec, name: &str) -> Code {
    let text = Bytes::from(serde_json::to_vec(spec).unwrap());
    let request = v1::SubmitRequest {
        user: String::new(),
        run: spec.run.into(),
        name: name.to_owned(),
        spec: Digest::compute(&text).into(),
        listed: None,
    };
    for blob in blobs().into_iter().chain([text]) {
        bench.put(blob).await;
    }

    let owner = Owner::new(person, OwnerKind::Personal);
    let submissions = bench.server.submissions.as_ref().unwrap();
    let submitted = submissions.submit(request, Some(owner)).await;
    submitted.map_or_else(|status| status.code(), |_| Code::Ok)
}

#[tokio::test]
async fn replies_come_only_from_the_owners_experiment() {
    let mut bench = ControlFixture::new().await;
    assert_eq!(submit_as(&mut bench, "anna", &spec(1), "e").await, Code::Ok);

    let mut forged = spec(2);
    forged.method_version.get_or_insert_default().earlier_replies =
        [(1, Digest::compute(&blobs()[0]))].into();
    assert_eq!(
        submit_as(&mut bench, "anna", &forged, "e").await,
        Code::InvalidArgument
    );

    let mut edited = spec(2);
    edited.method_version.get_or_insert_default().reply_sources = vec![spec(1).run];
    for (person, name, code) in [
        ("ben", "e", Code::PermissionDenied),
        ("anna", "other", Code::PermissionDenied),
        // These replies may be reused, once a worker has checked the model.
        ("anna", "e", Code::Unavailable),
    ] {
        assert_eq!(
            submit_as(&mut bench, person, &edited, name).await,
            code,
            "{person} {name}"
        );
    }
}

#[tokio::test]
async fn only_its_owner_replaces_a_personal_run() {
    let mut bench = ControlFixture::new().await;
    assert_eq!(submit_as(&mut bench, "anna", &spec(1), "e").await, Code::Ok);

    let mut renewed = spec(2);
    renewed.superseded.insert(spec(1).run);
    assert_eq!(
        submit_as(&mut bench, "ben", &renewed, "e").await,
        Code::PermissionDenied
    );
    assert_eq!(submit_as(&mut bench, "anna", &renewed, "e").await, Code::Ok);
}
