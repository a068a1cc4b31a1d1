//! Names of version 251a9ad that have been renamed since.
//!
//! The module `further` is re-exported by the module of the same name, and `root` by the crate.

pub(crate) mod root {
    #[doc(hidden)]
    #[deprecated = "renamed to `MetricsPage`"]
    pub type Page = crate::MetricsPage;

    #[doc(hidden)]
    #[deprecated = "renamed to `UsageReport`"]
    pub type Report = crate::UsageReport;
}

pub(crate) mod further {
    #[doc(hidden)]
    #[deprecated = "renamed to `SeriesDefinition`"]
    pub type Further = crate::further::SeriesDefinition;

    #[doc(hidden)]
    #[deprecated = "renamed to `SeriesKind`"]
    pub type Kind = crate::further::SeriesKind;

    #[doc(hidden)]
    #[deprecated = "renamed to `Visibility`"]
    pub type Shown = crate::further::Visibility;
}

#[doc(hidden)]
impl crate::Samples {
    #[deprecated = "renamed to `for_standby`"]
    pub fn of_a_passive_one(&self) -> Self {
        self.for_standby()
    }
}
