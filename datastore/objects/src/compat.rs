//! Methods of version 251a9ad that have been renamed. `ipam-datastore` has the other old names.

use crate::update::ResourceKind;

#[doc(hidden)]
impl ResourceKind {
    #[deprecated = "renamed to `as_str`"]
    pub fn word(self) -> &'static str {
        self.as_str()
    }
}
