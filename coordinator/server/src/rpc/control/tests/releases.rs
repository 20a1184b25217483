//! Tests that the coordinator does nothing for a worker or client of another release.

use roundhouse_proto::protocol::{COORDINATOR_UPGRADE, PROTOCOL, PeerRelease};
use roundhouse_runtime::protocol::{PROTOCOL_HEADER, RELEASE_HEADER};

use super::*;

/// Asserts that a refusal names this release, the other one, and the upgrade step.
fn assert_refusal(status: &Status, other: &str, step: &str) {
    let expected = format!(
        "all programs of a cluster need the same release, but the coordinator has {}, and {other}\nhint: {step}",
        PeerRelease::own()
    );
    assert_eq!(status.code(), Code::PermissionDenied);
    assert!(status.message().starts_with(&expected), "{}", status.message());
}

#[tokio::test]
async fn worker_of_another_protocol_never_joins() {
    let mut bench = ControlFixture::new().await;
    let own_upgrade = "install the coordinator's release, and start the worker on its old data directory";

    for (protocol, step) in [
        (0, own_upgrade),
        (5, own_upgrade),
        (PROTOCOL + 1, COORDINATOR_UPGRADE),
    ] {
        let hello = v1::worker_msg::Msg::Hello(v1::Hello {
            protocol_min: protocol,
            protocol_max: protocol,
            build: "7.7.7 (1a2b3c4d)".to_owned(),
            ..v1::Hello::default()
        });
        let first_message = tokio_stream::once(v1::WorkerMsg { msg: Some(hello) });

        let linked = LinkClient::new(bench.bare_channel.clone())
            .link(first_message)
            .await;

        let other = format!("this worker has release 7.7.7 (1a2b3c4d) with protocol {protocol}");
        assert_refusal(&linked.unwrap_err(), &other, step);
    }
    let listed = bench.control.list_workers(v1::ListWorkersRequest {}).await;
    assert_eq!(listed.unwrap().into_inner().workers, []);
}

#[tokio::test]
async fn client_of_another_protocol_changes_nothing() {
    let mut bench = ControlFixture::new().await;
    let spec = spec(1);
    bench.submit_with_blobs(&spec, "").await;
    let mut other_client = ControlPlaneClient::new(bench.bare_channel.clone());
    let cancellation = v1::CancelRequest {
        run: spec.run.into(),
        ..v1::CancelRequest::default()
    };

    let unnamed = other_client.cancel(cancellation.clone()).await.unwrap_err();
    let step = "install the coordinator's release on this host";
    assert_refusal(&unnamed, "this client has release 0.9 or older", step);

    let mut request = Request::new(cancellation);
    request.metadata_mut().insert(PROTOCOL_HEADER, 900.into());
    request
        .metadata_mut()
        .insert(RELEASE_HEADER, "7.7.7".parse().unwrap());
    let newer = other_client.cancel(request).await.unwrap_err();
    let other = "this client has release 7.7.7 with protocol 900";
    assert_refusal(&newer, other, COORDINATOR_UPGRADE);

    assert_eq!(bench.get(spec.run).await.unwrap().state(), v1::RunState::Active);
}

#[tokio::test]
async fn blobs_need_the_protocol_too() {
    let bench = ControlFixture::new().await;

    let mut other_client = BlobsClient::new(bench.bare_channel.clone());
    let asked = other_client.stat(v1::StatRequest::default()).await;

    assert_eq!(asked.unwrap_err().code(), Code::PermissionDenied);
}
