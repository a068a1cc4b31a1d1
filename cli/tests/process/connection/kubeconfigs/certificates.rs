//! Certificates of servers, authorities and users.

use data_encoding::BASE64;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SigningKey as _,
    date_time_ymd,
};

/// A certificate as PEM, and its key.
pub struct Pair {
    pub certificate: String,
    pub key: KeyPair,
    params: CertificateParams,
    der: Vec<u8>,
}

pub fn as_authority(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

pub fn expired(params: &mut CertificateParams) {
    params.not_after = date_time_ymd(2001, 1, 1);
}

impl Pair {
    fn new(name: &str, mut params: CertificateParams, signer: Option<&Self>) -> Self {
        let key = KeyPair::generate().expect("a key");
        params.distinguished_name.push(DnType::CommonName, name);
        let signed = match signer {
            Some(signer) => {
                params.signed_by(&key, &Issuer::from_params(&signer.params, &signer.key))
            }
            None => params.self_signed(&key),
        };
        let signed = signed.expect("a certificate");
        Self {
            certificate: signed.pem(),
            key,
            params,
            der: signed.der().to_vec(),
        }
    }

    /// Returns a certificate for 127.0.0.1. Without a signer, it signs itself.
    pub fn server(signer: Option<&Self>, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
        change(&mut params);
        Self::new(&format!("server {}", fastrand::u64(..)), params, signer)
    }

    pub fn authority(signer: Option<&Self>, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::default();
        as_authority(&mut params);
        change(&mut params);
        Self::new(&format!("authority {}", fastrand::u64(..)), params, signer)
    }

    pub fn user(name: &str, signer: &Self) -> Self {
        Self::new(name, CertificateParams::default(), Some(signer))
    }

    /// Signs a certificate without extensions again, without the field that states version 3.
    pub fn in_version_1(self, signer: &Self) -> Self {
        let (fields, _) = split_element(&self.der);
        let (signed, rest) = split_element(fields);
        let (algorithm, _) = split_element(rest);
        let (version, signed) = split_element(signed);
        assert_eq!(version, [0x02, 1, 2]);
        let signed = element(SEQUENCE, signed);
        let signature = signer.key.sign(&signed).expect("signed");
        let signature = element(BIT_STRING, &[&[0], &signature[..]].concat());
        let fields = [signed, element(SEQUENCE, algorithm), signature].concat();
        let der = element(SEQUENCE, &fields);
        let text = BASE64.encode(&der);
        Self {
            certificate: format!(
                "-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n"
            ),
            der,
            ..self
        }
    }
}

const SEQUENCE: u8 = 0x30;
const BIT_STRING: u8 = 0x03;

/// Returns the content of the first element of DER, and what follows the element.
fn split_element(der: &[u8]) -> (&[u8], &[u8]) {
    match der[1] {
        0x81 => der[3..].split_at(der[2].into()),
        0x82 => der[4..].split_at(u16::from_be_bytes([der[2], der[3]]).into()),
        short => der[2..].split_at(short.into()),
    }
}

fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u16::try_from(content.len()).expect("short");
    let head = match length.to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&head, content].concat()
}
