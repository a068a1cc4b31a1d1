//! TLS for the port of metrics and probes. The certificate and its key are reloaded when they
//! change.

use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::interval;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Interval at which the files are checked for changes.
const REREAD: Duration = Duration::from_secs(5);

/// PEM files of a certificate chain and of its private key.
#[derive(Clone, Debug)]
pub struct Certificate {
    cert: PathBuf,
    key: PathBuf,
}

/// Contents of the certificate file and of the key file.
#[derive(PartialEq, Eq)]
struct Contents {
    cert: Vec<u8>,
    key: Vec<u8>,
}

impl Certificate {
    /// Creates a certificate from its two paths, without reading the files.
    pub fn new((cert, key): (PathBuf, PathBuf)) -> Self {
        Self { cert, key }
    }

    /// Reads both files. Returns the latest configuration, and a future that reloads the files for
    /// as long as it is polled.
    ///
    /// # Errors
    /// Fails if a file cannot be read or the key does not match the certificate.
    pub fn followed(
        self,
    ) -> io::Result<(
        watch::Receiver<TlsAcceptor>,
        impl Future<Output = Infallible> + Send,
    )> {
        let first = self.contents()?;
        let (newest, tls) = watch::channel(acceptor(&first)?);
        Ok((tls, self.follow(first, newest)))
    }

    fn contents(&self) -> io::Result<Contents> {
        let read = |path: &Path| {
            std::fs::read(path)
                .map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", path.display())))
        };
        Ok(Contents {
            cert: read(&self.cert)?,
            key: read(&self.key)?,
        })
    }

    async fn follow(self, mut last: Contents, newest: watch::Sender<TlsAcceptor>) -> Infallible {
        let mut every = interval(REREAD);
        loop {
            every.tick().await;
            // A mounted file may be absent for a moment while it is replaced.
            let Some(now) = self.contents().ok().filter(|now| *now != last) else {
                continue;
            };
            match acceptor(&now) {
                Ok(tls) => {
                    tracing::info!("reloaded TLS certificate");
                    drop(newest.send(tls));
                }
                Err(e) => {
                    tracing::warn!(error = %e, "invalid TLS certificate, keeping the previous one")
                }
            }
            last = now;
        }
    }
}

fn acceptor(Contents { cert, key }: &Contents) -> io::Result<TlsAcceptor> {
    let invalid =
        |e: &dyn std::fmt::Display| io::Error::new(io::ErrorKind::InvalidData, e.to_string());
    let chain: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(cert)
        .collect::<Result<_, _>>()
        .map_err(|e| invalid(&e))?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|e| invalid(&e))?;
    #[expect(
        deprecated,
        reason = "ring lacks post-quantum algorithms, but is easy to cross-compile"
    )]
    let mut config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|e| invalid(&e))?
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .map_err(|e| invalid(&e))?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(TlsAcceptor::from(Arc::new(config)))
}
