//! Verifies the certificate of a server against the authorities of a kubeconfig, as kubectl does.
//!
//! The verifier of rustls differs in both directions. It refuses a server whose own certificate is
//! given as the authority or is for any purpose, and it accepts an authority that has expired, may
//! not sign, or has an unknown critical extension.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, anchor_from_trusted_cert,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_certificate;
use x509_parser::x509::X509Version;

/// The extensions that kubectl accepts as critical.
const KNOWN_EXTENSIONS: [&str; 10] = [
    "2.5.29.15", // key usage
    "2.5.29.17", // alternative names
    "2.5.29.19", // basic constraints
    "2.5.29.30", // name constraints
    "2.5.29.31", // distribution points of revocation lists
    "2.5.29.32", // policies
    "2.5.29.33", // policy mappings
    "2.5.29.36", // policy constraints
    "2.5.29.37", // extended key usage
    "2.5.29.54", // inhibit any policy
];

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
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let certificate = EndEntityCert::try_from(presented).map_err(in_terms_of_rustls)?;
        let mut refusal = CertificateError::UnknownIssuer;
        let mut intermediates = intermediates.to_vec();
        intermediates.retain(|der| parse(der).is_ok_and(|parsed| may_sign(&parsed)));
        for der in &self.certificates {
            let Ok(authority) = parse(der) else { continue };
            let Ok(anchor) = anchor_from_trusted_cert(der) else {
                continue;
            };
            if !may_sign(&authority) {
                continue;
            }
            let anchors = [anchor];
            let permitted = intermediates.len().min(most_intermediates(&authority));
            let path = certificate.verify_for_usage(
                self.algorithms.all,
                &anchors,
                &intermediates[..permitted],
                now,
                PurposeIsChecked,
                None,
                None,
            );
            let verified = path
                .map_err(in_terms_of_rustls)
                .and_then(|_| check_validity(&authority, now))
                .and_then(|()| check_extensions(&authority));
            match verified {
                Ok(()) => return Ok(()),
                Err(CertificateError::UnknownIssuer) => {}
                Err(e) => refusal = e,
            }
        }
        Err(refusal)
    }
}

/// Accepts every purpose, because each certificate of a chain has passed [`check_purpose`].
struct PurposeIsChecked;

impl ExtendedKeyUsageValidator for PurposeIsChecked {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

fn in_terms_of_rustls(error: webpki::Error) -> CertificateError {
    match error {
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        webpki::Error::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        webpki::Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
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

/// Checks that an authority has no critical extension that might restrict it in an unknown way.
fn check_extensions(authority: &X509Certificate<'_>) -> Result<(), CertificateError> {
    let mut critical = authority.extensions().iter().filter(|e| e.critical);
    if critical.all(|e| KNOWN_EXTENSIONS.contains(&e.oid.to_id_string().as_str())) {
        Ok(())
    } else {
        Err(CertificateError::UnhandledCriticalExtension)
    }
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
        let parsed = parse(presented)?;
        let is_pinned = self.certificates.iter().any(|own| own == presented);
        check_purpose(&parsed)?;
        if is_pinned {
            check_validity(&parsed, now)?;
        } else {
            self.verify_chain(presented, intermediates, now)?;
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    /// See RFC 5280, section 4.1.2.5.
    #[test]
    fn a_certificate_is_valid_from_its_first_to_its_last_second() {
        const DAY: u64 = 86_400;
        let mut params = CertificateParams::default();
        params.not_before = date_time_ymd(1970, 1, 2);
        params.not_after = date_time_ymd(1970, 1, 3);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.self_signed(&key).expect("a certificate");
        let parsed = parse(certificate.der()).expect("valid");
        for (seconds, want) in [
            (DAY - 1, Err(CertificateError::NotValidYet)),
            (DAY, Ok(())),
            (2 * DAY, Ok(())),
            (2 * DAY + 1, Err(CertificateError::Expired)),
        ] {
            let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            assert_eq!(check_validity(&parsed, now), want, "at {seconds} s");
        }
    }
}
