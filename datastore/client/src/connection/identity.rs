//! The client certificate of a user.
//!
//! kube lets rustls parse it, which refuses version 1 of X.509. MicroK8s issues such certificates,
//! and only the server has to judge them.

use std::path::PathBuf;

use data_encoding::BASE64;
use kube::config::AuthInfo;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use secrecy::ExposeSecret as _;
use x509_parser::parse_x509_certificate;

/// Why a client certificate cannot be used. No message quotes the key.
#[derive(Debug, thiserror::Error)]
pub(super) enum IdentityError {
    #[error("the kubeconfig has a client certificate without its key")]
    NoKey,
    #[error("{0}-data in the kubeconfig is not base64")]
    NotBase64(&'static str),
    #[error("failed to read {}: {cause}", path.display())]
    Read {
        path: PathBuf,
        cause: std::io::Error,
    },
    #[error("the client certificate is not an X.509 certificate in PEM")]
    InvalidCertificate,
    #[error("the client key is not an unencrypted private key in PEM")]
    InvalidKey,
    #[error("the client key cannot be used: {0}")]
    UnsupportedKey(rustls::Error),
    #[error("the client key does not belong to the client certificate")]
    Mismatch,
}

/// A chain of certificates and its key, as PEM.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Identity {
    pub certificate: Vec<u8>,
    pub key: Vec<u8>,
}

impl Identity {
    /// Removes the client certificate from a user, and reads it. As for kubectl, a key alone is
    /// ignored.
    pub fn take_from(user: &mut AuthInfo) -> Result<Option<Self>, IdentityError> {
        let key_data = user.client_key_data.take();
        let key_file = user.client_key.take();
        let data = user.client_certificate_data.take();
        let file = user.client_certificate.take();
        let Some(certificate) = load("client-certificate", data.as_deref(), file)? else {
            return Ok(None);
        };
        let key_data = key_data.as_ref().map(|data| data.expose_secret());
        let key = load("client-key", key_data, key_file)?.ok_or(IdentityError::NoKey)?;
        Ok(Some(Self { certificate, key }))
    }

    /// Returns the identity in the form of rustls.
    pub fn certified_key(&self, provider: &CryptoProvider) -> Result<CertifiedKey, IdentityError> {
        let chain: Vec<_> = CertificateDer::pem_slice_iter(&self.certificate)
            .collect::<Result<_, _>>()
            .map_err(|_| IdentityError::InvalidCertificate)?;
        let leaf = chain.first().ok_or(IdentityError::InvalidCertificate)?;
        let (_, leaf) =
            parse_x509_certificate(leaf).map_err(|_| IdentityError::InvalidCertificate)?;
        let key =
            PrivateKeyDer::from_pem_slice(&self.key).map_err(|_| IdentityError::InvalidKey)?;
        let key = provider
            .key_provider
            .load_private_key(key)
            .map_err(IdentityError::UnsupportedKey)?;
        if let Some(public) = key.public_key()
            && public.as_ref() != leaf.public_key().raw
        {
            return Err(IdentityError::Mismatch);
        }
        Ok(CertifiedKey::new(chain, key))
    }
}

/// Returns the content of a setting that is given in base64 or as a file.
fn load(
    setting: &'static str,
    data: Option<&str>,
    file: Option<String>,
) -> Result<Option<Vec<u8>>, IdentityError> {
    if let Some(data) = data.filter(|data| !data.is_empty()) {
        let decoded = BASE64.decode(super::kubeconfig::one_line(data).as_bytes());
        return decoded
            .map(Some)
            .map_err(|_| IdentityError::NotBase64(setting));
    }
    let Some(path) = file.map(PathBuf::from) else {
        return Ok(None);
    };
    std::fs::read(&path)
        .map(Some)
        .map_err(|cause| IdentityError::Read { path, cause })
}
