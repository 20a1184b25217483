//! Serves the pages of runs, for `coordinator view` and `coordinator start --view`. It never modifies anything.

mod catalogue;
mod guard;
mod site;
mod visitors;

#[cfg(test)]
mod tests;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_runtime::access::AccessOptions;
use roundhouse_server::auth::ServerSecurity;
use roundhouse_server::serve_pages;
use tokio::net::TcpListener;

use self::site::SiteData;
use self::visitors::{LinkSecret, VisitorConnection};
use crate::client::live::LivePoller;
use crate::console::exit_code::{self, WithHint as _};
use crate::console::messages::warning;
use crate::saved::runs::library::RunLibrary;

/// The web server that serves the pages, bound to an address on this host.
pub(crate) struct PageServer {
    listener: TcpListener,
    address: SocketAddr,
    site: Arc<SiteData>,
    access: PageAccess,
}

/// What admits a visitor.
enum PageAccess {
    /// On loopback: being the pages' own user, or having the link.
    Link(LinkSecret),
    /// On an address that other hosts can reach: a credential, over TLS.
    Credential(Box<ServerSecurity>),
}

impl PageServer {
    /// Binds to the address `listen`. The server shows the runs in `dirs`, plus those of the coordinator that `at`
    /// specifies, if any. If other hosts can reach the address, `security` must supply TLS and credentials.
    pub(crate) async fn open(
        listen: SocketAddr,
        dirs: Vec<PathBuf>,
        at: &AccessOptions,
        security: &ServerSecurity,
    ) -> anyhow::Result<Self> {
        let is_public = !listen.ip().is_loopback();
        if is_public && (security.tls.is_none() || security.authenticator.is_none()) {
            return Err(exit_code::usage(format!(
                "{listen} is open to other hosts, so the pages need the TLS and the credentials of a cluster"
            ))
            .hint(format!(
                "serve them with `coordinator start --secure --view {listen}`, or leave them on 127.0.0.1 \
                 and forward the port: `ssh -L 8000:127.0.0.1:PORT HOST`"
            )));
        }

        let site = Arc::new(SiteData::new(RunLibrary::new(dirs), LivePoller::new(at)?));
        let listener = TcpListener::bind(listen).await.map_err(|error| {
            Diagnostic::new(format!("listen on {listen}: {error}")).hint("choose another port for the pages")
        })?;
        let address = listener.local_addr().context("read the address of the pages")?;

        let access = if is_public {
            PageAccess::Credential(Box::new(security.clone()))
        } else {
            PageAccess::Link(LinkSecret::draw(address.port()))
        };

        Ok(Self {
            listener,
            address,
            site,
            access,
        })
    }

    /// Asks the coordinator in the background, and warns if it does not answer.
    pub(crate) fn warn_if_unreachable(&self) {
        let site = Arc::clone(&self.site);
        tokio::spawn(async move {
            if let Some(trouble) = site.live.trouble().await {
                warning!("the pages lack the progress of its runs: {trouble}");
            }
        });
    }

    /// Serves requests until the future is dropped.
    pub(crate) async fn serve(self) -> io::Result<()> {
        self.site.preload();
        let site = site::router(self.site);
        match self.access {
            PageAccess::Link(secret) => {
                let site = guard::local(secret.guard(site));
                let service = site.into_make_service_with_connect_info::<VisitorConnection>();
                axum::serve(self.listener, service).await?;
            }
            PageAccess::Credential(security) => {
                serve_pages(self.listener, *security, guard::with_headers(site)).await;
            }
        }
        Ok(())
    }
}

impl fmt::Display for PageServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let security = match &self.access {
            PageAccess::Link(secret) => return write!(f, "http://{}{}", self.address, secret.path()),
            PageAccess::Credential(security) => security,
        };
        let (coordinator, access_dir) = security
            .reached
            .as_ref()
            .expect("a coordinator with credentials has access files");

        let port = self.address.port();
        let host = if self.address.ip().is_unspecified() {
            coordinator.host()
        } else {
            None
        };
        match host {
            Some(host) if host.contains(':') => write!(f, "https://[{host}]:{port}/")?,
            Some(host) => write!(f, "https://{host}:{port}/")?,
            None => write!(f, "https://{}/", self.address)?,
        }

        write!(
            f,
            " (the password is the `credential` in {})",
            access_dir.join("client.access").display()
        )
    }
}
