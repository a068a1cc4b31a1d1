//! Verifies the certificate of a server against the authorities of a kubeconfig, as kubectl does.
//!
//! The verifier of rustls differs in both directions. It refuses a server whose own certificate is
//! given as the authority, and it accepts an authority that has expired or may not sign.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_certificate;
use x509_parser::x509::X509Version;

/// The certificates that a kubeconfig trusts.
#[derive(Debug)]
pub(super) struct Authorities {
    pub certificates: Vec<CertificateDer<'static>>,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl Authorities {
    /// Checks that one of the authorities has signed a certificate, directly or through others.
    fn verify_chain(
        &self,
        certificate: &ParsedCertificate<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let unknown = Error::from(CertificateError::UnknownIssuer);
        let mut refusal = unknown.clone();
        let mut intermediates = intermediates.to_vec();
        intermediates.retain(|der| parse(der).is_ok_and(|parsed| may_sign(&parsed)));
        for der in &self.certificates {
            let Ok(authority) = parse(der) else { continue };
            let mut anchor = RootCertStore::empty();
            if !may_sign(&authority) || anchor.add(der.clone()).is_err() {
                continue;
            }
            let permitted = intermediates.len().min(most_intermediates(&authority));
            let verified = verify_server_cert_signed_by_trust_anchor(
                certificate,
                &anchor,
                &intermediates[..permitted],
                now,
                self.algorithms.all,
            );
            match verified.and_then(|()| Ok(check_validity(&authority, now)?)) {
                Ok(()) => return Ok(()),
                Err(e) if e == unknown => {}
                Err(e) => refusal = e,
            }
        }
        Err(refusal)
    }
}

fn most_intermediates(authority: &X509Certificate<'_>) -> usize {
    let constraints = authority.basic_constraints().ok().flatten();
    let limit = constraints.and_then(|constraints| constraints.value.path_len_constraint);
    limit.map_or(usize::MAX, |limit| limit as usize)
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    let (_, parsed) = parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed)
}

fn check_validity(parsed: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let validity = parsed.validity();
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > validity.not_after.timestamp() {
        return Err(CertificateError::Expired);
    }
    Ok(())
}

fn may_sign(parsed: &X509Certificate<'_>) -> bool {
    // Earlier versions have no extensions, and so cannot say that they are authorities.
    let is_authority = parsed.version() != X509Version::V3 || parsed.is_ca();
    let usage = parsed.key_usage();
    is_authority
        && usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
        && check_purpose(parsed).is_ok()
}

/// Checks that a certificate is not restricted to other purposes than those of servers.
fn check_purpose(parsed: &X509Certificate<'_>) -> Result<(), CertificateError> {
    match parsed.extended_key_usage() {
        Ok(None) => Ok(()),
        Ok(Some(usage)) if usage.value.any || usage.value.server_auth => Ok(()),
        _ => Err(CertificateError::InvalidPurpose),
    }
}

impl ServerCertVerifier for Authorities {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = ParsedCertificate::try_from(presented)?;
        let is_pinned = self.certificates.iter().any(|own| own == presented);
        if is_pinned {
            let parsed = parse(presented)?;
            check_validity(&parsed, now)?;
            check_purpose(&parsed)?;
        } else {
            self.verify_chain(&certificate, intermediates, now)?;
        }
        verify_server_name(&certificate, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
