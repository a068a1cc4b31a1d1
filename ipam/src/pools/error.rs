//! Errors of pool qualification.

use std::net::IpAddr;

use ipnet::IpNet;

use crate::error::ErrorClass;

/// Why no pool qualifies, or why a requested pool is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PoolError {
    /// No enabled pool of the family has large enough blocks, or none allows the intended use.
    #[error("cannot find a qualified pool: {0}")]
    #[doc(alias = "ErrNoQualifiedPool")]
    NoQualifiedPool(String),
    /// A requested pool does not exist, is not enabled, or has blocks too small for the host's
    /// reservation.
    #[error("the given pool {0} does not exist, or is not enabled")]
    Unknown(IpNet),
    /// A requested CIDR belongs to the other family.
    #[error("{0} is not an IPv{1} pool")]
    WrongFamily(IpNet, u8),
    /// No pool selects the node and the namespace.
    #[error("no configured pools for node {0}")]
    NoneForNode(String),
    /// A selector of a pool cannot be parsed.
    #[error("pool {0} has an invalid selector: {1}")]
    BadSelector(String, String),
    /// The host's reservation contains no address.
    #[error("the host reservation contains no addresses")]
    EmptyReserve,
    /// The address lies in no enabled pool.
    #[error("{0} is not in a configured pool")]
    NotInPool(IpAddr),
    /// The pool does not allow the intended use.
    #[error("{ip} is in pool {pool}, which does not allow the use {wanted}, only {allowed}")]
    UseNotAllowed {
        /// The address.
        ip: IpAddr,
        /// The pool.
        pool: String,
        /// The intended use.
        wanted: String,
        /// The uses that the pool allows.
        allowed: String,
    },
}

impl PoolError {
    /// Returns what the caller can do about the error: correct the request or the pools.
    pub fn class(&self) -> ErrorClass {
        ErrorClass::Invalid
    }
}
