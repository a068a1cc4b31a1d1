//! Whether pools can be used.

use super::{cidr_if_enabled, masks};
use crate::model::PoolKind;
use crate::store::Row;

/// State of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolState {
    /// Addresses are assigned from the pool.
    Enabled,
    /// No addresses are assigned from the pool.
    Disabled,
    /// The pool was deleted.
    Deleting,
    /// Another pool takes precedence.
    Masked,
}

impl PoolState {
    /// Returns the state of a pool.
    pub fn of(pools: &[Row<PoolKind>], name: &str) -> Self {
        let Some(row) = pools.iter().find(|row| row.key == name) else {
            return Self::Deleting;
        };
        if row.value.deleting {
            return Self::Deleting;
        }
        if row.value.disabled {
            return Self::Disabled;
        }
        let masking = pools.iter().filter(|row| masks(&row.value));
        if cidr_if_enabled(row, masking).is_some() {
            Self::Enabled
        } else {
            Self::Masked
        }
    }

    /// Returns the name of the state in outputs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Enabled => "enabled",
            Self::Disabled => "disabled",
            Self::Deleting => "deleting",
            Self::Masked => "masked",
        }
    }
}
