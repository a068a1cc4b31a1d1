//! Typed names and CIDRs.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipam_accounting::facts::sanitise;
use ipam_accounting::set::{addr_at, ordinal_of, size};
use ipnet::IpNet;

use crate::error::ErrorClass;

/// CIDR of a block, with at most 65 536 addresses. Host bits are cleared, so that different
/// spellings of one CIDR are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BlockCidr(IpNet);

/// Reason why a CIDR cannot be that of a block.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CidrError {
    /// The text is not a CIDR.
    #[error("{0:?} is not a CIDR")]
    NotACidr(String),
    /// The CIDR has more addresses than a block can have.
    #[error("{0} has more than 65536 addresses")]
    TooLarge(IpNet),
}

impl CidrError {
    /// Returns what the caller can do about the error: correct the CIDR.
    pub fn class(&self) -> ErrorClass {
        ErrorClass::Invalid
    }
}

impl BlockCidr {
    /// Maximum number of host bits: a block has at most 65 536 addresses.
    pub(crate) const MAX_HOST_BITS: u8 = 16;

    /// Creates the CIDR of a block and clears its host bits.
    ///
    /// # Errors
    /// The CIDR has more than 65 536 addresses.
    pub fn new(net: IpNet) -> Result<Self, CidrError> {
        if size(net) > 1 << 16 {
            Err(CidrError::TooLarge(net))
        } else {
            Ok(Self(net.trunc()))
        }
    }

    /// Returns the CIDR as a network.
    pub fn net(self) -> IpNet {
        self.0
    }

    /// Returns the number of addresses.
    pub fn size(self) -> u32 {
        size(self.0) as u32
    }

    /// Returns the address at an ordinal, or `None` if the ordinal is outside the block.
    pub fn ip(self, ordinal: u32) -> Option<IpAddr> {
        addr_at(self.0, ordinal.into())
    }

    /// Returns the ordinal of an address, or `None` if the address is outside the block.
    pub fn ordinal(self, ip: IpAddr) -> Option<u32> {
        ordinal_of(self.0, ip).map(|o| o as u32)
    }
}

impl fmt::Display for BlockCidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for BlockCidr {
    type Err = CidrError;

    fn from_str(text: &str) -> Result<Self, CidrError> {
        Self::new(text.parse().map_err(|_| CidrError::NotACidr(text.into()))?)
    }
}

/// Sanitised handle id: the text up to the first carriage return.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HandleId(String);

impl HandleId {
    /// Sanitises a handle id.
    pub fn new(text: &str) -> Self {
        Self(sanitise(text).into())
    }

    /// Returns the id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Reason why the name of a handle or host cannot be used in an assignment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{argument} {value:?} {why}")]
#[non_exhaustive]
pub struct NameError {
    /// Name of the invalid argument.
    pub argument: &'static str,
    /// Value of the argument.
    pub value: String,
    /// Description of the problem.
    pub why: &'static str,
}

impl NameError {
    /// Returns what the caller can do about the error: correct the name.
    pub fn class(&self) -> ErrorClass {
        ErrorClass::Invalid
    }
}

/// Checks the handle of an assignment. Its lower-case form must be a valid Kubernetes object name,
/// because the handle is stored under that name.
///
/// # Errors
/// The handle cannot be an object name.
pub fn check_handle(handle: &str) -> Result<(), NameError> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    let has_alphanumeric_ends = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_alphanumeric())
            && part.ends_with(|c: char| c.is_ascii_alphanumeric())
    };
    let why = if handle.is_empty() {
        "is empty"
    } else if handle.len() > 253 {
        "is longer than 253 characters"
    } else if !handle.chars().all(is_allowed) {
        "has characters that are not allowed in the name of a Kubernetes object"
    } else if !handle.split('.').all(has_alphanumeric_ends) {
        "does not start and end each dot-separated part with a letter or digit"
    } else {
        return Ok(());
    };
    Err(NameError {
        argument: "handle",
        value: handle.into(),
        why,
    })
}

/// Checks the host name of an assignment.
///
/// # Errors
/// The name is empty, longer than 253 characters, or has characters outside `A-Za-z0-9._-`.
pub fn check_host(host: &str) -> Result<(), NameError> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let why = if host.is_empty() {
        "is empty"
    } else if host.len() > 253 {
        "is longer than 253 characters"
    } else if !host.chars().all(is_allowed) {
        "has characters outside A-Za-z0-9._-"
    } else {
        return Ok(());
    };
    Err(NameError {
        argument: "host",
        value: host.into(),
        why,
    })
}

impl fmt::Display for HandleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Owner of a block, written as `host:<node>` or `virtual:<name>`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Owner {
    /// A node.
    Host(String),
    /// An owner that is not a node, such as `load-balancer`.
    Virtual(String),
}

impl Owner {
    /// Parses the text form of an owner. Returns `None` for any other text: such a block has no
    /// owner.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once(':')?;
        match kind {
            "host" => Some(Self::Host(name.into())),
            "virtual" => Some(Self::Virtual(name.into())),
            _ => None,
        }
    }

    /// Returns the name of the node or virtual owner.
    pub fn name(&self) -> &str {
        match self {
            Self::Host(name) | Self::Virtual(name) => name,
        }
    }

    /// Returns `host` or `virtual`.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Host(_) => "host",
            Self::Virtual(_) => "virtual",
        }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind(), self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cidrs_are_masked_and_bounded() {
        let block: BlockCidr = "10.0.0.5/26".parse().expect("a block");
        assert_eq!(block.to_string(), "10.0.0.0/26");
        assert!(
            "10.0.0.0/15".parse::<BlockCidr>().is_err()
                && "10.0.0.0/16".parse::<BlockCidr>().is_ok()
        );
        assert!("fd00::/111".parse::<BlockCidr>().is_err() && "x".parse::<BlockCidr>().is_err());
    }

    #[test]
    fn affinities_name_their_owner() {
        assert_eq!(Owner::parse("host:n1"), Some(Owner::Host("n1".into())));
        assert_eq!(
            Owner::parse("virtual:load-balancer")
                .map(|o| o.to_string())
                .as_deref(),
            Some("virtual:load-balancer")
        );
        assert_eq!(
            (
                Owner::parse("n1"),
                Owner::parse("other:n1"),
                Owner::parse("")
            ),
            (None, None, None)
        );
    }
}
