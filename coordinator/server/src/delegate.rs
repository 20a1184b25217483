//! Lets a task of the coordinator make requests on behalf of a user, with exactly that user's rights.
//!
//! The connection is a pipe in memory, so no other process can use it.

use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use roundhouse_core::Owner;
use roundhouse_runtime::access::{AuthenticatedChannel, BearerInterceptor};
use tonic::service::Routes;
use tonic::transport::{Endpoint, Uri};
use tower::ServiceExt as _;

/// The capacity of the pipe in each direction, in bytes.
const PIPE_BYTES: usize = 256 << 10;

/// The user on whose behalf a request is made. It is stored in the request's extensions.
#[derive(Clone)]
pub(crate) struct OnBehalfOf(pub(crate) Option<Owner>);

/// Connects to the services of this process.
#[derive(Clone, Default)]
pub struct DelegateConnector(pub(crate) Routes);

impl DelegateConnector {
    /// Returns a channel whose requests count as those of `owner`. Must be called within a runtime.
    pub fn channel(&self, owner: Option<Owner>) -> AuthenticatedChannel {
        let routes = self.0.clone();
        let service = hyper::service::service_fn(move |mut request| {
            request.extensions_mut().insert(OnBehalfOf(owner.clone()));
            routes.clone().oneshot(request)
        });

        let connector = tower::service_fn(move |_: Uri| {
            let (client, server) = tokio::io::duplex(PIPE_BYTES);
            let http = http2::Builder::new(TokioExecutor::new());
            tokio::spawn(http.serve_connection(TokioIo::new(server), service.clone()));
            std::future::ready(Ok::<_, !>(TokioIo::new(client)))
        });

        // This host name is a placeholder and is never resolved.
        let channel =
            Endpoint::from_static("http://coordinator.invalid").connect_with_connector_lazy(connector);
        AuthenticatedChannel::new(channel, BearerInterceptor::default())
    }
}
